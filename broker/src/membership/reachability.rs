//! Tracks whether this node is connected to its cluster, for `/readyz`.

use std::sync::Arc;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::reachability::brokers_to_check;
use milena_protocol::ids::{BrokerEpoch, NodeId};
use milena_replication::peers::{BrokerConnector, PeerPurpose};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::broker::Broker;
use crate::broker::readiness::CHECK_INTERVAL;
use crate::controller::QuorumView;

/// The initial backoff after a failed check. It doubles up to [`CHECK_INTERVAL`].
const MIN_RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// How long a node stays ready without a quorum leader: longer than an election takes.
const MAX_TIME_WITHOUT_LEADER: Duration = Duration::from_secs(3);

/// Connects to the brokers that this one checks, which shows them that they are reachable. Runs
/// until the runtime shuts down.
pub async fn check_other_brokers(broker: Arc<Broker>) {
    let metadata = &broker.metadata;
    let network = BrokerConnector::new(PeerPurpose::Reachability, &broker.config, metadata.clone());
    let targets = |image: &MetadataImage| -> Vec<(NodeId, BrokerEpoch)> {
        brokers_to_check(image, broker.node_id).iter().map(|it| (it.id, it.epoch)).collect()
    };
    loop {
        let checked = targets(&metadata.image());
        let mut checks = JoinSet::new();
        for (node, _) in &checked {
            checks.spawn(check_repeatedly(network.clone(), *node));
        }
        metadata.until(|image| targets(image) != checked).await;
    }
}

async fn check_repeatedly(network: BrokerConnector, node: NodeId) {
    let mut backoff = Backoff::new(MIN_RETRY_INTERVAL, CHECK_INTERVAL);
    loop {
        let pause = match network.dial(node).await.map(drop) {
            Ok(()) => {
                backoff.reset();
                CHECK_INTERVAL
            }
            Err(error) => {
                debug!(broker = node.0, %error, "cannot reach a broker");
                backoff.next_delay()
            }
        };
        sleep(pause).await;
    }
}

/// Records when the node has been without a quorum leader for too long. Runs until the controller
/// thread exits.
pub async fn watch_leader_contact(broker: Arc<Broker>) {
    let mut view = broker.controllers.local.watch();
    let has_contact = |view: &QuorumView| view.has_leader_contact;
    while view.wait_for(|view| !has_contact(view)).await.is_ok() {
        let regained = async { view.wait_for(has_contact).await.is_ok() };
        let is_running = timeout(MAX_TIME_WITHOUT_LEADER, regained).await;
        if is_running == Ok(false) {
            return;
        }
        if is_running.is_err() {
            broker.readiness.set_cut_off(true);
            if view.borrow().is_catching_up {
                warn!(
                    "this node started with an empty disk and cannot find the leader of the \
                     metadata quorum; it cannot vote or create a cluster until all other voters \
                     are running, because one of them may have the records: start them"
                );
            }
            if view.wait_for(has_contact).await.is_err() {
                return;
            }
        }
        broker.readiness.set_cut_off(false);
    }
}
