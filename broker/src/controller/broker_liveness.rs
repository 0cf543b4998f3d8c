//! Fences brokers whose process has exited, without waiting for their session to expire.
//!
//! When a broker's heartbeat connection breaks, the active controller connects to the broker's
//! listeners. A refused connection means that the machine is up and the process has exited. Any
//! other result, such as a timeout, could be a network fault, so the broker keeps its session.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::controller::ControllerDecision;
use milena_cluster::identity::AddressBar;
use milena_cluster::metadata::image::{BrokerImage, EndpointImage};
use milena_protocol::ids::{BrokerEpoch, NodeId};
use milena_replication::peers::is_refused;
use milena_runtime::config::HostPort;
use milena_runtime::metadata::MetadataCache;
use milena_runtime::system::tasks;
use parking_lot::Mutex;

use super::handle::{ControllerHandle, DecisionContext};

/// How many times a broker is probed: an exiting process does not close all its sockets at once.
const PROBES: usize = 5;
/// The pause between two probes.
const PROBE_INTERVAL: Duration = Duration::from_millis(20);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Probes all brokers whenever this node's controller becomes active, because a broker may have
/// died together with the previous controller. A broker whose addresses are `barred` is fenced
/// without a probe, so that clients are not sent there. Runs until the runtime shuts down.
pub async fn check_all_brokers(
    controller: ControllerHandle,
    metadata: Arc<MetadataCache>,
    barred: Arc<Mutex<AddressBar>>,
) {
    let mut view = controller.watch();
    while view.wait_for(|view| view.is_leading).await.is_ok() {
        for known in metadata.image_owned().brokers().filter(|known| !known.fenced) {
            if known.id == controller.node {
                continue;
            }
            if known.endpoints.iter().any(|at| barred.lock().covers(&address_of(at))) {
                tasks::spawn(expire_session(controller.clone(), known.id, known.epoch));
            } else {
                tasks::spawn(fence_if_ended(
                    controller.clone(),
                    metadata.clone(),
                    known.id,
                    known.epoch,
                ));
            }
        }
        if view.wait_for(|view| !view.is_leading).await.is_err() {
            return;
        }
    }
}

/// Fences a broker if its process has exited. `epoch` is the registration that the caller knows; a
/// later one is not affected.
pub async fn fence_if_ended(
    controller: ControllerHandle,
    metadata: Arc<MetadataCache>,
    node: NodeId,
    epoch: BrokerEpoch,
) {
    let image = metadata.image_owned();
    let same = |known: &&BrokerImage| known.epoch == epoch && !known.fenced;
    let Some(known) = image.broker(node).filter(same) else { return };
    for _ in 0..PROBES {
        if !controller.is_active() {
            return;
        }
        if has_ended(known).await {
            return expire_session(controller, node, epoch).await;
        }
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

async fn expire_session(controller: ControllerHandle, node: NodeId, epoch: BrokerEpoch) {
    let expire = move |DecisionContext { controller, sessions, .. }: DecisionContext<'_>| {
        if controller.image().broker(node).is_some_and(|known| known.epoch == epoch) {
            sessions.expire(node);
        }
        ControllerDecision { records: Vec::new(), response: () }
    };
    // If another controller is active now, it probes all brokers itself.
    let _ = controller.call_with(expire).await;
}

fn address_of(endpoint: &EndpointImage) -> String {
    HostPort { host: endpoint.host.to_string(), port: endpoint.port }.to_string()
}

/// Whether the broker's machine refuses connections to all of its listeners.
async fn has_ended(known: &BrokerImage) -> bool {
    for endpoint in &known.endpoints {
        if !is_refused(&address_of(endpoint), PROBE_TIMEOUT).await {
            return false;
        }
    }
    !known.endpoints.is_empty()
}
