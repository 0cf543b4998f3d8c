//! Counts and logs the records that share groups have dropped. The counts outlive their share
//! partitions, which may be unloaded before an operator looks. Each write of a state stores them,
//! and the next leader continues from there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::metadata::image::MetadataImage;
use milena_coordinators::losses::is_recent;
use milena_coordinators::share::partition::{DropReason, DroppedRecords};
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::coordinator_record::share_state::ShareLoss;
use milena_protocol::ids::{NodeId, Timestamp};
use milena_replication::replicas::planted::QueueBug;
use milena_runtime::system::trusted_clock::TrustedClock;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The least time between two log lines for one share partition and reason.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

pub struct DropCounts {
    histories: Mutex<BTreeMap<(SharePartitionKey, DropReason), DropHistory>>,
    clock: Arc<TrustedClock>,
}

pub(super) struct DropCount {
    pub(super) key: SharePartitionKey,
    pub(super) reason: DropReason,
    /// Those since the last day without a drop.
    pub(super) records: i64,
}

#[derive(Default)]
struct DropHistory {
    /// The records, and when the last was dropped.
    count: Option<(i64, Timestamp)>,
    logged_at: Option<Instant>,
    unlogged: Option<DroppedRecords>,
}

impl DropCounts {
    pub(super) fn new(clock: Arc<TrustedClock>) -> Self {
        Self { histories: Mutex::default(), clock }
    }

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
        let (now, mut all) = (self.clock.corrected_time(), self.histories.lock());
        let history = all.entry((key.clone(), dropped.reason)).or_default();
        let before = history.recent(now).map_or(0, |(records, _)| records);
        history.count = Some((before.saturating_add(dropped.records), now));
        if let Some(DroppedRecords { span, records, .. }) = history.unlogged.take() {
            dropped.span = span.start.min(dropped.span.start)..span.end.max(dropped.span.end);
            dropped.records = dropped.records.saturating_add(records);
        }
        history.unlogged = Some(dropped);
        history.log_if_due(key);
    }

    /// Continues the stored counts of a share partition.
    pub(super) fn restore(&self, key: &SharePartitionKey, losses: &[ShareLoss]) {
        let (now, mut all) = (self.clock.corrected_time(), self.histories.lock());
        for loss in losses.iter().filter(|loss| is_recent(loss.at, now)) {
            let Some(reason) = DropReason::from_number(loss.kind) else { continue };
            let history = all.entry((key.clone(), reason)).or_default();
            let (records, at) = history.recent(now).unwrap_or((loss.value, loss.at));
            history.count = Some((records.max(loss.value), at.max(loss.at)));
        }
    }

    /// Returns the counts to store with a change of a share partition.
    pub(super) fn losses(&self, key: &SharePartitionKey) -> Vec<ShareLoss> {
        let all = self.histories.lock();
        let own = all.range((key.clone(), DropReason::DeliveryLimit)..);
        let losses = own.take_while(|(it, _)| it.0 == *key).filter_map(|((_, reason), history)| {
            history.count.map(|(value, at)| ShareLoss { kind: *reason as i8, value, at })
        });
        losses.collect()
    }

    /// Logs what the rate limit has held back, and forgets the counts without a recent drop.
    pub(super) fn upkeep(&self) {
        let now = self.clock.corrected_time();
        self.histories.lock().retain(|(key, _), history| {
            history.log_if_due(key);
            history.recent(now).is_some()
        });
    }

    /// Returns the counts, except the stored ones that another leader reports.
    pub(super) fn all(&self, node: NodeId, image: &MetadataImage) -> Vec<DropCount> {
        let is_own = |key: &SharePartitionKey| {
            let leader = image.partition(key.topic_id, key.partition).map(|it| it.leader);
            image.admits_kafka()
                || leader.is_some_and(|leader| leader == node || leader == NodeId::NONE)
        };
        let all = self.histories.lock();
        let counts = all.iter().filter_map(|((key, reason), history)| {
            let (records, _) = history.count.filter(|_| is_own(key))?;
            Some(DropCount { key: key.clone(), reason: *reason, records })
        });
        counts.collect()
    }
}

impl DropHistory {
    fn recent(&self, now: Timestamp) -> Option<(i64, Timestamp)> {
        self.count.filter(|(_, at)| is_recent(*at, now))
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

#[cfg(test)]
mod tests {
    use milena_cluster::time::ClockReading;
    use milena_protocol::ids::{Offset, PartitionIndex, Uuid};
    use milena_runtime::system::clock::WallClock;

    use super::*;

    #[tokio::test]
    async fn a_count_continues_while_the_clock_is_wrong_by_days() {
        for error_ms in [-200_000_000, 200_000_000] {
            let clock = Arc::new(TrustedClock::default());
            let wall = Timestamp(WallClock.now().0 - error_ms);
            clock.compare(&[Some(ClockReading { instant: clock.instant(), wall }); 2]);
            let (drops, reason) = (DropCounts::new(clock), DropReason::Rejected);
            let (group, partition) = ("workers".into(), PartitionIndex(0));
            let key = SharePartitionKey { group, topic_id: Uuid::ZERO, partition };
            drops.restore(&key, &[ShareLoss { kind: reason as i8, value: 5, at: wall }]);
            drops.upkeep();
            drops.note(&key, DroppedRecords { reason, span: Offset(7)..Offset(8), records: 1 });
            let stored = drops.losses(&key);
            assert_eq!((stored[0].value, is_recent(stored[0].at, wall)), (6, true));
        }
    }
}
