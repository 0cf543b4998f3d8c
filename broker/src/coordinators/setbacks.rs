//! Reports the groups that had passed records which a log has lost: in the node's log, in a metric
//! and to the health check.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use milena_base::collections::OrdMap;
use milena_protocol::ids::Offset;
use milena_protocol::partition::TopicPartition;
use milena_reports::health::ProblemKind;
use milena_runtime::telemetry::problems::{Failure, ProblemBoard, ProblemSource};
use milena_runtime::telemetry::scrape::MetricType;
use milena_runtime::telemetry::scrape::page::{FeatureMetrics, MetricsPage};
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long health warns of a partition after its last setback.
const REPORTED_FOR: Duration = Duration::from_secs(24 * 3600);

pub struct Setbacks {
    problems: Arc<ProblemSource>,
    /// The number since the node's start, by group and topic.
    counts: Mutex<OrdMap<(String, String), u64>>,
    /// The first lost offset of each partition's latest one.
    recent: Mutex<OrdMap<TopicPartition, (Offset, Instant)>>,
}

impl Setbacks {
    pub fn new(board: &ProblemBoard) -> Self {
        let problems = board.source(ProblemKind::GroupSetback, "position check");
        Self { problems, counts: Mutex::default(), recent: Mutex::default() }
    }

    /// Reports that a group had passed these offsets, whose records are lost.
    pub fn note(&self, group: &str, partition: TopicPartition, lost: Range<Offset>) {
        let (from, to) = (lost.end, lost.start);
        warn!(group, %partition, %from, %to, "the log has lost records; the group goes back");
        *self.counts.lock().entry((group.to_owned(), partition.topic.to_string())).or_default() +=
            1;
        self.recent.lock().insert(partition, (to, Instant::now()));
        self.report();
    }

    /// Passes the recent setbacks to the health check, and forgets the others.
    pub fn report(&self) {
        let mut recent = self.recent.lock();
        recent.retain(|_, (_, at)| at.elapsed() < REPORTED_FOR);
        let failures = recent.iter().map(|(at, (offset, _))| {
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
