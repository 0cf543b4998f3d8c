//! Records about topics and partitions.

use crate::codec::Text;
use crate::ids::{LeaderEpoch, NodeId, PartitionIndex, Uuid};
use crate::message;

message! {
    /// Creates a topic.
    pub struct TopicRecord: 0..=0, flexible 0 {
        name: Text [0..],
        topic_id: Uuid [0..],
    }

    /// Creates a partition, or replaces its state.
    pub struct PartitionRecord: 0..=2, flexible 0 {
        partition_id: PartitionIndex [0.., default PartitionIndex(-1)],
        topic_id: Uuid [0..],
        /// The replicas, the preferred leader first.
        replicas: Vec<NodeId> [0..],
        /// The in-sync replicas.
        isr: Vec<NodeId> [0..],
        /// Replicas that a reassignment removes.
        removing_replicas: Vec<NodeId> [0..],
        /// Replicas that a reassignment adds.
        adding_replicas: Vec<NodeId> [0..],
        /// The node id of the leader, or −1 if there is none.
        leader: NodeId [0.., default NodeId::NONE],
        /// 0 recovered, 1 recovering from an unclean election.
        leader_recovery_state: i8 [0.., tag 0],
        leader_epoch: LeaderEpoch [0.., default LeaderEpoch::NONE],
        /// Incremented on every change to the partition.
        partition_epoch: i32 [0.., default -1],
        /// The directory of each replica, in their order.
        directories: Vec<Uuid> [1..],
        /// Replicas outside of the ISR that still have every acknowledged record.
        eligible_leader_replicas: Option<Vec<NodeId>> [2.., nullable 2.., tag 1],
        /// The last known eligible leader replicas.
        last_known_elr: Option<Vec<NodeId>> [2.., nullable 2.., tag 2],
    }

    /// Changes parts of a partition's state. Missing fields stay unchanged.
    pub struct PartitionChangeRecord: 0..=2, flexible 0 {
        partition_id: PartitionIndex [0.., default PartitionIndex(-1)],
        topic_id: Uuid [0..],
        /// The in-sync replicas, or null if unchanged.
        isr: Option<Vec<NodeId>> [0.., nullable 0.., tag 0],
        /// The leader; −1 none, −2 unchanged.
        leader: NodeId [0.., tag 1, default NodeId(-2)],
        /// The replicas, or null if unchanged.
        replicas: Option<Vec<NodeId>> [0.., nullable 0.., tag 2],
        /// Replicas that a reassignment removes, or null if unchanged.
        removing_replicas: Option<Vec<NodeId>> [0.., nullable 0.., tag 3],
        /// Replicas that a reassignment adds, or null if unchanged.
        adding_replicas: Option<Vec<NodeId>> [0.., nullable 0.., tag 4],
        /// 0 recovered, 1 recovering from an unclean election, −1 unchanged.
        leader_recovery_state: i8 [0.., tag 5, default -1],
        /// The directory of each replica, or null if unchanged.
        directories: Option<Vec<Uuid>> [1.., nullable 1.., tag 8],
        /// Eligible leader replicas, or null if unchanged.
        eligible_leader_replicas: Option<Vec<NodeId>> [2.., nullable 2.., tag 6],
        /// The last known eligible leader replicas, or null if unchanged.
        last_known_elr: Option<Vec<NodeId>> [2.., nullable 2.., tag 7],
    }

    /// Removes a topic and its partitions.
    pub struct RemoveTopicRecord: 0..=0, flexible 0 {
        topic_id: Uuid [0..],
    }

    /// Clears the eligible leader replicas of one topic or of all (KIP-966).
    pub struct ClearElrRecord: 0..=0, flexible 0 {
        topic_name: Text [0..],
    }
}
