//! Writes audit events as JSON to the topic named by `milena.audit.topic`.
//!
//! Events wait in a bounded queue, so requests never wait for the topic. They are written in order;
//! a lost response can cause duplicates. If a write of this node is itself denied, that is another
//! event, but identical denials are limited to one event per minute, which prevents a loop.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use milena_client::producer::NewRecord;
use milena_cluster::configs::broker_keys;
use milena_replication::peers::PeerPurpose;
use milena_runtime::jobs::{Job, JobError, JobSpec, Step, Wake};
use milena_runtime::security::audit::AuditEvent;
use milena_runtime::system::entropy::new_uuid;
use tokio::sync::mpsc::Receiver;
use tokio::time::Instant;

use super::own_topic::OwnTopic;
use crate::broker::Broker;

const MAX_BATCH: usize = 500;
/// How long events may hold up newer ones: longer than a rolling restart of a cluster takes.
const GIVE_UP_AFTER: Duration = Duration::from_secs(600);
/// The longest pause between two attempts, because the queue fills meanwhile.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The retention of an auto-created audit topic, in milliseconds: 90 days.
const RETENTION_MS: &str = "7776000000";

/// Starts to write events, if an audit topic is configured.
pub fn spawn_job(broker: &Arc<Broker>) {
    let (topic, events) =
        (broker.config.get(broker_keys::MILENA_AUDIT_TOPIC), broker.security.audit.take_events());
    let (Some(topic), Some(events)) = (topic, events) else { return };
    let job = AuditWriter {
        broker: broker.clone(),
        topic: OwnTopic::new(broker, &topic, RETENTION_MS, PeerPurpose::Audit),
        events,
        batch: VecDeque::new(),
        taken_at: Instant::now(),
        logged_losses: 0,
    };
    broker.diagnostics.jobs.spawn(JobSpec::essential("audit topic"), Box::new(job));
}

struct AuditWriter {
    broker: Arc<Broker>,
    topic: OwnTopic,
    events: Receiver<AuditEvent>,
    /// The events that have left the queue, and are not written yet.
    batch: VecDeque<NewRecord>,
    taken_at: Instant,
    logged_losses: u64,
}

impl Job for AuditWriter {
    fn step(&mut self) -> Step<'_> {
        Box::pin(self.write_batch())
    }

    fn pause(&self) -> Option<Duration> {
        (!self.batch.is_empty()).then_some(RETRY_INTERVAL)
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            let mut events = Vec::new();
            if !self.batch.is_empty() || self.events.recv_many(&mut events, MAX_BATCH).await == 0 {
                return std::future::pending().await;
            }
            self.batch = events.iter().map(|event| self.record_of(event)).collect();
            self.taken_at = Instant::now();
        })
    }
}

impl AuditWriter {
    /// A compacted topic rejects records without a key, and keeps only the last one of each key. So
    /// each event has its own. It is JSON, for consumers that parse keys as they do values.
    fn record_of(&self, event: &AuditEvent) -> NewRecord {
        NewRecord::new(self.topic.name.clone())
            .key(format!("\"{}\"", new_uuid()))
            .value(event.to_json(self.broker.node_id))
            .timestamp(event.at)
    }

    async fn write_batch(&mut self) -> Result<(), JobError> {
        if self.batch.is_empty() {
            return Ok(());
        }
        let written = self.topic.write(&mut self.batch).await;
        let metrics = &self.broker.metrics;
        // Only newer events displace a batch, so the job fails until a write has succeeded.
        if self.taken_at.elapsed() >= GIVE_UP_AFTER && !self.events.is_empty() {
            metrics.audit_events_lost(self.batch.len() as u64);
            self.batch.clear();
        }
        let lost = metrics.lost_audit_events();
        if self.batch.is_empty() && lost > self.logged_losses {
            let events = lost - std::mem::replace(&mut self.logged_losses, lost);
            warn!(topic = %self.topic.name, events, "events are missing from the audit topic");
        }
        written.map_err(JobError::from)
    }
}
