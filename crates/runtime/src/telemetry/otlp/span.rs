//! Spans: how long a request took, and each of its stages. A span ends when its last clone is
//! dropped, and goes into a queue with a limit, so that no request waits for the collector.

use std::sync::Arc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::attribute::attribute;
use super::trace_parent::{MAX_PARENTS, SpanId};
use crate::system::entropy::new_uuid;

/// Stages of one span. Further ones are left out.
const MAX_STAGES: usize = 64;
/// OTLP's number for a failed span.
const FAILED: i32 = 2;

/// The kind of a span, in OTLP's numbering.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(i32)]
pub enum SpanKind {
    /// Work of the node itself.
    #[default]
    Internal = 1,
    /// The handling of a request.
    Server = 2,
    /// A request to another node.
    Client = 3,
}

/// A span that has not ended. Clones are the same span.
#[derive(Clone, Debug)]
pub struct OpenSpan(Arc<SpanRecorder>);

#[derive(Debug)]
struct SpanRecorder {
    began_at: Instant,
    span: Mutex<SpanRecord>,
    queue: mpsc::Sender<FinishedSpan>,
}

#[derive(Debug, Default)]
struct SpanRecord {
    id: SpanId,
    parent: Option<SpanId>,
    name: String,
    kind: SpanKind,
    attributes: Vec<Value>,
    error: Option<String>,
    stages: Vec<Stage>,
    responded_at: Option<Instant>,
    delivery: Option<Delivery>,
}

#[derive(Clone, Copy, Debug)]
struct Stage {
    name: &'static str,
    began_at: Instant,
    ended_at: Instant,
}

/// Records from sampled traces that are delivered to a consumer.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// The spans that produced them.
    pub producers: Vec<SpanId>,
    /// Their first topic.
    pub topic: String,
    /// When they were read.
    pub read_at: Instant,
    /// Whether the fetch has a span of its own beside those in the producers' traces.
    pub is_sampled: bool,
}

/// A span that has ended.
#[derive(Debug)]
pub struct FinishedSpan {
    span: SpanRecord,
    began_at: Instant,
    ended_at: Instant,
    /// The same moment as `ended_at`.
    ended_at_wall: SystemTime,
}

impl OpenSpan {
    /// Starts a span, as the child of another application's span if there is one.
    pub fn begin(
        name: String,
        kind: SpanKind,
        parent: Option<SpanId>,
        began_at: Instant,
        queue: mpsc::Sender<FinishedSpan>,
    ) -> Self {
        let ids = u128::from_be_bytes(new_uuid().0);
        let trace = parent.map_or_else(|| u128::from_be_bytes(new_uuid().0), |parent| parent.trace);
        let id = SpanId { trace, span: (ids as u64).max(1) };
        let span = Mutex::new(SpanRecord { id, parent, name, kind, ..SpanRecord::default() });
        Self(Arc::new(SpanRecorder { began_at, span, queue }))
    }

    pub fn id(&self) -> SpanId {
        self.0.span.lock().id
    }

    /// Adds an attribute.
    pub fn note(&self, attribute: Value) {
        self.0.span.lock().attributes.push(attribute);
    }

    pub fn add_stage(&self, name: &'static str, began_at: Instant, ended_at: Instant) {
        let mut span = self.0.span.lock();
        if span.stages.len() < MAX_STAGES {
            span.stages.push(Stage { name, began_at, ended_at });
        }
    }

    /// Notes that the request has failed, by the name of the error.
    pub fn fail(&self, error: &str) {
        self.0.span.lock().error = Some(error.to_owned());
    }

    /// Records that the response is complete. The remaining time is spent sending it.
    pub fn on_response(&self) {
        self.0.span.lock().responded_at = Some(Instant::now());
    }

    /// Records that the response contains records from sampled traces.
    pub fn deliver(&self, delivery: Delivery) {
        self.0.span.lock().delivery = Some(delivery);
    }
}

impl Drop for SpanRecorder {
    fn drop(&mut self) {
        let mut span = std::mem::take(self.span.get_mut());
        let ended_at = Instant::now();
        if let Some(began_at) = span.responded_at {
            span.stages.push(Stage { name: "send the answer", began_at, ended_at });
        }
        let finished = FinishedSpan {
            span,
            began_at: self.began_at,
            ended_at,
            ended_at_wall: SystemTime::now(),
        };
        // A full queue drops spans instead of delaying requests.
        let _ = self.queue.try_send(finished);
    }
}

impl FinishedSpan {
    /// Converts the span, its stages and its entries in producers' traces to OTLP.
    pub fn to_messages(&self) -> Vec<Value> {
        let span = &self.span;
        let mut messages = Vec::new();
        let producers = span.delivery.iter().flat_map(|delivery| &delivery.producers);
        if span.delivery.as_ref().is_none_or(|delivery| delivery.is_sampled) {
            let mut whole = self.message(span.id, span.parent, &span.name, self.began_at);
            whole["kind"] = json!(span.kind as i32);
            whole["attributes"] = json!(span.attributes);
            whole["links"] = producers.clone().map(|id| id.to_message()).collect();
            if let Some(error) = &span.error {
                whole["status"] = json!({ "code": FAILED, "message": error });
            }
            messages.push(whole);
            for (index, stage) in (1..).zip(&span.stages) {
                let mut part =
                    self.message(span.id.plus(index), Some(span.id), stage.name, stage.began_at);
                part["endTimeUnixNano"] = json!(self.nanos(stage.ended_at));
                messages.push(part);
            }
        }
        if let Some(delivery) = &span.delivery {
            let name = format!("deliver {}", delivery.topic);
            let first = MAX_STAGES as u64 + 2;
            for (index, producer) in (first..).zip(producers) {
                let id = SpanId { trace: producer.trace, ..span.id.plus(index) };
                let mut sent = self.message(id, Some(*producer), &name, delivery.read_at);
                sent["kind"] = json!(SpanKind::Server as i32);
                let topic = attribute("messaging.destination.name", &delivery.topic);
                sent["attributes"] = span.attributes.iter().cloned().chain([topic]).collect();
                messages.push(sent);
            }
        }
        messages
    }

    fn message(&self, id: SpanId, parent: Option<SpanId>, name: &str, began_at: Instant) -> Value {
        let mut message = id.to_message();
        message["parentSpanId"] = json!(parent.map(|parent| parent.span_hex()).unwrap_or_default());
        message["name"] = json!(name);
        message["kind"] = json!(SpanKind::Internal as i32);
        message["startTimeUnixNano"] = json!(self.nanos(began_at));
        message["endTimeUnixNano"] = json!(self.nanos(self.ended_at));
        message
    }

    fn nanos(&self, at: Instant) -> String {
        let ago = self.ended_at.saturating_duration_since(at);
        let wall = self.ended_at_wall.checked_sub(ago).unwrap_or(UNIX_EPOCH);
        wall.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos().to_string()
    }
}

/// The most messages that one span becomes.
pub const MAX_MESSAGES: usize = 2 + MAX_STAGES + MAX_PARENTS;

#[cfg(test)]
mod tests {
    use super::*;

    /// A consumer's fetch appears in the producer's trace, and not before the records were written.
    #[test]
    fn a_delivery_is_in_the_producers_trace() {
        let (queue, mut spans) = mpsc::channel(4);
        let began_at = Instant::now();
        let span = OpenSpan::begin("Fetch".to_owned(), SpanKind::Server, None, began_at, queue);
        span.add_stage("wait for records", began_at, Instant::now());
        let producer = SpanId { trace: 7, span: 9 };
        for is_sampled in [true, false] {
            let topic = "orders".to_owned();
            let read_at = Instant::now();
            span.deliver(Delivery { producers: vec![producer], topic, read_at, is_sampled });
        }
        drop(span.clone());
        assert!(spans.try_recv().is_err(), "a clone is left");
        span.on_response();
        drop(span);
        let mut finished = spans.try_recv().unwrap();
        let messages = finished.to_messages();
        assert_eq!(messages.len(), 1, "the fetch has no span of its own");
        assert_eq!(messages[0]["name"], "deliver orders");
        assert_eq!(messages[0]["traceId"], format!("{:032x}", 7));
        assert_eq!(messages[0]["parentSpanId"], format!("{:016x}", 9));
        finished.span.delivery.as_mut().unwrap().is_sampled = true;
        let messages = finished.to_messages();
        let names: Vec<_> = messages.iter().map(|one| one["name"].as_str().unwrap()).collect();
        assert_eq!(names, ["Fetch", "wait for records", "send the answer", "deliver orders"]);
        assert_eq!(messages[0]["links"][0]["spanId"], format!("{:016x}", 9));
        assert_eq!(messages[1]["parentSpanId"], messages[0]["spanId"]);
        let ids: std::collections::BTreeSet<_> =
            messages.iter().map(|one| one["spanId"].as_str().unwrap()).collect();
        assert_eq!(ids.len(), messages.len());
    }
}
