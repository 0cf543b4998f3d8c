//! Forwards client metrics to an OpenTelemetry collector and to the topic named by
//! `milena.client.metrics.topic`.
//!
//! Both receive the clients' payloads, enriched with what the broker knows about each client.
//! Undeliverable metrics are dropped, since newer ones soon replace them.

use std::sync::Arc;
use std::time::Duration;

use milena_client::error::ClientError;
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_cluster::configs::broker_keys;
use milena_replication::peers::{BrokerConnector, PeerPurpose};
use milena_replication::system::log_suppressor::LogSuppressor;
use milena_replication::telemetry::client_metrics::PushedMetrics;
use tokio::time::sleep;

use super::own_topic;
use crate::broker::Broker;
use crate::controller::active_controller::ActiveController;

const MAX_BATCH_BYTES: usize = 1 << 20;
/// The pause after a small message to the collector, so that the next one batches more.
const PAUSE: Duration = Duration::from_secs(1);
/// The retention of an auto-created metrics topic, in milliseconds: one day.
const RETENTION_MS: &str = "86400000";
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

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
    let (topic, config): (Arc<str>, _) = (topic.into(), &broker.config);
    let controller = ActiveController::new(
        broker.controllers.local.clone(),
        &broker.controllers.link.listener,
        config,
    );
    let network = BrokerConnector::new(PeerPurpose::Metrics, config, broker.metadata.clone());
    let outbox = &broker.metrics.observed.clients.for_topic;
    outbox.open();
    let (mut producer, mut failures) = (None, LogSuppressor::default());
    own_topic::ensure(&broker, &controller, &topic, RETENTION_MS).await;
    loop {
        let batch = outbox.take(MAX_BATCH_BYTES).await;
        own_topic::ensure(&broker, &controller, &topic, RETENTION_MS).await;
        if let Err(error) = write(&network, &mut producer, &topic, &batch).await {
            producer = None;
            outbox.lose(batch.len());
            if failures.is_news() {
                warn!(%topic, %error, "cannot write client metrics to their topic");
            }
        }
    }
}

async fn write(
    network: &BrokerConnector,
    producer: &mut Option<Producer>,
    topic: &Arc<str>,
    batch: &[PushedMetrics],
) -> Result<(), ClientError> {
    let producer = match producer {
        Some(producer) => producer,
        None => producer.insert(Producer::new(network.client().await?, options())),
    };
    let mut sent = Vec::with_capacity(batch.len());
    for metrics in batch {
        let key = metrics.client.to_string();
        let record = NewRecord::new(topic.clone()).key(key).value(metrics.data.clone());
        sent.push(producer.send(record).await?);
    }
    for delivery in sent {
        delivery.wait().await?;
    }
    Ok(())
}

fn options() -> ProducerOptions {
    ProducerOptions {
        linger: Duration::ZERO,
        delivery_timeout: DELIVERY_TIMEOUT,
        create_topics: false,
        ..ProducerOptions::default()
    }
}
