//! OffsetCommit (8), versions 2–10: commits the offsets of a group.
//!
//! Version 5 dropped the retention time, 6 added leader epochs, 7 static members, 9 member epochs
//! (KIP-848), 10 names topics by id.
//!
//! Only Milena knows the fields with tags from 10000. Apache Kafka skips them.

use super::request;
use crate::codec::Text;
use crate::codec::specialized::specialized;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use crate::message;

message! {
    /// Offsets to store for a group.
    pub struct OffsetCommitRequest: 2..=10, flexible 8, codec specialized {
        group_id: Text [0..],
        /// The generation of a classic group or the member's epoch, or −1 if there is none.
        generation_id_or_member_epoch: i32 [1.., default -1],
        member_id: Text [1..],
        /// The instance id of a static member; null for a dynamic one.
        group_instance_id: Option<Text> [7.., nullable 7..],
        /// Milliseconds to keep the offset, or −1 for the broker's default.
        retention_time_ms: i64 [2..=4, default -1],
        topics: Vec<OffsetCommitRequestTopic> [0..],
        /// Whether an administrator sets the offsets, which is audited, unlike a consumer's commit.
        is_reset: bool [8.., tag 10000],
    }

    pub struct OffsetCommitRequestTopic, codec specialized {
        name: Text [0..=9],
        topic_id: Uuid [10..],
        partitions: Vec<OffsetCommitRequestPartition> [0..],
    }

    pub struct OffsetCommitRequestPartition, codec specialized {
        partition_index: PartitionIndex [0..],
        /// The next offset to consume.
        committed_offset: Offset [0..],
        /// The leader epoch of the last consumed record, or −1 if unknown.
        committed_leader_epoch: LeaderEpoch [6.., default LeaderEpoch::NONE],
        /// Text that the client stores with the offset.
        committed_metadata: Option<Text> [0.., nullable 0..],
    }

    pub struct OffsetCommitResponse: 2..=10, flexible 8, codec specialized {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [3..],
        topics: Vec<OffsetCommitResponseTopic> [0..],
    }

    pub struct OffsetCommitResponseTopic, codec specialized {
        name: Text [0..=9],
        topic_id: Uuid [10..],
        partitions: Vec<OffsetCommitResponsePartition> [0..],
    }

    pub struct OffsetCommitResponsePartition, codec specialized {
        partition_index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
    }
}

request!(OffsetCommit, OffsetCommitRequest => OffsetCommitResponse);
