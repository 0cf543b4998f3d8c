//! What the planners know about a cluster: its brokers, and where the replicas are and will be.

use milena_protocol::codec::Text;
use milena_protocol::ids::NodeId;
use milena_protocol::partition::TopicPartition;

use crate::metadata::image::MetadataImage;

#[derive(Debug)]
pub struct ClusterSnapshot {
    pub brokers: Vec<BrokerState>,
    pub partitions: Vec<PartitionPlacement>,
    /// The brokers that get a new replica only if no other can take it.
    pub avoided: Vec<NodeId>,
}

#[derive(Clone, Debug)]
pub struct BrokerState {
    pub id: NodeId,
    pub rack: Option<Text>,
    /// Whether a new replica on it can catch up.
    pub is_live: bool,
}

#[derive(Clone, Debug)]
pub struct PartitionPlacement {
    pub id: TopicPartition,
    pub leader: Option<NodeId>,
    /// The preferred leader first. During a reassignment, both the old and the new replicas.
    pub replicas: Vec<NodeId>,
    pub isr: Vec<NodeId>,
    pub reassignment: Option<OngoingReassignment>,
}

#[derive(Clone, Debug)]
pub struct OngoingReassignment {
    /// The replicas once it is complete.
    pub target: Vec<NodeId>,
    pub adding: Vec<NodeId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    pub id: TopicPartition,
    /// The replicas before any reassignment.
    pub before: Vec<NodeId>,
    /// The new replicas, the preferred leader first.
    pub after: Vec<NodeId>,
}

impl ClusterSnapshot {
    /// Builds a snapshot from a node's metadata. Brokers are live unless they are fenced.
    pub fn of(image: &MetadataImage) -> Self {
        let brokers = image.brokers().map(|broker| BrokerState {
            id: broker.id,
            rack: broker.rack.clone(),
            is_live: !broker.fenced,
        });
        let mut partitions = Vec::new();
        for topic in image.topics() {
            for (index, partition) in topic.partitions() {
                let stays = |id: &NodeId| !partition.removing_replicas.contains(id);
                partitions.push(PartitionPlacement {
                    id: TopicPartition::new(topic.name().clone(), index),
                    leader: (partition.leader != NodeId::NONE).then_some(partition.leader),
                    replicas: partition.replicas.clone(),
                    isr: partition.isr.clone(),
                    reassignment: partition.is_reassigning().then(|| OngoingReassignment {
                        target: partition.replicas.iter().copied().filter(stays).collect(),
                        adding: partition.adding_replicas.clone(),
                    }),
                });
            }
        }
        Self { brokers: brokers.collect(), partitions, avoided: Vec::new() }
    }

    pub fn live_brokers(&self) -> impl Iterator<Item = NodeId> {
        self.brokers.iter().filter(|broker| broker.is_live).map(|broker| broker.id)
    }

    pub fn is_live(&self, id: NodeId) -> bool {
        self.live_brokers().any(|live| live == id)
    }

    pub fn ongoing_moves(&self) -> Vec<PlannedMove> {
        let moving = self.partitions.iter().filter(|partition| partition.reassignment.is_some());
        moving.map(|partition| partition.move_to(partition.target().to_vec())).collect()
    }
}

impl PartitionPlacement {
    pub fn is_adding(&self, id: NodeId) -> bool {
        self.reassignment.as_ref().is_some_and(|ongoing| ongoing.adding.contains(&id))
    }

    /// Its replicas once its reassignment is complete.
    pub(super) fn target(&self) -> &[NodeId] {
        match &self.reassignment {
            Some(ongoing) => &ongoing.target,
            None => &self.replicas,
        }
    }

    pub(super) fn move_to(&self, after: Vec<NodeId>) -> PlannedMove {
        let before = self.replicas.iter().copied().filter(|id| !self.is_adding(*id)).collect();
        PlannedMove { id: self.id.clone(), before, after }
    }
}
