//! Counts and logs the records that share groups have dropped. The counts outlive their share
//! partitions, which may be unloaded before an operator looks.

use std::time::Duration;

use milena_base::collections::{OrdMap, OrdSet};
use milena_coordinators::share::partition::{DropReason, DroppedRecords};
use milena_coordinators::share::state::SharePartitionKey;
use milena_replication::replicas::planted::QueueBug;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a share partition is reported after its last drop.
const REPORTED_FOR: Duration = Duration::from_secs(24 * 3600);
/// The least time between two log lines for one share partition and reason.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub struct DropCounts(Mutex<OrdMap<(SharePartitionKey, DropReason), DropHistory>>);

pub(super) struct DropCount {
    pub(super) key: SharePartitionKey,
    pub(super) reason: DropReason,
    pub(super) total: i64,
    /// Those since the last day without a drop.
    pub(super) recent: i64,
}

#[derive(Default)]
struct DropHistory {
    total: i64,
    recent: i64,
    dropped_at: Option<Instant>,
    logged_at: Option<Instant>,
    unlogged: Option<DroppedRecords>,
}

impl DropCounts {
    pub(super) fn note(&self, key: &SharePartitionKey, mut dropped: DroppedRecords) {
        if dropped.records <= 0 {
            return;
        }
        match dropped.reason {
            DropReason::DeliveryLimit if QueueBug::DropUncounted.is_planted() => return,
            DropReason::Rejected if QueueBug::ReasonWrong.is_planted() => {
                dropped.reason = DropReason::Deleted;
            }
            _ => {}
        }
        let mut all = self.0.lock();
        let history = all.entry((key.clone(), dropped.reason)).or_default();
        history.total = history.total.saturating_add(dropped.records);
        history.recent = history.recent().saturating_add(dropped.records);
        history.dropped_at = Some(Instant::now());
        if let Some(DroppedRecords { span, records, .. }) = history.unlogged.take() {
            dropped.span = span.start.min(dropped.span.start)..span.end.max(dropped.span.end);
            dropped.records = dropped.records.saturating_add(records);
        }
        history.unlogged = Some(dropped);
        history.log_if_due(key);
    }

    /// Logs what the rate limit has held back, and forgets the queues without a recent drop. Their
    /// partitions go together, because a counter that falls looks as if it had restarted.
    pub(super) fn upkeep(&self) {
        let (mut all, mut active) = (self.0.lock(), OrdSet::new());
        for ((key, _), history) in all.iter_mut() {
            history.log_if_due(key);
            active.extend((history.recent() > 0).then(|| (key.group.clone(), key.topic_id)));
        }
        all.retain(|(key, _), _| active.contains(&(key.group.clone(), key.topic_id)));
    }

    pub(super) fn all(&self) -> Vec<DropCount> {
        let all = self.0.lock();
        let counts = all.iter().map(|((key, reason), history)| DropCount {
            key: key.clone(),
            reason: *reason,
            total: history.total,
            recent: history.recent(),
        });
        counts.collect()
    }
}

impl DropHistory {
    fn recent(&self) -> i64 {
        if self.dropped_at.is_some_and(|at| at.elapsed() < REPORTED_FOR) { self.recent } else { 0 }
    }

    fn log_if_due(&mut self, key: &SharePartitionKey) {
        let is_due = self.logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL);
        let Some(dropped) = self.unlogged.take_if(|_| is_due) else { return };
        self.logged_at = Some(Instant::now());
        let (reason, records) = (dropped.reason.label(), dropped.records);
        let offsets = format!("{}-{}", dropped.span.start, dropped.span.end.plus(-1));
        if dropped.reason.is_deliberate() {
            info!(share_partition = %key, reason, records, offsets, "records were dropped");
        } else {
            warn!(share_partition = %key, reason, records, offsets, "records were dropped");
        }
    }
}
