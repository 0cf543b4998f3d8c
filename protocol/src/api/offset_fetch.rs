//! OffsetFetch (9), versions 1–10: the committed offsets of groups.
//!
//! Version 2 can request all topics, 7 waits for transactions, 8 batches several groups, 9 added
//! member epochs (KIP-848), 10 names topics by id.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use crate::message;

message! {
    /// Fetches the committed offsets of groups.
    pub struct OffsetFetchRequest: 1..=10, flexible 6 {
        group_id: Text [0..=7],
        /// The topics; null means all.
        topics: Option<Vec<OffsetFetchRequestTopic>> [0..=7, nullable 2..=7],
        groups: Vec<OffsetFetchRequestGroup> [8..],
        /// Whether to return an error while a pending transaction may still change the offset.
        require_stable: bool [7..],
    }

    pub struct OffsetFetchRequestTopic {
        name: Text [0..=7],
        partition_indexes: Vec<PartitionIndex> [0..=7],
    }

    pub struct OffsetFetchRequestGroup {
        group_id: Text [8..],
        member_id: Option<Text> [9.., nullable 9..],
        member_epoch: i32 [9.., default -1],
        /// The topics; null means all.
        topics: Option<Vec<OffsetFetchRequestTopics>> [8.., nullable 8..],
    }

    pub struct OffsetFetchRequestTopics {
        name: Text [8..=9],
        topic_id: Uuid [10..],
        partition_indexes: Vec<PartitionIndex> [8..],
    }

    /// The committed offsets.
    pub struct OffsetFetchResponse: 1..=10, flexible 6 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [3..],
        topics: Vec<OffsetFetchResponseTopic> [0..=7],
        error_code: ErrorCode [2..=7],
        groups: Vec<OffsetFetchResponseGroup> [8..],
    }

    pub struct OffsetFetchResponseTopic {
        name: Text [0..=7],
        partitions: Vec<OffsetFetchResponsePartition> [0..=7],
    }

    pub struct OffsetFetchResponseGroup {
        group_id: Text [8..],
        topics: Vec<OffsetFetchResponseTopics> [8..],
        error_code: ErrorCode [8..],
    }

    pub struct OffsetFetchResponsePartition {
        partition_index: PartitionIndex [0..=7],
        /// The next offset to consume.
        committed_offset: Offset [0..=7],
        /// The leader epoch of the last consumed record, or −1 if unknown.
        committed_leader_epoch: LeaderEpoch [5..=7, default LeaderEpoch::NONE],
        /// Text that the client stores with the offset.
        metadata: Option<Text> [0..=7, nullable 0..=7],
        error_code: ErrorCode [0..=7],
    }

    pub struct OffsetFetchResponseTopics {
        name: Text [8..=9],
        topic_id: Uuid [10..],
        partitions: Vec<OffsetFetchResponsePartitions> [8..],
    }

    pub struct OffsetFetchResponsePartitions {
        partition_index: PartitionIndex [8..],
        /// The next offset to consume.
        committed_offset: Offset [8..],
        /// The leader epoch of the last consumed record, or −1 if unknown.
        committed_leader_epoch: LeaderEpoch [8.., default LeaderEpoch::NONE],
        /// Text that the client stores with the offset.
        metadata: Option<Text> [8.., nullable 8..],
        error_code: ErrorCode [8..],
    }
}

request!(OffsetFetch, OffsetFetchRequest => OffsetFetchResponse);
