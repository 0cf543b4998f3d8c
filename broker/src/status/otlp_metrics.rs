//! Sends the metrics of `/metrics` to an OpenTelemetry collector at a regular interval.

use std::sync::Arc;

use milena_runtime::system::blocking;
use milena_runtime::telemetry::state::NodeState;
use serde_json::json;
use tokio::time::MissedTickBehavior;

use super::node_state;
use crate::broker::Broker;

/// Exports the metrics until the runtime shuts down, if a collector is configured.
pub async fn export_metrics(broker: Arc<Broker>) {
    let settings = &broker.config.otlp;
    let Some(exporter) = &settings.metrics else { return };
    let mut interval = tokio::time::interval(settings.metric_interval);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        interval.tick().await;
        // Client metrics are forwarded separately, as the clients send them.
        let state = NodeState { client_series: 0, ..node_state::of_node(&broker, None).await };
        let (metrics, now) = (broker.metrics.clone(), broker.clock.now());
        let resource = settings.resource(&broker.cluster_id, broker.node_id.0);
        let request = blocking::spawn(move || {
            let metrics = metrics.encode_for_otlp(state, now);
            json!({ "resourceMetrics": [{
                "resource": resource,
                "scopeMetrics": [{ "scope": { "name": "milena" }, "metrics": metrics }],
            }] })
        });
        if let Ok(request) = request.await {
            exporter.export(request).await;
        }
    }
}
