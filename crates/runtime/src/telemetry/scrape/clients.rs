//! What clients report about themselves.

use std::fmt;

use prometheus_client::metrics::MetricType;

use super::{MetricsCollector, MetricsPage};

impl MetricsCollector {
    pub(super) fn clients(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let series = self.metrics.observed.clients.series(self.state.client_series);
        let name = "kafka_server_client_metrics_instance_count";
        page.gauge(name, "Client requests for a metrics subscription", series.clients)?;
        for (name, help, count) in [
            ("pushes", "Metrics pushes received from clients", series.taken),
            ("pushes_refused", "Metrics pushes that were rejected", series.refused),
            (
                "pushes_lost",
                "Metrics pushes that did not reach a collector or a topic",
                series.lost,
            ),
        ] {
            page.counter(&format!("milena_client_metrics_{name}"), help, count)?;
        }
        let help = "Client metrics omitted because of the series limit";
        page.gauge("milena_client_metrics_left_out", help, series.left_out)?;
        for (name, metric) in &series.families {
            let kind = if metric.is_total { MetricType::Counter } else { MetricType::Gauge };
            let help = format!("{}, as reported by clients", metric.metric.escape_default());
            let mut family = page.family(name, &help, kind)?;
            for (labels, value) in &metric.rows {
                let labels: Vec<_> = labels.iter().map(|(n, v)| (n.as_str(), v.as_str())).collect();
                family.add(&labels, *value)?;
            }
        }
        Ok(())
    }
}
