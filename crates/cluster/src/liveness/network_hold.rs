//! What brokers find out about their network paths, and the controller's verdict. Neither is in the
//! metadata log.

use milena_protocol::ids::NodeId;

use super::disk_hold::HeldReplica;
use crate::metadata::image::PartitionImage;

/// The state of the network path to a broker, in order of severity. The numbers are part of the
/// protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PathCondition {
    /// Some probes were late. That demotes no broker, but shows that the path is no better choice.
    Doubtful = -1,
    /// It works again, but not yet for long enough.
    Recovering = 0,
    Lossy = 1,
    /// No request of more than one packet gets a response.
    Broken = 2,
}

impl PathCondition {
    /// Whether the path is lossy or broken now.
    pub fn is_faulty(self) -> bool {
        self >= Self::Lossy
    }
}

/// A broker that is kept out of the write path because of the network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkHold {
    pub broker: NodeId,
    /// The brokers at the other ends of its faulty paths.
    pub peers: Vec<NodeId>,
    /// The worst condition of those paths.
    pub condition: PathCondition,
}

impl NetworkHold {
    /// Returns the held replica of a partition that has both ends of a faulty path.
    pub fn replica_of(&self, partition: &PartitionImage) -> Option<HeldReplica> {
        let has = |id: &NodeId| partition.replicas.contains(id);
        let is_hung = self.condition == PathCondition::Broken;
        (has(&self.broker) && self.peers.iter().any(has))
            .then_some(HeldReplica { broker: self.broker, is_hung })
    }

    /// Whether the held broker leads a partition that another member of the ISR should take.
    pub fn moves_leader(&self, partition: &PartitionImage) -> bool {
        partition.leader == self.broker
            && partition.isr.len() > 1
            && self.replica_of(partition).is_some()
    }

    /// Whether this node itself is faulty now, and not only its path to one other.
    pub fn blames(&self, node: NodeId) -> bool {
        self.broker == node && self.peers.len() > 1 && self.condition.is_faulty()
    }
}
