//! OffsetForLeaderEpoch (23), versions 2–4: the end offset of a leader epoch (KIP-101).
//!
//! Version 2 added the current leader epoch, 3 the replica id.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex};
use crate::message;

message! {
    /// Looks up the end offsets of leader epochs.
    pub struct OffsetForLeaderEpochRequest: 2..=4, flexible 4 {
        /// The broker id of the follower; −1 for a consumer, −2 if unknown.
        replica_id: NodeId [3.., default NodeId(-2)],
        topics: Vec<OffsetForLeaderEpochTopic> [0..],
    }

    pub struct OffsetForLeaderEpochTopic {
        topic: Text [0..],
        partitions: Vec<OffsetForLeaderEpochPartition> [0..],
    }

    pub struct OffsetForLeaderEpochPartition {
        partition: PartitionIndex [0..],
        /// The leader epoch that the client knows; −1 to skip the check.
        current_leader_epoch: LeaderEpoch [2.., default LeaderEpoch::NONE],
        /// The requested epoch.
        leader_epoch: LeaderEpoch [0..],
    }

    /// The end offsets of the epochs.
    pub struct OffsetForLeaderEpochResponse: 2..=4, flexible 4 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [2..],
        topics: Vec<OffsetForLeaderEpochTopicResponse> [0..],
    }

    pub struct OffsetForLeaderEpochTopicResponse {
        topic: Text [0..],
        partitions: Vec<OffsetForLeaderEpochPartitionResponse> [0..],
    }

    pub struct OffsetForLeaderEpochPartitionResponse {
        error_code: ErrorCode [0..],
        partition: PartitionIndex [0..],
        leader_epoch: LeaderEpoch [1.., default LeaderEpoch::NONE],
        /// The end offset, exclusive.
        end_offset: Offset [0.., default Offset::NONE],
    }
}

request!(OffsetForLeaderEpoch, OffsetForLeaderEpochRequest => OffsetForLeaderEpochResponse);
