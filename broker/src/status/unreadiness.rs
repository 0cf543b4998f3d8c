//! Decides whether the node is ready, for `/readyz` and for the health check.

use milena_cluster::liveness::ClientService;
use milena_cluster::reachability;
use milena_reports::health::OfflineStorage;

use crate::broker::Broker;

/// Why a node is not ready.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unreadiness {
    #[error("a data directory is offline: {path} ({cause}); fix the cause and restart the node")]
    OfflineDirectory { path: String, cause: String },
    #[error("this node is not registered yet")]
    Starting,
    #[error("this broker is fenced; see its log for why its heartbeats fail")]
    Fenced,
    #[error("this broker cannot apply metadata, because a disk or its network is degraded")]
    OutdatedMetadata,
    #[error("this node knows no leader of the metadata quorum")]
    NoQuorumLeader,
    #[error(
        "no other broker can reach this one; check its advertised.listeners, name resolution and \
         firewalls"
    )]
    Unreachable,
}

impl Unreadiness {
    /// Returns `None` if the node is ready now.
    pub(super) fn of(broker: &Broker) -> Option<Self> {
        let (readiness, image) = (&broker.readiness, broker.metadata.image_owned());
        let is_broker = broker.config.process_roles.broker;
        let offline: OfflineStorage = broker.replicas.storage_failures().into_iter().collect();
        if let Some((path, cause)) = offline.directories.first_key_value() {
            return Some(Self::OfflineDirectory { path: path.clone(), cause: cause.clone() });
        }
        if !readiness.is_ready() {
            return Some(Self::Starting);
        }
        if is_broker && !image.is_live(broker.node_id) {
            return Some(Self::Fenced);
        }
        if readiness.client_service() != ClientService::Full {
            return Some(Self::OutdatedMetadata);
        }
        if readiness.is_cut_off()
            || !is_broker && !broker.controllers.local.quorum().has_leader_contact
        {
            return Some(Self::NoQuorumLeader);
        }
        let is_checked = reachability::is_checked(&image, broker.node_id);
        (is_checked && !readiness.was_reached()).then_some(Self::Unreachable)
    }
}

/// Checks that the node is ready. Waits a moment if only another broker's check is missing.
///
/// # Errors
/// The reason why the node is not ready.
pub async fn check_readiness(broker: &Broker) -> Result<(), String> {
    let Some(reason) = Unreadiness::of(broker) else { return Ok(()) };
    if reason == Unreadiness::Unreachable && broker.readiness.is_reached().await {
        return Ok(());
    }
    Err(reason.to_string())
}
