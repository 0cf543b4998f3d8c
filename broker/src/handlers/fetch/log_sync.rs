//! Syncs logs at another node's request: see `milena_replication::replicas::replica_syncs`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_replication::replicas::replica_syncs::SYNC_OFFSET;
use tokio::time::{Instant, sleep};

use super::*;

/// The pause between two looks at logs that wait for their periodic sync.
const POLL_PAUSE: Duration = Duration::from_millis(50);

impl FetchOperation {
    /// Waits until the logs whose sync a position query requests are on the disk, and starts the
    /// syncs that are left at `deadline`. A log that fails gets the error.
    pub(super) async fn sync_targets(&self, targets: &mut [FetchTarget], deadline: Instant) {
        if !self.is_node() {
            return;
        }
        let mut unsynced = Vec::new();
        for target in targets.iter_mut().filter(|it| it.wanted.params.fetch_offset == SYNC_OFFSET) {
            let Ok(partition) = target.partition.as_ref().map(Arc::clone) else { continue };
            match self.check(&partition, target.wanted.params) {
                Ok(()) => {
                    let end = partition.reader().offsets().log_end_offset;
                    unsynced.push((target, partition, end));
                }
                Err(code) => target.partition = Err(code),
            }
        }
        loop {
            unsynced.retain(|(_, it, end)| it.reader().offsets().flushed_offset < *end);
            if unsynced.is_empty() || Instant::now() >= deadline {
                break;
            }
            sleep(POLL_PAUSE).await;
        }
        let mut syncs = Vec::new();
        for (target, partition, end) in unsynced {
            syncs.push(async move {
                if let Err(code) = partition.sync_below(end).await {
                    target.partition = Err(code);
                }
            });
        }
        join_all(syncs).await;
    }
}
