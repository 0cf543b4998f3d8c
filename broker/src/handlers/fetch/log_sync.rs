//! Syncs logs at another node's request: see `milena_replication::replicas::replica_syncs`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_replication::replicas::replica_syncs::SYNC_OFFSET;
use tokio::time::{Instant, sleep};

use super::*;

/// The pause between two looks at logs that wait for their periodic sync.
const POLL_PAUSE: Duration = Duration::from_millis(50);

impl FetchOperation<'_> {
    /// Waits until the logs whose sync a position query requests are on the disk, and starts the
    /// syncs that are left at `deadline`. A log that fails gets the error.
    pub(super) async fn sync_logs(&self, session: &mut FetchSession, deadline: Instant) {
        if !self.is_node() {
            return;
        }
        let mut unsynced = Vec::new();
        for position in 0..session.active().len() {
            let id = session.active()[position];
            let FetchSlot { partition: Ok(partition), params, .. } = session.slot(id) else {
                continue;
            };
            if params.fetch_offset != SYNC_OFFSET {
                continue;
            }
            match self.check(partition, params) {
                Ok(()) => {
                    let end = partition.reader().offsets().log_end_offset;
                    unsynced.push((id, Arc::clone(partition), end));
                }
                Err(code) => session.set_partition(id, Err(code)),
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
        for (id, partition, end) in unsynced {
            syncs.push(async move { Some((id, partition.sync_below(end).await.err()?)) });
        }
        for (id, code) in join_all(syncs).await.into_iter().flatten() {
            session.set_partition(id, Err(code));
        }
    }
}
