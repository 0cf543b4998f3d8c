//! A dedicated controller's contribution to a health check, which this node relays.

use std::time::Duration;

use milena_protocol::ids::NodeId;
use milena_reports::health::{NodeObservations, Problem, ProblemKind};
use milena_runtime::config::HostPort;
use tokio::time::timeout;

use crate::broker::Broker;
use crate::controller::active_controller::listener_address;

/// Less than a health check waits for this node.
const RELAY_TIMEOUT: Duration = Duration::from_millis(1500);

/// Requests a controller's own problems, not filtered for any caller. A failed request is a problem
/// too. Returns `None` if this node knows no such controller.
pub async fn controller_problems(broker: &Broker, node: NodeId) -> Option<NodeObservations> {
    let (address, controllers) = (controller_address(broker, node)?, &broker.controllers);
    let request = controllers.status.observations(node, &address, &controllers.link);
    let error = match timeout(RELAY_TIMEOUT, request).await {
        Ok(Ok(observed)) => return Some(own_problems(observed)),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "it does not respond".to_owned(),
    };
    let problem = Problem {
        kind: ProblemKind::UncheckedController,
        source: "status report".to_owned(),
        resource: None,
        cause: format!("node {} cannot request it: {error}", broker.node_id),
    };
    Some(NodeObservations { problems: vec![problem], ..NodeObservations::default() })
}

/// Leaves out the state of the cluster's services, which the brokers report.
fn own_problems(observed: NodeObservations) -> NodeObservations {
    NodeObservations {
        problems: observed.problems,
        stalls: observed.stalls,
        stalled_seconds: observed.stalled_seconds,
        controller_directory: observed.controller_directory,
        offline_storage: observed.offline_storage,
        damaged_ranges: observed.damaged_ranges,
        replica_losses: observed.replica_losses,
        certificates: observed.certificates,
        is_joining_voters: observed.is_joining_voters,
        ..NodeObservations::default()
    }
}

/// Prefers the quorum's address. Observers have only their registration, and so have static voters
/// that this node's configuration does not list.
pub(super) fn controller_address(broker: &Broker, node: NodeId) -> Option<String> {
    let (view, listener) = (broker.controllers.local.quorum(), &broker.controllers.link.listener);
    let voter = view.members.iter().find(|voter| voter.key.id == node);
    let endpoints = view.moved.get(&node).or(voter.map(|voter| &voter.endpoints));
    if let Some(address) = endpoints.and_then(|endpoints| listener_address(endpoints, listener)) {
        return Some(address);
    }
    let image = broker.metadata.image_owned();
    let endpoints = &image.controllers().find(|it| it.controller_id == node)?.end_points;
    let named = endpoints.iter().find(|it| it.name.eq_ignore_ascii_case(listener));
    let endpoint = named.or(endpoints.first())?;
    Some(HostPort { host: endpoint.host.to_string(), port: endpoint.port }.to_string())
}
