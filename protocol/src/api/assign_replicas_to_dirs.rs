//! AssignReplicasToDirs (73), version 0: a broker reports the log directory of each replica
//! (KIP-858).

use super::request;
use crate::error_code::ErrorCode;
use crate::ids::{BrokerEpoch, NodeId, PartitionIndex, Uuid};
use crate::message;

message! {
    /// The assignments.
    pub struct AssignReplicasToDirsRequest: 0..=0, flexible 0 {
        broker_id: NodeId [0..],
        broker_epoch: BrokerEpoch [0.., default BrokerEpoch(-1)],
        directories: Vec<AssignReplicasToDirsDirectory> [0..],
    }

    /// A log directory.
    pub struct AssignReplicasToDirsDirectory {
        /// The directory id.
        id: Uuid [0..],
        topics: Vec<AssignReplicasToDirsTopic> [0..],
    }

    /// The entries of one topic.
    pub struct AssignReplicasToDirsTopic {
        topic_id: Uuid [0..],
        partitions: Vec<AssignReplicasToDirsPartition> [0..],
    }

    /// The entry of one partition.
    pub struct AssignReplicasToDirsPartition {
        partition_index: PartitionIndex [0..],
    }

    /// The result for each assignment.
    pub struct AssignReplicasToDirsResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        /// The error, or NONE.
        error_code: ErrorCode [0..],
        directories: Vec<AssignReplicasToDirsDirectoryResponse> [0..],
    }

    /// The response for one directory.
    pub struct AssignReplicasToDirsDirectoryResponse {
        /// The directory id.
        id: Uuid [0..],
        topics: Vec<AssignReplicasToDirsTopicResponse> [0..],
    }

    /// The response for one topic.
    pub struct AssignReplicasToDirsTopicResponse {
        topic_id: Uuid [0..],
        partitions: Vec<AssignReplicasToDirsPartitionResponse> [0..],
    }

    /// The response for one partition.
    pub struct AssignReplicasToDirsPartitionResponse {
        partition_index: PartitionIndex [0..],
        /// The error, or NONE.
        error_code: ErrorCode [0..],
    }
}

request!(AssignReplicasToDirs, AssignReplicasToDirsRequest => AssignReplicasToDirsResponse);
