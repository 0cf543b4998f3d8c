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
        id: Uuid [0..],
        topics: Vec<AssignReplicasToDirsTopic> [0..],
    }

    pub struct AssignReplicasToDirsTopic {
        topic_id: Uuid [0..],
        partitions: Vec<AssignReplicasToDirsPartition> [0..],
    }

    pub struct AssignReplicasToDirsPartition {
        partition_index: PartitionIndex [0..],
    }

    pub struct AssignReplicasToDirsResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        directories: Vec<AssignReplicasToDirsDirectoryResponse> [0..],
    }

    pub struct AssignReplicasToDirsDirectoryResponse {
        id: Uuid [0..],
        topics: Vec<AssignReplicasToDirsTopicResponse> [0..],
    }

    pub struct AssignReplicasToDirsTopicResponse {
        topic_id: Uuid [0..],
        partitions: Vec<AssignReplicasToDirsPartitionResponse> [0..],
    }

    pub struct AssignReplicasToDirsPartitionResponse {
        partition_index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
    }
}

request!(AssignReplicasToDirs, AssignReplicasToDirsRequest => AssignReplicasToDirsResponse);
