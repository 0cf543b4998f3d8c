//! Forwards client metrics to an OpenTelemetry collector and to the topic named by
//! `milena.client.metrics.topic`.
//!
//! Both receive the clients' payloads, enriched with what the broker knows about each client.
//! Undeliverable metrics are dropped, since newer ones soon replace them.

use std::sync::Arc;
use std::time::Duration;

use milena_client::producer::NewRecord;
use milena_cluster::configs::broker_keys;
use milena_replication::peers::PeerPurpose;
use milena_runtime::system::log_suppressor::LogSuppressor;
use milena_runtime::telemetry::client_metrics::PushedMetrics;
use tokio::time::sleep;

use super::own_topic::OwnTopic;
use crate::broker::Broker;

const MAX_BATCH_BYTES: usize = 1 << 20;
/// The pause after a small message to the collector, so that the next one batches more.
const PAUSE: Duration = Duration::from_secs(1);
/// The retention of an auto-created metrics topic, in milliseconds: one day.
const RETENTION_MS: &str = "86400000";

/// Sends metrics until the runtime shuts down, if a collector is configured.
pub async fn send_to_collector(broker: Arc<Broker>) {
    let Some(exporter) = &broker.config.otlp.metrics else { return };
    let outbox = &broker.metrics.observed.clients.for_collector;
    outbox.open();
    loop {
        let batch = outbox.take(MAX_BATCH_BYTES).await;
        // Concatenated Protobuf messages form a single valid message.
        let message: Vec<u8> = batch.iter().flat_map(|one| &one.data).copied().collect();
        let is_full = message.len() > MAX_BATCH_BYTES / 2;
        if !exporter.export_protobuf(message).await {
            outbox.lose(batch.len());
        }
        if !is_full {
            sleep(PAUSE).await;
        }
    }
}

/// Writes metrics until the runtime shuts down, if a topic is configured.
pub async fn write_to_topic(broker: Arc<Broker>) {
    let Some(topic) = broker.config.get(broker_keys::MILENA_CLIENT_METRICS_TOPIC) else { return };
    let mut topic = OwnTopic::new(&broker, &topic, RETENTION_MS, PeerPurpose::Metrics);
    let outbox = &broker.metrics.observed.clients.for_topic;
    outbox.open();
    let mut failures = LogSuppressor::default();
    topic.ensure().await;
    loop {
        let batch = outbox.take(MAX_BATCH_BYTES).await;
        let record = |it: &PushedMetrics| {
            NewRecord::new(topic.name.clone()).key(it.client.to_string()).value(it.data.clone())
        };
        let mut records = batch.iter().map(record).collect();
        if let Err(error) = topic.write(&mut records).await {
            outbox.lose(batch.len());
            if failures.is_news() {
                warn!(topic = %topic.name, %error, "cannot write client metrics to their topic");
            }
        }
    }
}
