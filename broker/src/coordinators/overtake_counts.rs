//! The records that were deleted before the groups of this broker had consumed them, as a metric.

use std::collections::BTreeMap;
use std::fmt;

use milena_coordinators::group::Overtake;
use milena_runtime::telemetry::scrape::MetricType;
use milena_runtime::telemetry::scrape::page::{FeatureMetrics, MetricsPage};
use parking_lot::Mutex;

/// The counts of the last check, by group and topic.
#[derive(Default)]
pub struct OvertakeCounts(Mutex<BTreeMap<(String, String), i64>>);

impl OvertakeCounts {
    /// Replaces all counts.
    pub fn publish(&self, overtakes: &[Overtake]) {
        let mut counts: BTreeMap<_, i64> = BTreeMap::new();
        for it in overtakes {
            let count = counts.entry((it.group.to_string(), it.partition.topic.to_string()));
            let count = count.or_default();
            *count = count.saturating_add(it.records);
        }
        *self.0.lock() = counts;
    }
}

impl FeatureMetrics for OvertakeCounts {
    fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let counts = self.0.lock().clone();
        if counts.is_empty() {
            return Ok(());
        }
        let name = "milena_consumergroup_overtaken_records";
        let help = "Records that were deleted before a group had consumed them";
        let mut family = page.family(name, help, MetricType::Gauge)?;
        for ((group, topic), count) in &counts {
            family.add(&[("consumergroup", group), ("topic", topic)], *count)?;
        }
        Ok(())
    }
}
