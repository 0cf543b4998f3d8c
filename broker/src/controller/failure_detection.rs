//! Drives the failure detector of [`milena_cluster::liveness`]: the active controller watches the
//! brokers, and every other node watches the active controller.
//!
//! A probe is a new connection with its ApiVersions request, which every release of Milena and
//! Apache Kafka serves without its disk. The detector runs on the same runtime as the probes, so
//! whatever delays their responses on this node also counts as a pause of the detector.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::liveness::{DetectorInput, DetectorOutput, is_demotion_enabled};
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::NodeId;
use milena_replication::peers::{BrokerConnector, NodeDialer, PeerPurpose};
use milena_runtime::config::Config;
use milena_runtime::metadata::MetadataCache;
use milena_runtime::system::tasks;
use tokio::time::{sleep_until, timeout};

use super::handle::{ControllerHandle, QuorumView};
use crate::controller::active_controller::listener_address;

/// The timeout of a probe. It is shorter than the connection's own timeouts, so that silence can be
/// distinguished from an error.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, PartialEq, Eq)]
enum WatchedPeers {
    None,
    /// The other unfenced brokers, while this node is the active controller.
    Brokers(BTreeSet<NodeId>),
    /// The last known leader of the quorum, with its address.
    Leader(NodeId, String),
}

/// Probes the peers that the failure detector suspects.
pub struct PeerWatch {
    controller: ControllerHandle,
    metadata: Arc<MetadataCache>,
    /// The name of the listener on which controllers are reached.
    listener: String,
    to_brokers: BrokerConnector,
    to_leader: NodeDialer,
    is_enabled: bool,
}

/// Watches this node's peers until the runtime shuts down. Sets no timer while there are none.
pub async fn watch_peers(watch: PeerWatch) {
    let PeerWatch { controller, metadata, .. } = &watch;
    let mut view = controller.watch();
    let mut watched = WatchedPeers::None;
    loop {
        let quorum = view.borrow().clone();
        let image = metadata.image_owned();
        let peers = watch.peers(&quorum, &image, &watched);
        let input =
            if peers == watched { DetectorInput::Tick } else { DetectorInput::Watch(peers.ids()) };
        watched = peers;
        for output in controller.detector().step(input) {
            watch.execute(output, &watched);
        }
        let tick = async {
            match controller.detector().deadline() {
                Some(deadline) => sleep_until(deadline).await,
                None => pending().await,
            }
        };
        let offset = image.offset();
        // Do not keep an outdated image in memory while waiting.
        drop(image);
        let is_other_leader =
            |now: &QuorumView| (now.leader, now.epoch) != (quorum.leader, quorum.epoch);
        let leader_changes = async { view.wait_for(is_other_leader).await.is_ok() };
        tokio::select! {
            () = tick => {}
            is_running = leader_changes => if !is_running { return },
            () = metadata.until(|image| image.offset() != offset) => {}
        }
    }
}

impl WatchedPeers {
    fn ids(&self) -> BTreeSet<NodeId> {
        match self {
            Self::None => BTreeSet::new(),
            Self::Brokers(ids) => ids.clone(),
            Self::Leader(id, _) => BTreeSet::from([*id]),
        }
    }
}

impl PeerWatch {
    pub fn new(
        config: &Config,
        controller: ControllerHandle,
        metadata: Arc<MetadataCache>,
        listener: String,
    ) -> Self {
        Self {
            to_brokers: BrokerConnector::new(PeerPurpose::BrokerProbe, config, metadata.clone()),
            to_leader: NodeDialer::new(PeerPurpose::ControllerProbe, config),
            is_enabled: is_demotion_enabled(config.static_values()),
            controller,
            metadata,
            listener,
        }
    }

    fn peers(
        &self,
        quorum: &QuorumView,
        image: &MetadataImage,
        before: &WatchedPeers,
    ) -> WatchedPeers {
        if quorum.is_leading && self.is_enabled {
            let live = image.brokers().filter(|broker| !broker.fenced).map(|broker| broker.id);
            return WatchedPeers::Brokers(live.filter(|id| *id != self.controller.node).collect());
        }
        if quorum.is_leading || !self.is_enabled {
            return WatchedPeers::None;
        }
        let address = listener_address(&quorum.leader_endpoints, &self.listener);
        match (address, before) {
            (Some(address), _) => WatchedPeers::Leader(quorum.leader, address),
            // The winner of the election needs the verdict on its predecessor.
            (None, WatchedPeers::Leader(..)) => before.clone(),
            (None, _) => WatchedPeers::None,
        }
    }

    fn execute(&self, output: DetectorOutput, watched: &WatchedPeers) {
        let controller = &self.controller;
        match (output, watched) {
            (DetectorOutput::Probe(peer), WatchedPeers::Leader(_, address)) => {
                let (dialer, address) = (self.to_leader.clone(), address.clone());
                self.probe(peer, async move { drop(dialer.dial(&address).await) });
            }
            (DetectorOutput::Probe(peer), _) => {
                let connector = self.to_brokers.clone();
                self.probe(peer, async move { drop(connector.dial(peer).await) });
            }
            (DetectorOutput::Unresponsive(peer), WatchedPeers::Leader(..)) => {
                if controller.quorum().leader == peer {
                    debug!(node = peer.0, "the active controller does not respond");
                    controller.report_unresponsive_leader(peer);
                }
            }
            (DetectorOutput::Unresponsive(peer), _) => controller.report_unresponsive_broker(peer),
        }
    }

    /// Runs a probe. An error counts as a response: only silence shows that a peer is frozen, while
    /// a wrong address or password shows nothing about it.
    fn probe(&self, peer: NodeId, connect: impl Future<Output = ()> + Send + 'static) {
        debug!(node = peer.0, "probing an unresponsive node");
        let controller = self.controller.clone();
        tasks::spawn(async move {
            if timeout(PROBE_TIMEOUT, connect).await.is_ok() {
                controller.detector().record_contact(peer);
            }
        });
    }
}
