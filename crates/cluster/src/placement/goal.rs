//! What an operator wants from a partition reassignment.

use std::collections::BTreeMap;
use std::fmt;

use milena_protocol::ids::NodeId;
use milena_protocol::partition::TopicPartition;

use super::snapshot::PartitionPlacement;

#[derive(Clone, Debug)]
pub enum PlacementGoal {
    /// The broker has no replicas.
    DrainBroker(NodeId),
    /// Each partition of the topic has this many replicas.
    ReplicationFactor(String, usize),
    /// Each of these partitions has exactly these replicas, the preferred leader first.
    Replicas(BTreeMap<TopicPartition, Vec<NodeId>>),
    /// Replicas are on these brokers only.
    Among(Vec<NodeId>),
}

impl PlacementGoal {
    pub fn is_pending(&self, partition: &PartitionPlacement) -> bool {
        let (replicas, is_moving) = (&partition.replicas, partition.reassignment.is_some());
        match self {
            Self::DrainBroker(node) => replicas.contains(node),
            Self::ReplicationFactor(topic, count) => {
                partition.id.topic == topic.as_str() && (is_moving || replicas.len() != *count)
            }
            Self::Among(nodes) => replicas.iter().any(|id| !nodes.contains(id)),
            Self::Replicas(wanted) => {
                wanted.get(&partition.id).is_some_and(|wanted| is_moving || replicas != wanted)
            }
        }
    }

    /// Whether a broker must not get new replicas.
    pub(super) fn excludes(&self, id: NodeId) -> bool {
        match self {
            Self::DrainBroker(node) => *node == id,
            Self::Among(nodes) => !nodes.contains(&id),
            Self::ReplicationFactor(..) | Self::Replicas(_) => false,
        }
    }
}

impl fmt::Display for PlacementGoal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DrainBroker(node) => write!(f, "broker {node}"),
            Self::ReplicationFactor(topic, _) => write!(f, "topic {topic}"),
            Self::Replicas(_) | Self::Among(_) => f.write_str("the selected partitions"),
        }
    }
}
