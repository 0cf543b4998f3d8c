//! ElectLeaders (43), versions 0–2: elects preferred or unclean leaders.
//!
//! Version 1 added the type of the election.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::PartitionIndex;
use crate::message;

message! {
    /// Partitions whose leaders to elect.
    pub struct ElectLeadersRequest: 0..=2, flexible 2 {
        /// 0 preferred, 1 unclean.
        election_type: i8 [1..],
        /// The partitions; null means all.
        topic_partitions: Option<Vec<ElectLeadersTopicPartitions>> [0.., nullable 0..],
        /// How long to wait for the change to complete, in milliseconds.
        timeout_ms: i32 [0.., default 60_000],
    }

    /// A topic and a set of its partitions.
    pub struct ElectLeadersTopicPartitions {
        topic: Text [0..],
        partitions: Vec<PartitionIndex> [0..],
    }

    pub struct ElectLeadersResponse: 0..=2, flexible 2 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [1..],
        replica_election_results: Vec<ElectLeadersTopicResult> [0..],
    }

    pub struct ElectLeadersTopicResult {
        topic: Text [0..],
        partition_result: Vec<ElectLeadersPartitionResult> [0..],
    }

    pub struct ElectLeadersPartitionResult {
        partition_id: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
    }
}

request!(ElectLeaders, ElectLeadersRequest => ElectLeadersResponse);
