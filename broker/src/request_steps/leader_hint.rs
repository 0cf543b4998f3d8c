//! Adds a partition's current leader to the responses of a non-leader, so that the client can go
//! there without a Metadata request (KIP-951).

use std::collections::BTreeSet;

use milena_protocol::ids::{LeaderEpoch, NodeId, PartitionIndex, Uuid};
use milena_runtime::request::ConnectionPeer;

use crate::broker::Broker;
use crate::broker::advertised_endpoints::AdvertisedEndpoint;

/// The leaders named in a response. Allocates nothing if there are none.
pub struct LeaderHints<'a> {
    broker: &'a Broker,
    peer: &'a ConnectionPeer,
    named: BTreeSet<NodeId>,
}

impl<'a> LeaderHints<'a> {
    pub fn new(broker: &'a Broker, peer: &'a ConnectionPeer) -> Self {
        Self { broker, peer, named: BTreeSet::new() }
    }

    /// The leader of a partition and its epoch, from the metadata that the partitions have. The
    /// image of the handlers is published later, and may still name a broker that has stepped down.
    pub fn leader(
        &mut self,
        topic_id: Uuid,
        index: PartitionIndex,
    ) -> Option<(NodeId, LeaderEpoch)> {
        let image = self.broker.replicas.image();
        let partition = image.partition(topic_id, index)?;
        if partition.leader != NodeId::NONE {
            self.named.insert(partition.leader);
        }
        Some((partition.leader, partition.leader_epoch))
    }

    pub fn is_empty(&self) -> bool {
        self.named.is_empty()
    }

    /// The endpoints of the leaders that were named.
    pub fn endpoints(self) -> impl Iterator<Item = AdvertisedEndpoint> {
        let Self { broker, peer, named } = self;
        named.into_iter().filter_map(|id| {
            let image = broker.replicas.image();
            let leader = image.broker(id).filter(|leader| !leader.fenced)?;
            broker.endpoints.of_broker(leader, peer)
        })
    }
}
