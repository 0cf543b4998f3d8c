//! Metrics of the export of logs over OTLP.

use std::fmt;

use prometheus_client::metrics::MetricType;

use super::page::{FeatureMetrics, MetricsPage};
use crate::telemetry::otlp::logs::export::LogExports;

impl FeatureMetrics for LogExports {
    fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let logs: Vec<_> = self.iter().map(|export| (export.name, export.counts())).collect();
        if logs.is_empty() {
            return Ok(());
        }
        let name = "milena_otlp_log_records_exported";
        let help = "Log records that the OTLP collector has accepted";
        let mut family = page.family(name, help, MetricType::Counter)?;
        for (log, counts) in &logs {
            family.add(&[("log", *log)], counts.exported)?;
        }
        let name = "milena_otlp_log_records_dropped";
        let help = "Log records that did not reach the OTLP collector, or that it has rejected";
        let mut family = page.family(name, help, MetricType::Counter)?;
        for (log, counts) in &logs {
            family.add(&[("log", *log), ("reason", "queue_full")], counts.overflowed)?;
            family.add(&[("log", *log), ("reason", "export_failed")], counts.failed)?;
        }
        Ok(())
    }
}
