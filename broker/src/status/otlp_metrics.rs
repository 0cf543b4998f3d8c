//! Sends the metrics of `/metrics` to an OpenTelemetry collector at a regular interval.

use std::sync::Arc;

use milena_runtime::jobs::{Failure, Job, JobError, JobSpec, Step, Wake};
use milena_runtime::system::blocking;
use milena_runtime::telemetry::otlp::exporter::OtlpExporter;
use milena_runtime::telemetry::scrape::state::NodeState;
use serde_json::json;
use tokio::time::{Interval, MissedTickBehavior};

use super::node_state;
use crate::broker::Broker;

/// Starts to export the metrics, if a collector is configured.
pub fn spawn_metrics_export(broker: &Arc<Broker>) {
    let Some(exporter) = broker.config.otlp.metrics.clone() else { return };
    let mut ticks = tokio::time::interval(broker.config.otlp.metric_interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let job = MetricsExport { broker: broker.clone(), exporter, ticks };
    let spec = JobSpec::auxiliary("metrics export").delayed().without_retries();
    broker.diagnostics.jobs.spawn(spec, Box::new(job));
}

/// The result of a step that has sent data to a collector. The exporter logs the details.
pub fn check_export(is_accepted: bool) -> Result<(), JobError> {
    let cause = "the collector has not accepted the last export; the node's log has the reason";
    if is_accepted { Ok(()) } else { Err(Failure::new(&cause).into()) }
}

struct MetricsExport {
    broker: Arc<Broker>,
    exporter: Arc<OtlpExporter>,
    ticks: Interval,
}

impl Job for MetricsExport {
    fn step(&mut self) -> Step<'_> {
        Box::pin(self.export())
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            self.ticks.tick().await;
        })
    }
}

impl MetricsExport {
    async fn export(&self) -> Result<(), JobError> {
        let (broker, settings) = (&self.broker, &self.broker.config.otlp);
        // Client metrics are forwarded separately, as the clients send them.
        let state = NodeState { client_series: 0, ..node_state::of_node(broker, None).await };
        let (metrics, now) = (broker.metrics.clone(), broker.clock.now());
        let resource = settings.resource(&broker.cluster_id, broker.node_id.0);
        let request = blocking::spawn(move || {
            let metrics = metrics.encode_for_otlp(state, now);
            json!({ "resourceMetrics": [{
                "resource": resource,
                "scopeMetrics": [{ "scope": { "name": "milena" }, "metrics": metrics }],
            }] })
        });
        check_export(self.exporter.export(request.await?).await)
    }
}
