//! Reports and metrics on the records that wait for their key or their delivery time.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use milena_coordinators::share::partition::{BlockerState, DropReason, KeyBlocker};
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::codec::Text;
use milena_reports::queue::{BlockingRecord, DiscardedRecords, QueueReport, QueueStatus};
use milena_runtime::telemetry::scrape::MetricType;
use milena_runtime::telemetry::scrape::page::{FeatureMetrics, MetricsPage};
use tokio::time::timeout;

use super::drops::DropCount;
use super::partition::LiveSharePartition;
use super::state::ShareGroups;

/// The number of blocking records that are reported per share partition.
const MAX_BLOCKERS: usize = 5;
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

type Selection<'a> = &'a (dyn Fn(&SharePartitionKey) -> bool + Sync);
/// The dropped records by group, topic, partition and reason.
type DropTotals = BTreeMap<(Text, Text, i32, DropReason), i64>;

impl ShareGroups {
    /// Reports on a group in the partitions of a topic that this broker leads.
    pub async fn queue_reports(&self, topic: &str, group: &str) -> Vec<QueueReport> {
        let id = self.partitions.context().metadata.image().topic(topic).map(|it| it.id());
        let selects =
            |key: &SharePartitionKey| Some(key.topic_id) == id && key.group.as_str() == group;
        self.refresh_reports(&selects).await;
        self.reports(&selects, MAX_BLOCKERS)
    }

    /// Lets share partitions from which no member fetches notice trims and resets.
    pub async fn refresh_reports(&self, selects: Selection<'_>) {
        let context = self.partitions.context();
        context.drops.upkeep();
        context.excerpts.expire(context.now());
        let indexed = self.indexed(selects);
        let mut refreshes = Vec::new();
        for live in &indexed {
            refreshes.push(live.refresh());
        }
        let _ = timeout(REFRESH_TIMEOUT, join_all(refreshes)).await;
    }

    fn indexed(&self, selects: Selection<'_>) -> Vec<Arc<LiveSharePartition>> {
        let mut all = self.partitions.all_live();
        all.retain(|live| {
            selects(live.key()) && live.is_current() && live.inspect(|it| it.settings().scans())
        });
        all
    }

    /// Returns the reports that the health check warns about.
    pub fn queue_problems(&self) -> Vec<QueueReport> {
        let mut reports = self.reports(&|_| true, MAX_BLOCKERS);
        reports.retain(|report| report.status.problems().iter().any(Option::is_some));
        reports
    }

    pub fn metrics(&self) -> Arc<dyn FeatureMetrics> {
        Arc::new(QueueMetrics {
            reports: self.reports(&|_| true, 0),
            drops: self.drop_totals(),
            failing_copies: self.copier.failures().len(),
            index_bytes: self.partitions.context().index_bytes.load(Ordering::Relaxed),
        })
    }

    /// The series of `milena_share_dropped_records_total`.
    pub fn drop_totals(&self) -> DropTotals {
        let (context, mut totals) = (self.partitions.context(), DropTotals::new());
        let image = context.metadata.image_owned();
        for DropCount { key, reason, records } in context.drops.all(context.node, &image) {
            let Some(topic) = image.topic_by_id(key.topic_id) else { continue };
            totals.insert((key.group, topic.name().clone(), key.partition.0, reason), records);
        }
        totals
    }

    fn reports(&self, selects: Selection<'_>, max_blockers: usize) -> Vec<QueueReport> {
        let context = self.partitions.context();
        let mut found: BTreeMap<SharePartitionKey, QueueStatus> = BTreeMap::new();
        for live in self.indexed(selects) {
            found.insert(live.key().clone(), status(&live, max_blockers));
        }
        let image = context.metadata.image_owned();
        for DropCount { key, reason, records } in context.drops.all(context.node, &image) {
            if reason.is_deliberate() || !selects(&key) {
                continue;
            }
            let status = found.entry(key).or_default();
            if matches!(reason, DropReason::Deleted | DropReason::Compacted) {
                status.removed += records;
            } else {
                status.discarded.push(DiscardedRecords { reason: reason.label().into(), records });
            }
        }
        let reports = found.into_iter().filter_map(|(key, status)| {
            let topic = image.topic_by_id(key.topic_id)?.name().to_string();
            Some(QueueReport {
                group: key.group.to_string(),
                topic,
                partition: key.partition.0,
                status,
            })
        });
        reports.collect()
    }
}

fn status(live: &LiveSharePartition, max_blockers: usize) -> QueueStatus {
    let now = live.context().wall_clock.now();
    let (held, (scheduled, next_due_at), blockers) =
        live.inspect(|it| (it.held(), it.not_due(now), it.blockers(max_blockers)));
    QueueStatus {
        blocked: held.blocked,
        scheduled,
        next_due_ms: next_due_at.map(|at| at.0),
        is_look_ahead_full: held.is_look_ahead_full || held.is_schedule_full,
        scan_error: live.scan_error(),
        blockers: blockers.into_iter().map(describe_blocker).collect(),
        removed: 0,
        discarded: Vec::new(),
    }
}

fn describe_blocker(blocker: KeyBlocker) -> BlockingRecord {
    let (state, until, next_step) = match blocker.state {
        BlockerState::Available => ("available", None, "start or add workers"),
        BlockerState::Acquired(_, at) => {
            ("acquired", Some(at), "if its worker hangs, restart it, or run `milena queue skip`")
        }
        BlockerState::Backoff(at) => (
            "backoff",
            Some(at),
            "fix the worker and run `milena queue retry`, or run `milena queue skip`",
        ),
        BlockerState::Scheduled(at) => (
            "scheduled",
            Some(at),
            "to end the wait, run `milena queue retry` or `milena queue skip`",
        ),
        BlockerState::Storing => ("finishing", None, "if this lasts, run `milena cluster health`"),
    };
    BlockingRecord {
        offset: blocker.offset.0,
        key: None,
        attempts: blocker.delivery_count,
        state: state.to_owned(),
        until_ms: until.map(|at| at.0),
        behind: blocker.blocked,
        next_step: next_step.to_owned(),
    }
}

struct QueueMetrics {
    reports: Vec<QueueReport>,
    drops: DropTotals,
    failing_copies: usize,
    index_bytes: usize,
}

impl FeatureMetrics for QueueMetrics {
    fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let mut gauge = |name: &str, help: &str, value: fn(&QueueStatus) -> i64| {
            let mut sums: BTreeMap<[(&str, &str); 2], i64> = BTreeMap::new();
            for QueueReport { group, topic, status, .. } in &self.reports {
                let labels = [("consumergroup", group.as_str()), ("topic", topic.as_str())];
                *sums.entry(labels).or_default() += value(status);
            }
            page.rows(name, help, sums.into_iter())
        };
        let help = "Records that wait for an earlier one with the same key";
        gauge("milena_share_blocked_records", help, |it| it.blocked)?;
        let help = "Waiting records that were deleted or compacted, until a day after the last";
        gauge("milena_share_removed_records", help, |it| it.removed)?;
        let help = "Partitions whose look-ahead is full or has reached an unreadable batch";
        gauge("milena_share_stopped_look_aheads", help, |it| {
            it.look_ahead_problem().is_some().into()
        })?;
        let help = "Records that ended without being accepted, and without a dead letter";
        let mut family = page.family("milena_share_dropped_records", help, MetricType::Counter)?;
        for ((group, topic, partition, reason), records) in &self.drops {
            let partition = partition.to_string();
            let labels = [
                ("consumergroup", group.as_str()),
                ("topic", topic.as_str()),
                ("partition", partition.as_str()),
                ("reason", reason.label()),
            ];
            family.add(&labels, *records)?;
        }
        let help = "Partitions whose due records cannot be copied to the target topic";
        page.gauge("milena_share_failing_copies", help, self.failing_copies)?;
        let help = "Memory used for key order and delivery times";
        page.gauge("milena_share_index_bytes", help, self.index_bytes)
    }
}
