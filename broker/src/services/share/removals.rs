//! Remembers the waiting records that retention or a trim has deleted, because their share
//! partition may be dropped before an operator looks.

use std::time::Duration;

use milena_base::collections::OrdMap;
use milena_coordinators::share::state::{SharePartitionKey, ShareState};
use milena_protocol::ids::Offset;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a share partition is reported after its last removal.
const REPORTED_FOR: Duration = Duration::from_secs(24 * 3600);

#[derive(Default)]
pub struct Removals(Mutex<OrdMap<SharePartitionKey, Removed>>);

struct Removed {
    records: i64,
    log_start: Offset,
    at: Instant,
}

impl Removals {
    /// Adds records that were deleted below `log_start`.
    pub(super) fn note(&self, key: &SharePartitionKey, records: i64, log_start: Offset) {
        if records <= 0 {
            return;
        }
        warn!(share_partition = %key, records, %log_start, "waiting records were deleted");
        let mut all = self.0.lock();
        all.retain(|_, removed| removed.at.elapsed() < REPORTED_FOR);
        let records = records + all.get(key).map_or(0, |earlier| earlier.records);
        all.insert(key.clone(), Removed { records, log_start, at: Instant::now() });
    }

    /// Adds the unfinished offsets of a stored state that were deleted while it was not loaded.
    pub(super) fn note_loaded(
        &self,
        key: &SharePartitionKey,
        state: &ShareState,
        log_start: Offset,
    ) {
        let counted = self.0.lock().get(key).map_or(Offset::ZERO, |removed| removed.log_start);
        let from = state.start.unwrap_or(log_start).max(counted);
        let finished = state.batches.iter().filter(|batch| batch.state.is_over());
        let deleted =
            finished.map(|it| (it.span().end.min(log_start).0 - it.first.max(from).0).max(0));
        self.note(key, log_start.0 - from.0 - deleted.sum::<i64>(), log_start);
    }

    pub(super) fn recent(&self) -> Vec<(SharePartitionKey, i64)> {
        let all = self.0.lock();
        let recent = all.iter().filter(|(_, removed)| removed.at.elapsed() < REPORTED_FOR);
        recent.map(|(key, removed)| (key.clone(), removed.records)).collect()
    }
}
