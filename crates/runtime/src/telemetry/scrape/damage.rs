//! Metrics of the scrubber and of repairs.

use std::fmt;
use std::sync::atomic::Ordering;

use super::{MetricsCollector, MetricsPage};

impl MetricsCollector {
    pub(super) fn damage(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let board = &self.metrics.observed.damage;
        let reports = board.reports();
        let help = "Ranges of this node's logs that cannot be read";
        page.gauge("milena_log_damaged_ranges", help, reports.len())?;
        let help = "Damaged ranges that no available replica can repair";
        let unrepairable = reports.iter().filter(|report| report.has_no_copy).count();
        page.gauge("milena_log_unrepairable_ranges", help, unrepairable)?;
        for (name, help, count) in [
            ("repairs", "Repairs of damaged ranges", &board.repairs),
            ("skipped_offsets", "Damaged offsets that were skipped", &board.skipped_offsets),
            ("scrubbed_bytes", "Bytes that the scrubber has checked", &board.scrubbed_bytes),
            ("scrub_passes", "Complete passes of the scrubber", &board.scrub_passes),
        ] {
            page.counter(&format!("milena_log_{name}"), help, count.load(Ordering::Relaxed))?;
        }
        Ok(())
    }
}
