//! Samples requests for tracing and builds their spans. An unsampled request costs one comparison.

use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_protocol::api::ApiKey;
use milena_protocol::api::produce::{ProduceRequest, ProduceTopicData};
use milena_protocol::ids::NodeId;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::metadata::MetadataCache;
use crate::request::RequestContext;
use crate::telemetry::otlp::attribute::{attribute, number};
use crate::telemetry::otlp::exporter::OtlpExporter;
use crate::telemetry::otlp::sampler::{Sampler, Sampling};
use crate::telemetry::otlp::span::{Delivery, FinishedSpan, MAX_MESSAGES, OpenSpan, SpanKind};
use crate::telemetry::otlp::stages;
use crate::telemetry::otlp::trace_parent::{MAX_PARENTS, SpanId, trace_parents};

/// Spans that wait for the collector. Further ones are dropped.
const MAX_WAITING: usize = 4_000;
/// Spans in one message, with their stages.
const MAX_BATCH: usize = 500;
/// How long spans are collected for a message.
const COLLECT_FOR: Duration = Duration::from_secs(1);

/// Records spans for a sample of the requests.
#[derive(Debug)]
pub struct Tracer {
    sampler: Sampler,
    queue: mpsc::Sender<FinishedSpan>,
    finished: Mutex<Option<mpsc::Receiver<FinishedSpan>>>,
    exporter: Arc<OtlpExporter>,
}

/// When the stages of a fetch began and ended. Only its records show whether it gets a span, so the
/// times are kept until they are read.
#[derive(Clone, Copy, Debug)]
pub struct FetchTimes {
    resolved_at: Instant,
    first_read_at: Option<Instant>,
    resumed_at: Instant,
}

impl FetchTimes {
    /// Starts the times of a fetch whose partitions have just been resolved.
    pub fn resolved() -> Self {
        let now = Instant::now();
        Self { resolved_at: now, first_read_at: None, resumed_at: now }
    }

    /// Records that all partitions have been read once and the fetch waits for more.
    pub fn waits(&mut self) {
        self.first_read_at.get_or_insert_with(Instant::now);
    }

    /// Records that reading resumes.
    pub fn resumes(&mut self) {
        self.resumed_at = Instant::now();
    }
}

impl Tracer {
    /// A tracer whose spans its [`SpanSender`] sends to `exporter`.
    pub fn new(exporter: Arc<OtlpExporter>, sampling: Sampling) -> Self {
        let (queue, finished) = mpsc::channel(MAX_WAITING);
        let finished = Mutex::new(Some(finished));
        Self { sampler: Sampler::new(sampling), queue, finished, exporter }
    }

    /// Begins the span of work that no request waits for, if it is sampled.
    pub fn begin(&self, kind: SpanKind, name: impl FnOnce() -> String) -> Option<OpenSpan> {
        let begin = || OpenSpan::begin(name(), kind, None, Instant::now(), self.queue.clone());
        self.sampler.starts_trace().then(begin)
    }

    /// Begins the span of a request that is about to be handled, if it is sampled. Produces
    /// and fetches are not: their records may name a trace. What another node has forwarded belongs
    /// to the span of the forwarded request.
    pub fn request(&self, context: &RequestContext) -> Option<OpenSpan> {
        let has_records = matches!(context.api, ApiKey::Produce | ApiKey::Fetch);
        if has_records || stages::is_recorded() || !self.sampler.starts_trace() {
            return None;
        }
        Some(self.span_of(context, format!("{:?}", context.api), None))
    }

    /// Begins the span of a produce, if its producer's trace is recorded or it is sampled.
    pub fn produce(
        &self,
        context: &RequestContext,
        request: &ProduceRequest,
        metadata: &MetadataCache,
    ) -> Option<OpenSpan> {
        let topic = request.topic_data.first();
        let records = topic.and_then(|topic| topic.partition_data.first()?.records.as_ref());
        let mut has_parent = false;
        let parent = records.and_then(|records| {
            let mut parents = trace_parents(&records.0).inspect(|_| has_parent = true);
            parents.find(|parent| self.sampler.joins(parent)).map(|parent| parent.id)
        });
        let may_start_trace = !has_parent || self.sampler.ignores_other_parents();
        if parent.is_none() && !(may_start_trace && self.sampler.starts_trace()) {
            return None;
        }
        // From version 13 on, the request has only the topic's id.
        let name = |topic: &ProduceTopicData| match metadata.image().topic_by_id(topic.topic_id) {
            Some(known) => known.name().to_string(),
            None => topic.name.to_string(),
        };
        let topic = topic.map(name).unwrap_or_default();
        let span = self.span_of(context, format!("publish {topic}"), parent);
        span.note(attribute("messaging.destination.name", &topic));
        Some(span)
    }

    /// The span of a fetch that has read what it answers, if some of that is of a recorded trace or
    /// the fetch is sampled. `read` has the records of each partition with its topic.
    pub fn fetch<'a>(
        &self,
        context: &RequestContext,
        times: FetchTimes,
        follower: Option<NodeId>,
        read: impl Iterator<Item = (&'a str, &'a [u8])>,
    ) -> Option<OpenSpan> {
        let is_sampled = self.sampler.starts_trace();
        let (topic, producers) = match follower {
            Some(_) => Default::default(),
            None => sampled_producers(&self.sampler, read),
        };
        if !is_sampled && producers.is_empty() {
            return None;
        }
        let span = self.span_of(context, "Fetch".to_owned(), None);
        span.add_stage("find the partitions", context.received_at, times.resolved_at);
        if let Some(first_read_at) = times.first_read_at {
            span.add_stage("read", times.resolved_at, first_read_at);
            span.add_stage("wait for records", first_read_at, times.resumed_at);
        }
        span.add_stage("read", times.resumed_at, Instant::now());
        if let Some(follower) = follower {
            span.note(number("milena.follower", follower.0.into()));
        }
        if !producers.is_empty() {
            let (topic, read_at) = (topic.to_owned(), times.resumed_at);
            span.deliver(Delivery { producers, topic, read_at, is_sampled });
        }
        Some(span)
    }

    fn span_of(&self, context: &RequestContext, name: String, parent: Option<SpanId>) -> OpenSpan {
        let (kind, queue) = (SpanKind::Server, self.queue.clone());
        let span = OpenSpan::begin(name, kind, parent, context.received_at, queue);
        span.note(attribute("messaging.system", "kafka"));
        span.note(attribute("messaging.client.id", &context.client_id));
        span.note(attribute("client.address", &context.peer.remote.ip().to_string()));
        span.note(number("messaging.message.envelope.size", context.frame_bytes as i64));
        span
    }

    /// Returns the sender of the spans, to the first caller only. `resource` describes the node.
    pub fn take_sender(&self, resource: Value) -> Option<SpanSender> {
        let (finished, exporter) = (self.finished.lock().take()?, self.exporter.clone());
        Some(SpanSender { finished, exporter, resource, batch: Vec::new() })
    }
}

/// Sends the spans of a [`Tracer`] to the collector.
#[derive(Debug)]
pub struct SpanSender {
    finished: mpsc::Receiver<FinishedSpan>,
    exporter: Arc<OtlpExporter>,
    resource: Value,
    batch: Vec<Value>,
}

impl SpanSender {
    /// Waits for the first span of a batch. A cancelled call loses none.
    pub async fn wait_for_span(&mut self) {
        match self.finished.recv().await {
            Some(first) => self.batch.extend(first.to_messages()),
            None => std::future::pending().await,
        }
    }

    /// Completes and sends the batch, if one was begun. Returns false if the export has failed.
    pub async fn send_batch(&mut self) -> bool {
        let mut spans = std::mem::take(&mut self.batch);
        if spans.is_empty() {
            return true;
        }
        if self.finished.len() < MAX_BATCH / 4 {
            tokio::time::sleep(COLLECT_FOR).await;
        }
        while spans.len() + MAX_MESSAGES <= MAX_BATCH
            && let Ok(span) = self.finished.try_recv()
        {
            spans.extend(span.to_messages());
        }
        let message = json!({ "resourceSpans": [{
            "resource": self.resource,
            "scopeSpans": [{ "scope": { "name": "milena" }, "spans": std::mem::take(&mut spans) }],
        }] });
        self.exporter.export(message).await
    }
}

/// The spans that produced the first records of a response, if their traces are sampled, and the
/// topic of the first one.
fn sampled_producers<'a>(
    sampler: &Sampler,
    read: impl Iterator<Item = (&'a str, &'a [u8])>,
) -> (&'a str, Vec<SpanId>) {
    let mut found = ("", Vec::new());
    for (topic, records) in read.filter(|(_, records)| !records.is_empty()).take(MAX_PARENTS) {
        let parents = trace_parents(records).filter(|parent| sampler.joins(parent));
        for producer in parents.map(|parent| parent.id) {
            if found.1.is_empty() {
                found.0 = topic;
            }
            if found.1.len() < MAX_PARENTS && !found.1.contains(&producer) {
                found.1.push(producer);
            }
        }
    }
    found
}
