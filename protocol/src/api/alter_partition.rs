//! AlterPartition (56), versions 2–3: a leader requests an ISR change from the controller for its
//! partitions (KIP-497).
//!
//! Version 3 adds the broker epoch of each replica.
//!
//! Only Milena knows the fields with tags from 10000. Apache Kafka skips them.

use super::request;
use crate::error_code::ErrorCode;
use crate::ids::{BrokerEpoch, LeaderEpoch, NodeId, PartitionIndex, Uuid};
use crate::message;

message! {
    /// The changes.
    pub struct AlterPartitionRequest: 2..=3, flexible 0 {
        broker_id: NodeId [0..],
        broker_epoch: BrokerEpoch [0.., default BrokerEpoch(-1)],
        topics: Vec<AlterPartitionTopic> [0..],
    }

    pub struct AlterPartitionTopic {
        topic_id: Uuid [2..],
        partitions: Vec<AlterPartitionPartition> [0..],
    }

    pub struct AlterPartitionPartition {
        partition_index: PartitionIndex [0..],
        leader_epoch: LeaderEpoch [0..],
        /// The new in-sync replicas.
        new_isr: Vec<NodeId> [0..=2],
        /// The new in-sync replicas, with their broker epochs.
        new_isr_with_epochs: Vec<AlterPartitionBrokerState> [3..],
        /// 0 recovered, 1 recovering from an unclean election.
        leader_recovery_state: i8 [1..],
        /// Incremented on every change to the partition.
        partition_epoch: i32 [0..],
        /// If it is above the leader epoch, the leader continues in it, and the ISR stays.
        min_leader_epoch: LeaderEpoch [0.., tag 10000, default LeaderEpoch::NONE],
    }

    /// A replica and its broker epoch.
    pub struct AlterPartitionBrokerState {
        broker_id: NodeId [3..],
        broker_epoch: BrokerEpoch [3.., default BrokerEpoch(-1)],
    }

    /// The state of each partition after the change.
    pub struct AlterPartitionResponse: 2..=3, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        topics: Vec<AlterPartitionTopicResponse> [0..],
    }

    pub struct AlterPartitionTopicResponse {
        topic_id: Uuid [2..],
        partitions: Vec<AlterPartitionPartitionResponse> [0..],
    }

    pub struct AlterPartitionPartitionResponse {
        partition_index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The node id of the leader, or −1 if there is none.
        leader_id: NodeId [0..],
        leader_epoch: LeaderEpoch [0..],
        /// The in-sync replicas.
        isr: Vec<NodeId> [0..],
        /// 0 recovered, 1 recovering from an unclean election.
        leader_recovery_state: i8 [1..],
        /// Incremented on every change to the partition.
        partition_epoch: i32 [0..],
    }
}

request!(AlterPartition, AlterPartitionRequest => AlterPartitionResponse);
