//! Has the records of `acks=1` replicated before the broker stops.

use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_runtime::system::blocking;
use tokio::time::sleep;

use crate::replicas::replica_manager::ReplicaManager;

const DRAIN_PAUSE: Duration = Duration::from_millis(5);

/// Rejects `acks=1` from now on wherever another replica can take over, and waits until those
/// replicas have all acknowledged records. The caller limits the wait.
pub async fn drain_leader_acks(replicas: &ReplicaManager) {
    replicas.shared().is_handing_over.store(true, Ordering::SeqCst);
    let mut waiting = replicas.all();
    loop {
        let settle = move || {
            waiting.retain(|it| !it.gate().is_stalled() && !it.settle_leader_acks());
            waiting
        };
        waiting = blocking::spawn(settle).await.unwrap_or_default();
        if waiting.is_empty() {
            return;
        }
        sleep(DRAIN_PAUSE).await;
    }
}
