//! Queues client metrics for a collector or a topic.
//!
//! Clients never wait for either. When the queue is full, the newest metrics are dropped and
//! counted.

use std::collections::VecDeque;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use milena_protocol::ids::Uuid;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The metrics of one message, in OpenTelemetry's binary form, with what the broker knows of the
/// client.
#[derive(Clone, Debug)]
pub struct PushedMetrics {
    pub client: Uuid,
    pub data: Bytes,
}

/// Metrics that wait for one destination.
#[derive(Debug, Default)]
pub struct MetricsOutbox {
    /// The limit of the queue, once a task consumes it.
    max_bytes: OnceLock<usize>,
    waiting: Mutex<(VecDeque<PushedMetrics>, usize)>,
    came: Notify,
    lost: AtomicU64,
}

impl MetricsOutbox {
    /// Starts queueing, for a task that will consume the metrics.
    pub fn open(&self, max_bytes: usize) {
        let _ = self.max_bytes.set(max_bytes);
    }

    /// Whether metrics are collected.
    pub fn is_open(&self) -> bool {
        self.max_bytes.get().is_some()
    }

    /// Queues metrics, if the outbox is open and not full.
    pub fn put(&self, metrics: &PushedMetrics) {
        let Some(max_bytes) = self.max_bytes.get() else { return };
        let (queue, bytes) = &mut *self.waiting.lock();
        if *bytes + metrics.data.len() > *max_bytes {
            self.lose(1);
            return;
        }
        *bytes += metrics.data.len();
        queue.push_back(metrics.clone());
        self.came.notify_one();
    }

    /// Waits for metrics and takes the oldest: at least one message, and further ones up to
    /// `limit_bytes`.
    pub async fn take(&self, limit_bytes: usize) -> Vec<PushedMetrics> {
        loop {
            let came = self.came.notified();
            let taken = self.take_now(limit_bytes);
            if !taken.is_empty() {
                return taken;
            }
            came.await;
        }
    }

    fn take_now(&self, limit_bytes: usize) -> Vec<PushedMetrics> {
        let (queue, bytes) = &mut *self.waiting.lock();
        let mut taken = Vec::new();
        let mut taken_bytes = 0;
        while let Some(next) = queue.front() {
            taken_bytes += next.data.len();
            if taken_bytes > limit_bytes && !taken.is_empty() {
                break;
            }
            *bytes -= next.data.len();
            taken.extend(queue.pop_front());
        }
        taken
    }

    /// Counts messages that were not delivered.
    pub fn lose(&self, messages: usize) {
        self.lost.fetch_add(messages as u64, Ordering::Relaxed);
    }

    /// The number of undelivered messages since startup.
    pub fn lost(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A hung collector must not exhaust the node's memory, and delivery resumes afterwards.
    #[tokio::test]
    async fn what_waits_has_a_limit() {
        let outbox = MetricsOutbox::default();
        let message = PushedMetrics { client: Uuid::ZERO, data: vec![0; 100].into() };
        outbox.put(&message);
        outbox.open(400);
        (0..6).for_each(|_| outbox.put(&message));
        assert_eq!(outbox.lost(), 2);
        assert_eq!(outbox.take(1).await.len(), 1, "one in any case");
        assert_eq!(outbox.take(200).await.len(), 2);
        outbox.put(&message);
        assert_eq!((outbox.take(usize::MAX).await.len(), outbox.lost()), (2, 2));
    }
}
