//! The reasons for which a running node leaves because it is in the wrong cluster.

use milena_cluster::identity::Dismissal;

use super::error::ServeError;
use crate::broker::Broker;
use crate::membership::{JoinError, claim_notice};

/// Waits until another cluster claims this node, or the node finds its original.
pub(super) async fn dismissal(broker: &Broker) -> ServeError {
    match broker.readiness.dismissed().await {
        Dismissal::Copy(original) => ServeError::Quorum(JoinError::Copy { original }),
        Dismissal::Claimed(claim) => {
            match claim_notice::write(&broker.config.metadata_log_dir, &claim) {
                Ok(()) => ServeError::Claimed(claim),
                Err(error) => ServeError::Quorum(JoinError::Io(error)),
            }
        }
    }
}

/// Waits until this node learns that a recovery of the quorum has given it up.
pub(super) async fn ousting(broker: &Broker) {
    let mut view = broker.controllers.local.watch();
    if view.wait_for(|view| view.is_ousted).await.is_err() {
        std::future::pending::<()>().await;
    }
    error!(
        "the metadata quorum was recovered without this node, which has metadata that the cluster \
         has given up; its data is unchanged. Join it with an empty data directory"
    );
}

/// Gives the cluster that this new node may have belonged to the time to claim it. The nodes of
/// `milena dev` have belonged to none.
pub(super) async fn await_claims(broker: &Broker) {
    let timeout = broker.controllers.claim_timeout(&broker.config, &broker.metadata.image());
    if let Some(timeout) = timeout.filter(|_| broker.faults.get().is_none()) {
        tokio::time::sleep(timeout).await;
    }
}
