//! Writes audit events as JSON to the topic named by `milena.audit.topic`.
//!
//! Events wait in a bounded queue, so requests never wait for the topic. They are written in order;
//! a lost response can cause duplicates. If a write of this node is itself denied, that is another
//! event, but identical denials are limited to one event per minute, which prevents a loop.

use std::sync::Arc;
use std::time::Duration;

use milena_client::error::ClientError;
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_cluster::configs::broker_keys;
use milena_replication::peers::{BrokerConnector, PeerPurpose};
use milena_replication::security::audit::AuditEvent;
use milena_replication::system::log_suppressor::LogSuppressor;
use tokio::time::{Instant, sleep};

use super::own_topic;
use crate::broker::Broker;
use crate::controller::active_controller::ActiveController;

const MAX_BATCH: usize = 500;
/// How long events are retried: longer than a rolling restart of a cluster takes.
const GIVE_UP_AFTER: Duration = Duration::from_secs(600);
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The retention of an auto-created audit topic, in milliseconds: 90 days.
const RETENTION_MS: &str = "7776000000";

/// Writes events until the runtime shuts down, if an audit topic is configured.
pub async fn write_events(broker: Arc<Broker>) {
    let (topic, events) =
        (broker.config.get(broker_keys::MILENA_AUDIT_TOPIC), broker.security.audit.take_events());
    let (Some(topic), Some(mut events)) = (topic, events) else { return };
    let mut writer = AuditTopicWriter::new(broker, &topic);
    let mut waiting = Vec::with_capacity(MAX_BATCH);
    while events.recv_many(&mut waiting, MAX_BATCH).await > 0 {
        writer.write_all(&mut waiting).await;
        writer.log_lost_events();
    }
}

struct AuditTopicWriter {
    broker: Arc<Broker>,
    topic: Arc<str>,
    controller: ActiveController,
    network: BrokerConnector,
    /// None until the first event, and after an error.
    producer: Option<Producer>,
    failures: LogSuppressor,
    /// The number of lost events that have already been logged.
    reported_losses: u64,
}

impl AuditTopicWriter {
    fn new(broker: Arc<Broker>, topic: &str) -> Self {
        let config = &broker.config;
        let listener = &broker.controllers.link.listener;
        Self {
            topic: topic.into(),
            controller: ActiveController::new(broker.controllers.local.clone(), listener, config),
            network: BrokerConnector::new(PeerPurpose::Audit, config, broker.metadata.clone()),
            producer: None,
            failures: LogSuppressor::default(),
            reported_losses: 0,
            broker,
        }
    }

    /// Drains `events` into the topic. Events that keep failing are eventually dropped.
    async fn write_all(&mut self, events: &mut Vec<AuditEvent>) {
        let deadline = Instant::now() + GIVE_UP_AFTER;
        while let Err(error) = self.write(events).await {
            self.producer = None;
            if self.failures.is_news() {
                let (topic, waiting) = (&self.topic, events.len());
                warn!(%topic, waiting, %error, "cannot write to the audit topic yet");
            }
            if Instant::now() >= deadline {
                self.broker.metrics.audit_events_lost(events.len() as u64);
                events.clear();
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Makes one attempt to write the events, and removes the acknowledged ones.
    async fn write(&mut self, events: &mut Vec<AuditEvent>) -> Result<(), ClientError> {
        if events.is_empty() {
            return Ok(());
        }
        own_topic::ensure(&self.broker, &self.controller, &self.topic, RETENTION_MS).await;
        let producer = match self.producer.take() {
            Some(producer) => producer,
            None => Producer::new(self.network.client().await?, options()),
        };
        let producer = self.producer.insert(producer);
        let mut sent = Vec::with_capacity(events.len());
        for event in &*events {
            let value = event.to_json(self.broker.node_id);
            let record = NewRecord::new(self.topic.clone()).value(value).timestamp(event.at);
            sent.push(producer.send(record).await?);
        }
        let mut acknowledged = 0;
        let mut outcome = Ok(());
        for delivery in sent {
            outcome = delivery.wait().await.map(drop);
            if outcome.is_err() {
                break;
            }
            acknowledged += 1;
        }
        events.drain(..acknowledged);
        outcome
    }

    fn log_lost_events(&mut self) {
        let lost = self.broker.metrics.lost_audit_events();
        if lost > self.reported_losses {
            let events = lost - self.reported_losses;
            warn!(topic = %self.topic, events, "events are missing from the audit topic");
            self.reported_losses = lost;
        }
    }
}

fn options() -> ProducerOptions {
    ProducerOptions {
        linger: Duration::ZERO,
        delivery_timeout: DELIVERY_TIMEOUT,
        create_topics: false,
        ..ProducerOptions::default()
    }
}
