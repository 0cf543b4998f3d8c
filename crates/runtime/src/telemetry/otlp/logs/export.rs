//! Queues the records of a log, and sends them in batches.
//!
//! A caller holds a lock for one push, and never waits for the collector. Every record is
//! queued, being sent, or counted as exported or dropped.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::record::{LogRecord, export_request};
use crate::system::log_suppressor::LogSuppressor;
use crate::telemetry::otlp::exporter::OtlpExporter;

/// The memory for the queued records of one log.
pub(super) const MAX_QUEUED_BYTES: usize = 8 << 20;
/// The part of it that only records of high priority may use.
pub(super) const RESERVED_BYTES: usize = 2 << 20;
/// The most records in one request, as in OpenTelemetry's SDKs.
pub(super) const MAX_BATCH_RECORDS: usize = 512;
/// A batch ends with the record that reaches this size.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// How long records are collected for a batch that is not full.
const COLLECT_FOR: Duration = Duration::from_secs(1);
/// How long a node that stops waits for the collector.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The logs that are exported. The default is none.
#[derive(Debug, Default)]
pub struct LogExports {
    /// The lines that pass the log levels, without audit events.
    pub node: Option<Arc<LogExport>>,
    /// The audit events, whatever the log levels are.
    pub audit: Option<Arc<LogExport>>,
}

impl LogExports {
    pub fn iter(&self) -> impl Iterator<Item = &Arc<LogExport>> {
        self.node.iter().chain(&self.audit)
    }
}

/// Whether a record may use the reserved part of the queue, so that a flood does not displace it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    Normal,
    High,
}

/// What has become of the records of a log since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordCounts {
    /// Accepted by the collector.
    pub exported: u64,
    /// Dropped because the queue was full.
    pub overflowed: u64,
    /// Dropped because the collector rejected them or could not be reached.
    pub failed: u64,
}

/// The export of one log.
#[derive(Debug)]
pub struct LogExport {
    /// The name of the log in `milena.otlp.logs`.
    pub name: &'static str,
    pub(in crate::telemetry::otlp) exporter: Arc<OtlpExporter>,
    queue: Mutex<RecordQueue>,
    /// Wakes the task that sends.
    changed: Notify,
    /// Wakes a flush.
    sent: Notify,
}

#[derive(Debug, Default)]
struct RecordQueue {
    records: VecDeque<LogRecord>,
    size_bytes: usize,
    /// The number of records in the current request.
    sending_count: usize,
    is_flushing: bool,
    counts: RecordCounts,
}

impl RecordQueue {
    fn has_full_batch(&self) -> bool {
        self.records.len() >= MAX_BATCH_RECORDS || self.size_bytes >= MAX_BATCH_BYTES
    }
}

/// Sends the records of a log.
#[derive(Debug)]
pub struct LogSender {
    export: Arc<LogExport>,
    resource: Arc<Value>,
    overflows: LogSuppressor,
    seen_overflowed: u64,
}

impl LogExport {
    /// An export that queues records until its sender takes them.
    pub fn new(name: &'static str, exporter: Arc<OtlpExporter>) -> Self {
        Self {
            name,
            exporter,
            queue: Mutex::default(),
            changed: Notify::new(),
            sent: Notify::new(),
        }
    }

    /// Queues a record, or drops and counts it if the queue is full.
    pub fn push(&self, record: LogRecord, priority: Priority) {
        let size_bytes = record.size_bytes();
        let limit_bytes = match priority {
            Priority::Normal => MAX_QUEUED_BYTES - RESERVED_BYTES,
            Priority::High => MAX_QUEUED_BYTES,
        };
        let mut queue = self.queue.lock();
        if queue.size_bytes + size_bytes > limit_bytes {
            queue.counts.overflowed += 1;
            return;
        }
        queue.size_bytes += size_bytes;
        queue.records.push_back(record);
        let wakes_sender = queue.records.len() == 1 || queue.has_full_batch();
        drop(queue);
        if wakes_sender {
            self.changed.notify_one();
        }
    }

    pub fn counts(&self) -> RecordCounts {
        self.queue.lock().counts
    }

    /// Returns the sender, of which only one may be in use. `resource` describes the node.
    pub fn sender(self: &Arc<Self>, resource: Value) -> LogSender {
        self.queue.lock().is_flushing = false;
        let (resource, overflows) = (Arc::new(resource), LogSuppressor::default());
        LogSender { export: self.clone(), resource, overflows, seen_overflowed: 0 }
    }

    /// Waits until the sender has sent all records. After a second, it gives up with a warning.
    pub async fn flush(&self) {
        self.queue.lock().is_flushing = true;
        self.changed.notify_one();
        let emptied = async {
            while self.unsent_count() > 0 {
                self.sent.notified().await;
            }
        };
        if timeout(FLUSH_TIMEOUT, emptied).await.is_ok() {
            return;
        }
        let (log, records) = (self.name, self.unsent_count());
        warn!(log, records, "the node stops before the OTLP collector has accepted its last logs");
    }

    fn unsent_count(&self) -> usize {
        let queue = self.queue.lock();
        queue.records.len() + queue.sending_count
    }

    async fn wait_until(&self, condition: fn(&RecordQueue) -> bool) {
        let is_over = || condition(&self.queue.lock());
        while !is_over() {
            self.changed.notified().await;
        }
    }

    pub(super) fn take_batch(&self) -> Vec<LogRecord> {
        let mut queue = self.queue.lock();
        let (mut batch, mut batch_bytes) = (Vec::new(), 0);
        while batch.len() < MAX_BATCH_RECORDS
            && batch_bytes < MAX_BATCH_BYTES
            && let Some(record) = queue.records.pop_front()
        {
            batch_bytes += record.size_bytes();
            batch.push(record);
        }
        queue.size_bytes -= batch_bytes;
        queue.sending_count = batch.len();
        batch
    }

    async fn send(&self, batch: Vec<LogRecord>, resource: Arc<Value>) -> bool {
        let count = batch.len() as u64;
        let rejected = self.exporter.export_with(move || export_request(&resource, &batch)).await;
        let failed = rejected.map_or(count, |rejected| rejected.min(count));
        let mut queue = self.queue.lock();
        queue.sending_count = 0;
        queue.counts.failed += failed;
        queue.counts.exported += count - failed;
        drop(queue);
        self.sent.notify_one();
        rejected.is_some()
    }
}

impl LogSender {
    /// Waits until a record is queued.
    pub async fn wait_for_record(&self) {
        self.export.wait_until(|queue| !queue.records.is_empty()).await;
    }

    /// Collects and sends a batch, if a record is queued. Returns false if the export has failed.
    pub async fn send_batch(&mut self) -> bool {
        let export = &*self.export;
        if export.queue.lock().records.is_empty() {
            return true;
        }
        let collected = export.wait_until(|queue| queue.is_flushing || queue.has_full_batch());
        let _ = timeout(COLLECT_FOR, collected).await;
        let is_accepted = export.send(export.take_batch(), self.resource.clone()).await;
        let overflowed = export.counts().overflowed;
        if overflowed > self.seen_overflowed && self.overflows.is_news() {
            let (log, records) = (export.name, overflowed - self.seen_overflowed);
            warn!(log, records, "log records are dropped, because the OTLP queue is full");
        }
        self.seen_overflowed = overflowed;
        is_accepted
    }
}
