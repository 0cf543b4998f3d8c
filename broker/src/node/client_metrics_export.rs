//! Forwards client metrics to an OpenTelemetry collector and to the topic named by
//! `milena.client.metrics.topic`.
//!
//! Both receive the clients' payloads, enriched with what the broker knows about each client.
//! Undeliverable metrics are dropped, since newer ones soon replace them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use milena_client::producer::NewRecord;
use milena_cluster::configs::broker_keys;
use milena_replication::peers::PeerPurpose;
use milena_runtime::jobs::{Job, JobError, Step, Wake};
use milena_runtime::limits::memory_plan::MemoryPart;
use milena_runtime::telemetry::client_metrics::PushedMetrics;
use milena_runtime::telemetry::otlp::exporter::OtlpExporter;
use tokio::time::{Instant, sleep_until};

use super::export_spec::export_spec;
use super::own_topic::OwnTopic;
use crate::broker::Broker;
use crate::status::check_export;

const MAX_BATCH_BYTES: usize = 1 << 20;
/// The pause after a small message to the collector, so that the next one batches more.
const PAUSE: Duration = Duration::from_secs(1);
/// The retention of an auto-created metrics topic, in milliseconds: one day.
const RETENTION_MS: &str = "86400000";

/// Limits the memory of clients' metrics, and starts a job for each destination that is configured.
pub fn spawn_jobs(broker: &Arc<Broker>) {
    let (jobs, clients) = (&broker.diagnostics.jobs, &broker.metrics.observed.clients);
    let max_bytes = MemoryPart::ClientMetrics.bytes();
    clients.limit(max_bytes);
    if let Some(topic) = broker.config.get(broker_keys::MILENA_CLIENT_METRICS_TOPIC) {
        clients.for_topic.open(max_bytes / 4);
        let topic = OwnTopic::new(broker, &topic, RETENTION_MS, PeerPurpose::Metrics);
        let job = TopicWriter { broker: broker.clone(), topic, batch: Vec::new() };
        jobs.spawn(export_spec("client metrics topic"), Box::new(job));
    }
    if let Some(exporter) = broker.config.otlp.metrics.clone() {
        clients.for_collector.open(max_bytes / 4);
        let (batch, due_at) = (Vec::new(), Instant::now());
        let job = CollectorSender { broker: broker.clone(), exporter, batch, due_at };
        jobs.spawn(export_spec("client metrics export"), Box::new(job));
    }
}

struct CollectorSender {
    broker: Arc<Broker>,
    exporter: Arc<OtlpExporter>,
    batch: Vec<PushedMetrics>,
    due_at: Instant,
}

impl Job for CollectorSender {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            let batch = std::mem::take(&mut self.batch);
            if batch.is_empty() {
                return Ok(());
            }
            // Concatenated Protobuf messages form a single valid message.
            let message: Vec<u8> = batch.iter().flat_map(|one| &one.data).copied().collect();
            let is_full = message.len() > MAX_BATCH_BYTES / 2;
            let is_accepted = self.exporter.export_protobuf(message).await;
            if !is_full {
                self.due_at = Instant::now() + PAUSE;
            }
            if !is_accepted {
                self.broker.metrics.observed.clients.for_collector.lose(batch.len());
            }
            check_export(is_accepted)
        })
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            sleep_until(self.due_at).await;
            let outbox = &self.broker.metrics.observed.clients.for_collector;
            self.batch = outbox.take(MAX_BATCH_BYTES).await;
        })
    }
}

struct TopicWriter {
    broker: Arc<Broker>,
    topic: OwnTopic,
    batch: Vec<PushedMetrics>,
}

impl Job for TopicWriter {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            let (batch, mut records) = (std::mem::take(&mut self.batch), VecDeque::new());
            if batch.is_empty() {
                self.topic.ensure().await;
                return Ok(());
            }
            for pushed in &batch {
                let record = NewRecord::new(self.topic.name.clone());
                records.push_back(record.key(pushed.client.to_string()).value(pushed.data.clone()));
            }
            let written = self.topic.write(&mut records).await;
            if written.is_err() {
                self.broker.metrics.observed.clients.for_topic.lose(batch.len());
            }
            written.map_err(JobError::from)
        })
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            let outbox = &self.broker.metrics.observed.clients.for_topic;
            self.batch = outbox.take(MAX_BATCH_BYTES).await;
        })
    }
}
