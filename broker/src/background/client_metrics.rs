//! Passes the metrics of clients on: to a collector of OpenTelemetry, and to the topic that
//! `milena.client.metrics.topic` names.
//!
//! Both get what the clients send, with what the broker knows of them. Metrics that cannot be
//! delivered are lost, since newer ones replace them soon.

use std::sync::Arc;
use std::time::Duration;

use milena_client::error::ClientError;
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_cluster::configs::broker_keys;
use tokio::time::sleep;

use super::own_topic;
use crate::broker::Broker;
use crate::drivers::active_controller::ActiveController;
use crate::limits::log_suppressor::LogSuppressor;
use crate::peers::{BrokerConnector, PeerPurpose};
use crate::telemetry::client_metrics::PushedMetrics;

/// The most bytes that leave together.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// The pause after a small message to the collector, so that the next one has more in it.
const PAUSE: Duration = Duration::from_secs(1);
/// How long a topic that is created here keeps the metrics, in milliseconds: one day.
const RETENTION_MS: &str = "86400000";
/// How long the topic may take to acknowledge metrics.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends metrics until the runtime ends, if there is a collector.
pub async fn send_to_collector(broker: Arc<Broker>) {
    let Some(exporter) = &broker.config.otlp.metrics else { return };
    let outbox = &broker.metrics.observed.clients.for_collector;
    outbox.open();
    loop {
        let batch = outbox.take(MAX_BATCH_BYTES).await;
        // In Protobuf, messages behind each other are one message.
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

/// Writes metrics until the runtime ends, if there is a topic for them.
pub async fn write_to_topic(broker: Arc<Broker>) {
    let Some(topic) = broker.config.get(broker_keys::MILENA_CLIENT_METRICS_TOPIC) else { return };
    let (topic, config): (Arc<str>, _) = (topic.into(), &broker.config);
    let controller =
        ActiveController::new(broker.controller.clone(), &broker.quorum_link.listener, config);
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
                tracing::warn!(%topic, %error, "metrics of clients do not get into their topic");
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
