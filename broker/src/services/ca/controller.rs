//! Changes of the registry on the active controller, and what they are based on.

use std::collections::BTreeSet;

use milena_auth::authority::Authority;
use milena_cluster::controller::{Controller, ControllerDecision};
use milena_cluster::quorum::{QuorumRequest, ResponseBody};
use milena_cluster::trust::{CaState, ClusterNodes, NewCa, RotationStage, TrustRegistry};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Timestamp;
use milena_runtime::config::SecureFiles;
use milena_runtime::system::blocking::run_blocking_in_place;

use super::identity::{self, AuthorityFileError, IdentityFiles};
use crate::broker::Broker;
use crate::controller::ControllerHandle;

/// A node that has fetched metadata within this time counts as alive.
const ALIVE_MS: i64 = 3000;

/// Changes the registry. `change` also gets the time in milliseconds since 1970. Returns once the
/// change is committed and in this node's view.
pub(super) async fn change_registry<A: Send + 'static>(
    broker: &Broker,
    change: impl FnOnce(&mut TrustRegistry, i64) -> A + Send + 'static,
) -> Result<A, ErrorCode> {
    let decide = move |controller: &Controller, now: Timestamp| {
        let (records, response) = TrustRegistry::decide(controller.image(), |it| change(it, now.0));
        ControllerDecision { records, response }
    };
    broker.controllers.local.call(decide).await
}

/// Waits until this node's view has everything that the active controller, which must be on this
/// node, has decided.
pub(super) async fn catch_up(broker: &Broker) -> Result<(), ErrorCode> {
    broker
        .controllers
        .local
        .call(|_, _| ControllerDecision { records: Vec::new(), response: () })
        .await
}

/// The voters and the nodes that are alive, as the active controller on this node sees them.
pub(super) async fn cluster_nodes(broker: &Broker) -> Result<ClusterNodes, ErrorCode> {
    let response = broker.controllers.local.call_quorum(QuorumRequest::DescribeQuorum).await?;
    let ResponseBody::DescribeQuorum(quorum) = response.body else {
        return Err(ErrorCode::NOT_CONTROLLER);
    };
    let since = broker.clock.now().0 - ALIVE_MS;
    let replicas = quorum.voters.iter().chain(&quorum.observers);
    let fetching = replicas.filter(|it| it.last_fetch_at.0 >= since).map(|it| it.key.id);
    let image = broker.controllers.local.committed().await?;
    let unfenced = image.brokers().filter(|it| !it.fenced).map(|it| it.id);
    let alive = fetching.chain(unfenced).chain([broker.node_id]).map(|id| id.0).collect();
    Ok(ClusterNodes { voters: voters(&broker.controllers.local), alive })
}

fn voters(controller: &ControllerHandle) -> BTreeSet<i32> {
    controller.quorum().members.iter().map(|voter| voter.key.id.0).collect()
}

/// The newest committed CA state that this node knows, which is stored on its disk first; `None`
/// while the nodes share one identity.
pub fn trusted_cas(
    broker: &Broker,
    files: &SecureFiles,
) -> Result<Option<CaState>, AuthorityFileError> {
    let view = broker.config.nodes.view();
    run_blocking_in_place(|| match view.registry.ca.as_ref().filter(|_| view.is_committed) {
        Some(committed) => IdentityFiles(files).adopt(committed).map(Some),
        None => IdentityFiles(files).ca_state(),
    })
}

/// A CA as the registry stores it.
pub(super) fn describe_ca(ca: &Authority) -> NewCa {
    let fingerprints = vec![ca.fingerprint().to_hex(), ca.key_fingerprint().to_hex()];
    NewCa { certificate: ca.certificate_pem(), fingerprints, ..NewCa::default() }
}

/// Does the active controller's part: creates the registry once the feature level allows it, and
/// advances a migration or rotation. Returns whether one of them waits for nodes.
///
/// # Errors
/// When this node is no longer the active controller, or cannot read the CA.
pub async fn lead(broker: &Broker, files: &SecureFiles) -> Result<bool, String> {
    let view = broker.config.nodes.view();
    if view.registry.has_unreadable_ca() {
        return Err("the CA in the metadata cannot be read".to_owned());
    }
    let mut nodes = cluster_nodes(broker).await.map_err(|code| code.to_string())?;
    let Some(ca) = &view.registry.ca else {
        let ca = describe_ca(&identity::read(files).map_err(|error| error.to_string())?);
        let initialize = move |controller: &Controller, now: Timestamp| {
            let image = controller.image();
            let brokers = image.brokers().map(|broker| broker.id.0);
            let members = brokers.chain(nodes.voters.union(&nodes.alive).copied());
            let (records, response) = TrustRegistry::decide(image, |registry| {
                registry.initialize(ca, members);
                registry.reconcile(&nodes, now.0);
            });
            ControllerDecision { records, response }
        };
        broker.controllers.local.call(initialize).await.map_err(|code| code.to_string())?;
        info!("issuing a separate identity to each node");
        return Ok(true);
    };
    let mut reconciled = view.registry.clone();
    reconciled.reconcile(&nodes, broker.clock.now().0);
    if reconciled != view.registry {
        let controller = broker.controllers.local.clone();
        let reconcile = move |registry: &mut TrustRegistry, now_ms| {
            // On the controller's thread, so that a vote that was just removed is not restored.
            nodes.voters = voters(&controller);
            registry.reconcile(&nodes, now_ms);
        };
        change_registry(broker, reconcile).await.map_err(|code| code.to_string())?;
    }
    Ok(ca.accepts_shared_identity || ca.stage != RotationStage::Stable && !ca.waits_for_clients)
}
