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
use milena_runtime::security::audit::AuditEvent;
use milena_runtime::system::log_suppressor::LogSuppressor;
use tokio::time::{Instant, sleep};

use super::own_topic::OwnTopic;
use crate::broker::Broker;

const MAX_BATCH: usize = 500;
/// How long events are retried: longer than a rolling restart of a cluster takes.
const GIVE_UP_AFTER: Duration = Duration::from_secs(600);

/// The pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The retention of an auto-created audit topic, in milliseconds: 90 days.
const RETENTION_MS: &str = "7776000000";

/// Writes events until the runtime shuts down, if an audit topic is configured.
pub async fn write_events(broker: Arc<Broker>) {
    let (topic, events) =
        (broker.config.get(broker_keys::MILENA_AUDIT_TOPIC), broker.security.audit.take_events());
    let (Some(topic), Some(mut events)) = (topic, events) else { return };
    let mut topic = OwnTopic::new(&broker, &topic, RETENTION_MS, PeerPurpose::Audit);
    let (mut failures, mut logged_losses) = (LogSuppressor::default(), 0);
    let mut waiting = Vec::with_capacity(MAX_BATCH);
    while events.recv_many(&mut waiting, MAX_BATCH).await > 0 {
        let record = |event: AuditEvent| {
            NewRecord::new(topic.name.clone())
                .value(event.to_json(broker.node_id))
                .timestamp(event.at)
        };
        let mut records: VecDeque<NewRecord> = waiting.drain(..).map(record).collect();
        let deadline = Instant::now() + GIVE_UP_AFTER;
        while !records.is_empty()
            && let Err(error) = topic.write(&mut records).await
        {
            if failures.is_news() {
                let (topic, waiting) = (&topic.name, records.len());
                warn!(%topic, waiting, %error, "cannot write to the audit topic yet");
            }
            if Instant::now() >= deadline {
                broker.metrics.audit_events_lost(records.len() as u64);
                records.clear();
            }
            sleep(RETRY_INTERVAL).await;
        }
        let lost = broker.metrics.lost_audit_events();
        if lost > logged_losses {
            let events = lost - std::mem::replace(&mut logged_losses, lost);
            warn!(topic = %topic.name, events, "events are missing from the audit topic");
        }
    }
}
