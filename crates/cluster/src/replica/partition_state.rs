//! The committed state of a partition and of its replicas' brokers.

use std::collections::BTreeMap;

use milena_protocol::codec::Text;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, PartitionIndex, Uuid};

use crate::metadata::image::MetadataImage;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaBroker {
    pub epoch: BrokerEpoch,
    /// Whether it may join the ISR: it is neither fenced nor shutting down (KIP-841), and the
    /// replica's directory is online.
    pub is_active: bool,
    pub rack: Option<Text>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionEpochState {
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch, which increases with every change.
    pub partition_epoch: i32,
    /// The replicas, including those that a reassignment adds or removes.
    pub replicas: Vec<NodeId>,
    pub isr: Vec<NodeId>,
    /// Whether its leader still has to recover from an unclean election (KIP-704).
    pub is_recovering: bool,
    pub peers: BTreeMap<NodeId, ReplicaBroker>,
}

impl PartitionEpochState {
    /// Whether this state names the broker's current registration, which has `epoch`. A state from
    /// before a restart does not: the broker may have had more records then, so the restarted
    /// broker takes no role from it.
    pub fn knows(&self, node: NodeId, epoch: BrokerEpoch) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.epoch == epoch)
    }

    /// The state in an image; none if the partition does not exist.
    pub fn of(image: &MetadataImage, topic: Uuid, index: PartitionIndex) -> Option<Self> {
        let partition = image.partition(topic, index)?;
        let peers = partition.replicas.iter().filter_map(|id| {
            let broker = image.broker(*id)?;
            let (epoch, rack) = (broker.epoch, broker.rack.clone());
            let is_online = broker.has_online_directory(partition.directory_of(*id)?);
            Some((*id, ReplicaBroker { epoch, is_active: broker.is_active() && is_online, rack }))
        });
        Some(Self {
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            replicas: partition.replicas.clone(),
            isr: partition.isr.clone(),
            is_recovering: partition.leader_recovery_state != 0,
            peers: peers.collect(),
        })
    }
}
