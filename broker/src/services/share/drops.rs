//! Counts and logs the records that share groups have dropped. The counts outlive their share
//! partitions, which may be unloaded before an operator looks. Each write of a state stores them,
//! and the next leader continues from there.

use std::time::Duration;

use milena_base::collections::OrdMap;
use milena_cluster::metadata::image::{EVIDENCE_LEVEL, MetadataImage};
use milena_coordinators::losses::is_recent;
use milena_coordinators::share::partition::{DropReason, DroppedRecords};
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::coordinator_record::share_state::ShareLoss;
use milena_protocol::ids::{NodeId, Timestamp};
use milena_replication::replicas::planted::QueueBug;
use milena_runtime::system::clock::WallClock;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The least time between two log lines for one share partition and reason.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub struct DropCounts(Mutex<OrdMap<(SharePartitionKey, DropReason), DropHistory>>);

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
        let before = history.recent().map_or(0, |(records, _)| records);
        history.count = Some((before.saturating_add(dropped.records), WallClock.now()));
        if let Some(DroppedRecords { span, records, .. }) = history.unlogged.take() {
            dropped.span = span.start.min(dropped.span.start)..span.end.max(dropped.span.end);
            dropped.records = dropped.records.saturating_add(records);
        }
        history.unlogged = Some(dropped);
        history.log_if_due(key);
    }

    /// Continues the stored counts of a share partition.
    pub(super) fn restore(&self, key: &SharePartitionKey, losses: &[ShareLoss]) {
        let (mut all, now) = (self.0.lock(), WallClock.now());
        for loss in losses.iter().filter(|loss| is_recent(loss.at, now)) {
            let Some(reason) = DropReason::from_number(loss.kind) else { continue };
            let history = all.entry((key.clone(), reason)).or_default();
            let (records, at) = history.recent().unwrap_or((loss.value, loss.at));
            history.count = Some((records.max(loss.value), at.max(loss.at)));
        }
    }

    /// Returns the counts to store with a change of a share partition.
    pub(super) fn losses(&self, key: &SharePartitionKey) -> Vec<ShareLoss> {
        let all = self.0.lock();
        let own = all.range((key.clone(), DropReason::DeliveryLimit)..);
        let losses = own.take_while(|(it, _)| it.0 == *key).filter_map(|((_, reason), history)| {
            history.recent().map(|(value, at)| ShareLoss { kind: *reason as i8, value, at })
        });
        losses.collect()
    }

    /// Logs what the rate limit has held back, and forgets the counts without a recent drop.
    pub(super) fn upkeep(&self) {
        self.0.lock().retain(|(key, _), history| {
            history.log_if_due(key);
            history.recent().is_some()
        });
    }

    /// Returns the counts, except the stored ones that another leader reports.
    pub(super) fn all(&self, node: NodeId, image: &MetadataImage) -> Vec<DropCount> {
        let is_own = |key: &SharePartitionKey| {
            let leader = image.partition(key.topic_id, key.partition).map(|it| it.leader);
            image.milena_version() < EVIDENCE_LEVEL
                || leader.is_some_and(|leader| leader == node || leader == NodeId::NONE)
        };
        let all = self.0.lock();
        let counts = all.iter().filter_map(|((key, reason), history)| {
            let (records, _) = history.count.filter(|_| is_own(key))?;
            Some(DropCount { key: key.clone(), reason: *reason, records })
        });
        counts.collect()
    }
}

impl DropHistory {
    fn recent(&self) -> Option<(i64, Timestamp)> {
        self.count.filter(|(_, at)| is_recent(*at, WallClock.now()))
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
