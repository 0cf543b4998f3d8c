//! Reports the groups that had passed records which a log has lost: in the node's log, in a metric
//! and to the health check.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use milena_coordinators::group::Setback;
use milena_coordinators::losses::is_recent;
use milena_protocol::codec::Text;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::partition::TopicPartition;
use milena_reports::health::ProblemKind;
use milena_runtime::system::trusted_clock::TrustedClock;
use milena_runtime::telemetry::problems::{Failure, ProblemBoard, ProblemSource};
use milena_runtime::telemetry::scrape::MetricType;
use milena_runtime::telemetry::scrape::page::{FeatureMetrics, MetricsPage};
use parking_lot::Mutex;

pub struct Setbacks {
    problems: Arc<ProblemSource>,
    clock: Arc<TrustedClock>,
    /// The number that this node has found or restored, by group and topic.
    counts: Mutex<BTreeMap<(String, String), u64>>,
    /// Their times, by partition, first lost offset and group.
    recent: Mutex<BTreeMap<(TopicPartition, Offset, Text), Timestamp>>,
}

impl Setbacks {
    pub fn new(board: &ProblemBoard, clock: Arc<TrustedClock>) -> Self {
        let problems = board.source(ProblemKind::GroupSetback, "position check");
        Self { problems, clock, counts: Mutex::default(), recent: Mutex::default() }
    }

    /// Reports that a group had passed these offsets, whose records are lost.
    pub fn note(&self, group: &Text, partition: TopicPartition, lost: Range<Offset>) {
        let (from, to) = (lost.end, lost.start);
        warn!(%group, %partition, %from, %to, "the log has lost records; the group goes back");
        let at = self.clock.corrected_time();
        self.restore(Setback { group: group.clone(), partition, to, at });
    }

    /// Reports a stored setback, unless it is known or old.
    pub fn restore(&self, Setback { group, partition, to, at }: Setback) {
        if !is_recent(at, self.clock.corrected_time()) {
            return;
        }
        let series = (group.to_string(), partition.topic.to_string());
        if self.recent.lock().insert((partition, to, group), at).is_none() {
            *self.counts.lock().entry(series).or_default() += 1;
            self.report();
        }
    }

    /// Passes the recent setbacks to the health check, and forgets the others.
    pub fn report(&self) {
        let (now, mut recent) = (self.clock.corrected_time(), self.recent.lock());
        recent.retain(|_, at| is_recent(*at, now));
        let losses: BTreeSet<_> = recent.keys().map(|(at, offset, _)| (at, offset)).collect();
        let failures = losses.into_iter().map(|(at, offset)| {
            let cause = format!("a group had passed lost records from offset {offset} on");
            Failure::of_partition(&at.topic, at.partition, &cause).permanent()
        });
        self.problems.report(failures.collect());
    }
}

impl FeatureMetrics for Setbacks {
    fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let counts = self.counts.lock().clone();
        if counts.is_empty() {
            return Ok(());
        }
        let help = "Times that a group had passed records which a partition has lost";
        let mut family = page.family("milena_consumergroup_setbacks", help, MetricType::Counter)?;
        for ((group, topic), count) in &counts {
            family.add(&[("consumergroup", group), ("topic", topic)], *count)?;
        }
        Ok(())
    }
}
