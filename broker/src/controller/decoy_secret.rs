//! Gives a cluster with SCRAM users the secret from which the salts of unknown users are derived.

use std::sync::Arc;
use std::time::Duration;

use milena_auth::sasl;
use milena_cluster::controller::scram::needs_decoy_secret;
use milena_runtime::metadata::MetadataCache;
use tokio::time::timeout;

use super::handle::ControllerHandle;

/// The longest wait before another attempt.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Stores the secret whenever it is missing and this node is the active controller.
pub async fn keep_decoy_secret(controller: ControllerHandle, metadata: Arc<MetadataCache>) {
    let mut quorum = controller.watch();
    loop {
        metadata.until(needs_decoy_secret).await;
        quorum.mark_unchanged();
        if controller.is_active()
            && let Ok(random) = sasl::nonce()
        {
            let stored =
                controller.call(|controller, _| controller.create_decoy_secret(random.into()));
            if let Err(error) = stored.await {
                debug!(%error, "the secret for SCRAM decoys is not stored yet");
            }
        }
        if let Ok(Err(_)) = timeout(RETRY_INTERVAL, quorum.changed()).await {
            // The controller has stopped.
            return;
        }
    }
}
