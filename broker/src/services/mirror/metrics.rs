//! Metrics of mirroring. They appear once the cluster has a link.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use milena_cluster::mirror::ledger::MirrorPhase;
use milena_reports::health::mirror_lag_ms;
use milena_reports::mirror::{CoordinatorReport, NodeLink, NodeMirrors, NodeTopic};
use milena_runtime::telemetry::scrape::MetricType;
use milena_runtime::telemetry::scrape::page::{FeatureMetrics, MetricsPage};

use super::state::Mirrors;

/// A metric's name, its help, and its value for one link.
type LinkCounter = (&'static str, &'static str, fn(&NodeLink) -> u64);

const COUNTERS: [LinkCounter; 2] = [
    ("milena_mirror_copied_bytes", "Bytes copied from the source", |it| it.copied_bytes),
    ("milena_mirror_copied_records", "Records copied from the source", |it| it.copied_records),
];

const STATES: [&str; 4] = ["mirroring", "paused", "promoting", "promoted"];

/// Leaders report their partitions and the coordinator its link, so sums count nothing twice.
struct MirrorMetrics(NodeMirrors);

impl Mirrors {
    /// Returns the metrics of all links as of now.
    pub(crate) fn metrics(&self) -> Arc<dyn FeatureMetrics> {
        Arc::new(MirrorMetrics(self.report("")))
    }
}

impl FeatureMetrics for MirrorMetrics {
    fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        if self.0.links.is_empty() {
            return Ok(());
        }
        for (name, help, value) in COUNTERS {
            let mut family = page.family(name, help, MetricType::Counter)?;
            for (name, link) in &self.0.links {
                family.add(&[("link", name)], value(link))?;
            }
        }
        self.write_partitions(page)?;
        self.write_links(page)
    }
}

impl MirrorMetrics {
    /// The topics that are not promoted, with their labels.
    fn mirrors(&self) -> impl Iterator<Item = ([(&'static str, &str); 2], &NodeTopic)> {
        self.0.links.iter().flat_map(|(link_name, link)| {
            let mirrors = link.topics.iter().filter(|(_, topic)| topic.entry.is_mirror());
            mirrors.map(move |(name, topic)| ([("link", &**link_name), ("topic", &**name)], topic))
        })
    }

    fn coordinated(&self) -> impl Iterator<Item = (&str, &NodeLink, &CoordinatorReport)> {
        let links = self.0.links.iter();
        links.filter_map(|(name, link)| Some((name.as_str(), link, link.coordinator.as_ref()?)))
    }

    fn write_partitions(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let records = self.mirrors().filter_map(|(labels, topic)| {
            let lags = topic.partitions.iter().filter_map(|partition| partition.lag());
            Some((labels, lags.reduce(i64::saturating_add)?))
        });
        let help = "Offsets that the source is known to have and the led partitions lack";
        page.rows("milena_mirror_lag_records", help, records)?;
        let times = self.mirrors().filter_map(|(labels, topic)| {
            Some((labels, seconds(mirror_lag_ms(topic, self.0.now)?)))
        });
        let help = "Time since the led partitions last had all of the source's records";
        page.rows("milena_mirror_lag_seconds", help, times)?;
        let mut stopped = BTreeMap::<_, usize>::new();
        for ([link, _], topic) in self.mirrors() {
            for reason in topic.partitions.iter().filter_map(|it| it.stop.as_ref()) {
                *stopped.entry([link, ("reason", reason.name())]).or_default() += 1;
            }
        }
        let help = "Led partitions that have stopped copying";
        page.rows("milena_mirror_stopped_partitions", help, stopped.into_iter())
    }

    fn write_links(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let reachable = self.0.links.iter().filter(|(_, link)| link.needs_source());
        let reachable = reachable.map(|(name, link)| {
            let coordinator = link.coordinator.as_ref();
            let fails =
                link.fetch_error.is_some() || coordinator.is_some_and(|it| it.error.is_some());
            ([("link", name)], i32::from(!fails))
        });
        let help = "Whether this broker can read the source of a link that needs it";
        page.rows("milena_mirror_source_up", help, reachable)?;
        let ages = self.coordinated().filter(|(_, link, _)| link.needs_source());
        let ages = ages.filter_map(|(name, _, report)| {
            let age_ms = self.0.now.saturating_sub(report.offsets_current_at?);
            Some(([("link", name)], seconds(age_ms)))
        });
        let help = "Age of the copied group offsets";
        page.rows("milena_mirror_group_offsets_age_seconds", help, ages)?;
        let topics = self.coordinated().flat_map(|(name, link, report)| {
            let counts = STATES.map(|state| {
                let topics = link.topics.values();
                (state, topics.filter(|it| state_name(&it.entry.phase) == state).count())
            });
            let counts = counts.into_iter().chain([("skipped", report.skipped_topics.len())]);
            counts.map(move |(state, count)| ([("link", name), ("state", state)], count))
        });
        page.rows("milena_mirror_topics", "Topics that a link selects, by state", topics)
    }
}

fn state_name(phase: &MirrorPhase) -> &'static str {
    let [mirroring, paused, promoting, promoted] = STATES;
    match phase {
        MirrorPhase::Mirroring => mirroring,
        MirrorPhase::Paused => paused,
        MirrorPhase::Promoting(_) => promoting,
        MirrorPhase::Promoted(_) => promoted,
    }
}

fn seconds(ms: i64) -> f64 {
    ms.max(0) as f64 / 1000.0
}
