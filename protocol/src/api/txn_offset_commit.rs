//! TxnOffsetCommit (28), versions 0–6: stores a group's offsets as part of a transaction.
//!
//! Version 2 added leader epochs, 3 group members, 5 adds the group to its transaction implicitly,
//! 6 gives topics by id instead of by name (KIP-1319).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Uuid};
use crate::message;

message! {
    /// Offsets to store when the transaction commits.
    pub struct TxnOffsetCommitRequest: 0..=6, flexible 3 {
        transactional_id: Text [0..],
        group_id: Text [0..],
        producer_id: ProducerId [0..],
        producer_epoch: ProducerEpoch [0..],
        /// The generation, or the member epoch in a consumer group, or −1 if there is none.
        generation_id: i32 [3.., default -1],
        member_id: Text [3..],
        /// The instance id of a static member; null for a dynamic one.
        group_instance_id: Option<Text> [3.., nullable 3..],
        topics: Vec<TxnOffsetCommitRequestTopic> [0..],
    }

    pub struct TxnOffsetCommitRequestTopic {
        name: Text [0..=5],
        topic_id: Uuid [6..],
        partitions: Vec<TxnOffsetCommitRequestPartition> [0..],
    }

    pub struct TxnOffsetCommitRequestPartition {
        partition_index: PartitionIndex [0..],
        /// The next offset to consume.
        committed_offset: Offset [0..],
        /// The leader epoch of the last consumed record, or −1 if unknown.
        committed_leader_epoch: LeaderEpoch [2.., default LeaderEpoch::NONE],
        /// Text that the client stores with the offset.
        committed_metadata: Option<Text> [0.., nullable 0..],
    }

    pub struct TxnOffsetCommitResponse: 0..=6, flexible 3 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        topics: Vec<TxnOffsetCommitResponseTopic> [0..],
    }

    pub struct TxnOffsetCommitResponseTopic {
        name: Text [0..=5],
        topic_id: Uuid [6..],
        partitions: Vec<TxnOffsetCommitResponsePartition> [0..],
    }

    pub struct TxnOffsetCommitResponsePartition {
        partition_index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
    }
}

request!(TxnOffsetCommit, TxnOffsetCommitRequest => TxnOffsetCommitResponse);
