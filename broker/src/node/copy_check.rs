//! Stops a copy of a node whose settings still have the address of its running original.
//!
//! To the cluster, such a copy would be the original after a restart. A copy at another address is
//! left to `membership::MovedNode`.

use std::time::Duration;

use milena_client::error::ClientError;
use milena_cluster::quorum::ReplicaKey;
use milena_cluster::wire::WireContext;
use milena_protocol::ids::Uuid;
use milena_replication::peers::{NodeDialer, PeerIdentity, PeerPurpose, identify_controller};
use milena_runtime::config::{Config, HostPort};
use tokio::time::timeout;

use super::error::StartError;
use super::ports::controller_listener;
use super::resources::{known_node_id, known_property};
use crate::membership::JoinError;

/// How long a start waits where a firewall drops connections to the node's own address.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Connects to the addresses at which other nodes are to reach this one. The ports must not be
/// bound yet, or the node would wait for its own response.
pub(super) async fn check_own_addresses(config: &Config) -> Result<(), StartError> {
    let Some(cluster_id) = known_property(config, "cluster.id") else { return Ok(()) };
    let id = known_node_id(config);
    let link = WireContext { cluster_id: cluster_id.into(), listener: controller_listener(config) };
    let advertised = |listener: &str| {
        config.advertised_listeners.get(listener).filter(|at| !at.host.is_empty() && at.port != 0)
    };
    let link = &link;
    let is_broker = |address: String| async move {
        let connection = NodeDialer::new(PeerPurpose::BrokerProbe, config).dial(&address).await?;
        connection.verify_broker(&link.cluster_id, id).await.map(|()| true)
    };
    let is_controller = |address: String| async move {
        let dialer = NodeDialer::new(PeerPurpose::ControllerProbe, config);
        let (connection, me) =
            (dialer.dial(&address).await?, ReplicaKey { id, directory_id: Uuid::ZERO });
        Ok(identify_controller(&connection, link, me).await? == PeerIdentity::Confirmed)
    };
    let voter = config.quorum.voters.iter().find(|voter| voter.id == id).map(|it| &it.endpoint);
    let roles = config.process_roles;
    let as_controller = voter.or(advertised(&link.listener)).filter(|_| roles.controller);
    let as_broker = advertised(&config.inter_broker_listener_name).filter(|_| roles.broker);
    let found = tokio::join!(find(as_broker, is_broker), find(as_controller, is_controller));
    match found.0.or(found.1) {
        Some(original) => Err(StartError::Join(JoinError::Copy { original })),
        None => Ok(()),
    }
}

/// Returns the address if `probe` finds this node's namesake there in time.
async fn find<F: Future<Output = Result<bool, ClientError>>>(
    address: Option<&HostPort>,
    probe: impl FnOnce(String) -> F,
) -> Option<String> {
    let address = address?.to_string();
    let found = timeout(RESPONSE_TIMEOUT, probe(address.clone())).await;
    matches!(found, Ok(Ok(true))).then_some(address)
}
