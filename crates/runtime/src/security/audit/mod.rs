//! The audit log: who failed to authenticate, who was denied what, and who changed what. Each event
//! is a log line of level info; what is allowed is a line of level debug. With `milena.audit.topic`
//! the same events also go to a topic, and with `milena.otlp.logs` to a collector.

mod changes;
mod event;
mod limiter;

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use milena_cluster::authorization::{AclRequest, Decision};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

pub use changes::changes_in;
pub use event::{AuditEvent, AuditedChange, AuthenticationFailure, resource};

use super::origin::{RequestOrigin, network_of};
use super::principal::Principal;
use crate::system::clock::WallClock;
use crate::telemetry::metrics::Metrics;
use crate::telemetry::otlp::logs::export::{LogExport, Priority};
use event::{AuditedDeed, shortened};
use limiter::{EventLimiter, EventSource, Summary, Verdict};

/// The maximum number of events queued for the topic. Further ones appear only in the log.
const MAX_WAITING: usize = 10_000;
/// The part of the queue that only changes may use, so that a flood of denials displaces none.
const RESERVED_FOR_CHANGES: usize = 2_000;
/// The most memory of an event other than a change, whose texts are truncated.
const MAX_EVENT_BYTES: usize = 4 << 10;
/// How often suppressed events are summarized.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(5);

/// The audit log. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct AuditLog(Arc<AuditJournal>);

#[derive(Debug, Default)]
struct AuditJournal {
    authenticated: Mutex<EventLimiter>,
    /// Separate, so that clients with many addresses cannot displace principals.
    unauthenticated: Mutex<EventLimiter>,
    /// Wakes the task that writes summaries.
    limited: Notify,
    /// None if the events go to no topic.
    queue: Option<AuditQueue>,
    /// Unset if the events go to no collector.
    export: OnceLock<Arc<LogExport>>,
    /// None before the node has metrics.
    metrics: Option<Metrics>,
}

/// The queue to the task that writes the topic.
#[derive(Debug)]
struct AuditQueue {
    sender: mpsc::Sender<AuditEvent>,
    /// From this many waiting events on, only changes are queued.
    max_others: usize,
    /// None once the task has it.
    receiver: Mutex<Option<mpsc::Receiver<AuditEvent>>>,
}

impl AuditLog {
    /// A log without a topic.
    pub fn new(metrics: Metrics) -> Self {
        Self(Arc::new(AuditJournal { metrics: Some(metrics), ..Default::default() }))
    }

    /// A log whose events are also kept for [`AuditLog::take_events`]. Those other than changes
    /// take at most `max_bytes`.
    pub fn with_queue(metrics: Metrics, max_bytes: usize) -> Self {
        let (sender, receiver) = mpsc::channel(MAX_WAITING);
        let max_others = (max_bytes / MAX_EVENT_BYTES).min(MAX_WAITING - RESERVED_FOR_CHANGES);
        let queue = Some(AuditQueue { sender, max_others, receiver: Mutex::new(Some(receiver)) });
        Self(Arc::new(AuditJournal { queue, metrics: Some(metrics), ..Default::default() }))
    }

    /// Also sends all further events to a collector. Only the first call has an effect.
    pub fn export_to(&self, export: Arc<LogExport>) {
        let _ = self.0.export.set(export);
    }

    /// Takes the receiver of the events for the topic. Returns `None` if there is no topic, or it
    /// was already taken.
    pub fn take_events(&self) -> Option<mpsc::Receiver<AuditEvent>> {
        self.0.queue.as_ref()?.receiver.lock().take()
    }

    /// Records an authorization decision.
    pub(super) fn decided(
        &self,
        origin: RequestOrigin<'_>,
        request: &AclRequest<'_>,
        decision: &Decision<'_>,
    ) {
        let principal = shortened(origin.requester.principal.to_string());
        let host = origin.requester.address.to_canonical();
        let (operation, resource) = (request.operation, shortened(request.resource()));
        // Names come from clients: `?` escapes them.
        let rule = shortened(decision.reason.to_string());
        let api = origin.api;
        if decision.is_allowed {
            debug!(?principal, %host, %api, %operation, ?resource, ?rule, "allowed");
            return;
        }
        let source = if origin.requester.principal == Principal::anonymous() {
            EventSource::Network(network_of(host))
        } else {
            EventSource::Principal(principal.clone())
        };
        let Some(repeated) = self.admit(source, host, (operation.code(), &resource)) else {
            return;
        };
        info!(?principal, %host, %api, %operation, ?resource, ?rule, repeated, "denied");
        let denied = AuditedDeed::Denied { operation, resource, rule, repeated };
        self.enqueue(AuditEvent::new(WallClock.now(), origin, denied));
    }

    /// Records that a requester changed something. Changes are never suppressed.
    pub fn changed(&self, origin: RequestOrigin<'_>, changed: AuditedChange) {
        let principal = origin.requester.principal.to_string();
        let host = origin.requester.address.to_canonical();
        let (api, AuditedChange { resource, change }) = (origin.api, &changed);
        info!(?principal, %host, %api, ?resource, ?change, "changed");
        self.enqueue(AuditEvent::new(WallClock.now(), origin, AuditedDeed::Changed(changed)));
    }

    pub fn authentication_failed(&self, failure: &AuthenticationFailure<'_>) {
        let AuthenticationFailure { address, listener, mechanism, .. } = *failure;
        let host = address.to_canonical();
        if let Some(metrics) = &self.0.metrics {
            metrics.security.failed_authentications.add(1);
        }
        let (principal, reason) = (failure.principal(), shortened(failure.reason.to_string()));
        // Times and lengths in the reason differ with each attempt.
        let cause = reason.replace(|letter: char| letter.is_ascii_digit(), "");
        let source = EventSource::Network(network_of(host));
        let event = (listener, mechanism, &principal, cause);
        let Some(repeated) = self.admit(source, host, event) else { return };
        info!(
            ?principal, %host, listener, mechanism, ?reason, repeated, "authentication failed"
        );
        let listener = listener.to_owned();
        let deed = AuditedDeed::AuthenticationFailed { listener, mechanism, reason, repeated };
        self.enqueue(AuditEvent::without_request(WallClock.now(), principal, host, deed));
    }

    /// Reports how many events of each source were suppressed, until the runtime ends. It sleeps
    /// while there are none.
    pub async fn summarize_suppressed(self) {
        let limiters = [&self.0.authenticated, &self.0.unauthenticated];
        loop {
            if limiters.iter().all(|limiter| limiter.lock().is_empty()) {
                self.0.limited.notified().await;
            }
            tokio::time::sleep(SUMMARY_INTERVAL).await;
            for limiter in limiters {
                let summaries = limiter.lock().sweep(Instant::now());
                summaries.into_iter().for_each(|summary| self.summarize(summary));
            }
        }
    }

    fn summarize(&self, Summary { source, count }: Summary) {
        let (principal, host) = match source {
            Some((EventSource::Principal(principal), host)) => (principal, host),
            Some((EventSource::Network(_), host)) => (Principal::anonymous().to_string(), host),
            None => ("*".to_owned(), Ipv4Addr::UNSPECIFIED.into()),
        };
        warn!(?principal, %host, count, "suppressed");
        let deed = AuditedDeed::Suppressed { count };
        self.enqueue(AuditEvent::without_request(WallClock.now(), principal, host, deed));
    }

    /// If the event is to be logged, returns how often it was suppressed since the last time.
    fn admit(&self, source: EventSource, host: IpAddr, event: impl Hash) -> Option<u64> {
        let mut hasher = DefaultHasher::new();
        (host, event).hash(&mut hasher);
        let limiter = match source {
            EventSource::Principal(_) => &self.0.authenticated,
            EventSource::Network(_) => &self.0.unauthenticated,
        };
        let verdict = limiter.lock().admit(source, host, hasher.finish(), Instant::now());
        match (verdict, &self.0.metrics) {
            (Verdict::Log { repeated }, _) => {
                self.0.limited.notify_one();
                return Some(repeated);
            }
            (Verdict::Repeated, Some(metrics)) => metrics.security.audit_events_suppressed.add(1),
            (Verdict::OverLimit, Some(metrics)) => metrics.audit_events_lost(1),
            (_, None) => {}
        }
        None
    }

    /// Queues an event for the collector and the topic, without ever waiting.
    fn enqueue(&self, event: AuditEvent) {
        let is_change = matches!(event.deed, AuditedDeed::Changed(_));
        if let Some(export) = self.0.export.get() {
            let priority = if is_change { Priority::High } else { Priority::Normal };
            export.push(event.to_log_record(), priority);
        }
        let (Some(queue), Some(metrics)) = (&self.0.queue, &self.0.metrics) else { return };
        let has_capacity = is_change || MAX_WAITING - queue.sender.capacity() < queue.max_others;
        if !has_capacity || queue.sender.try_send(event).is_err() {
            metrics.audit_events_lost(1);
        }
    }
}

#[cfg(test)]
mod tests;
