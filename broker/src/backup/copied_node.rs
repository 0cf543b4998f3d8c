//! Lets a node on a copied data directory write to the bucket once it has replaced its original.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::tier::controller_failure;
use milena_protocol::ids::LeaderEpoch;
use tokio::time::{Instant, sleep};

use crate::broker::Broker;
use crate::system::blocking;

const POLL_PAUSE: Duration = Duration::from_millis(200);
/// An active controller that is a copy too reports its failure well within this time.
const WITNESS_TIME: Duration = Duration::from_secs(10);

/// Waits until an operator confirms the copy, or until it is a member of a cluster whose active
/// controller writes to the bucket, as after a move to another disk.
pub async fn accept_copy_when_safe(broker: Arc<Broker>) {
    let Some(origin) = broker.tiering.copied_directory() else { return };
    let mut witness: Option<(LeaderEpoch, Instant)> = None;
    loop {
        let quorum = broker.controllers.local.quorum();
        let is_member = quorum.has_leader_contact
            && !quorum.is_leading
            && controller_failure(&broker.metadata.image()).is_none();
        let since = witness.filter(|(epoch, _)| *epoch == quorum.epoch);
        witness = is_member.then(|| since.unwrap_or_else(|| (quorum.epoch, Instant::now())));
        let has_joined = witness.is_some_and(|(_, since)| since.elapsed() >= WITNESS_TIME);
        let origin = Arc::clone(&origin);
        let accepting = blocking::spawn(move || {
            if has_joined || origin.is_confirmed() {
                origin.accept();
            }
            !origin.is_copy()
        });
        if accepting.await.unwrap_or(false) {
            tracing::info!("this copy of a data directory now writes to the bucket");
            return;
        }
        sleep(POLL_PAUSE).await;
    }
}
