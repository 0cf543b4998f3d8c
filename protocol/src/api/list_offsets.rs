//! ListOffsets (2), versions 1–11: an offset by its timestamp, or a special one.
//!
//! Version 2 added isolation levels, 4 leader epochs, 7 to 11 further special timestamps, 10 a
//! timeout.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp};
use crate::message;

message! {
    /// Looks up offsets by timestamp.
    pub struct ListOffsetsRequest: 1..=11, flexible 6 {
        /// The broker id of the requester, or −1 for a consumer.
        replica_id: NodeId [0..],
        /// 0 read uncommitted, 1 read committed.
        isolation_level: i8 [2..],
        topics: Vec<ListOffsetsTopic> [0..],
        /// Milliseconds to wait for a remote tier.
        timeout_ms: i32 [10..],
    }

    pub struct ListOffsetsTopic {
        name: Text [0..],
        partitions: Vec<ListOffsetsPartition> [0..],
    }

    pub struct ListOffsetsPartition {
        partition_index: PartitionIndex [0..],
        /// The leader epoch that the client knows; −1 to skip the check.
        current_leader_epoch: LeaderEpoch [4.., default LeaderEpoch::NONE],
        /// A timestamp, or −1 for the latest offset, −2 earliest, −3 largest timestamp, −4 earliest
        /// local, −5 latest tiered, −6 earliest not yet tiered.
        timestamp: Timestamp [0..],
    }

    /// The offsets found.
    pub struct ListOffsetsResponse: 1..=11, flexible 6 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [2..],
        topics: Vec<ListOffsetsTopicResponse> [0..],
    }

    pub struct ListOffsetsTopicResponse {
        name: Text [0..],
        partitions: Vec<ListOffsetsPartitionResponse> [0..],
    }

    pub struct ListOffsetsPartitionResponse {
        partition_index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The timestamp associated with the returned offset, or −1.
        timestamp: Timestamp [1.., default Timestamp::NONE],
        /// The offset found, or −1 if there is none.
        offset: Offset [1.., default Offset::NONE],
        leader_epoch: LeaderEpoch [4.., default LeaderEpoch::NONE],
    }
}

request!(ListOffsets, ListOffsetsRequest => ListOffsetsResponse);
