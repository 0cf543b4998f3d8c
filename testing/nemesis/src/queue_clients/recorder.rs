//! What the clients of one queue share: its plan, a clock, the history, and counts of successes.

use std::collections::BTreeMap;
use std::fmt::{Arguments, Debug};
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::time::Duration;

use milena_client::client::Client;
use milena_client::error::ClientError;
use parking_lot::Mutex;

use super::plan::QueuePlan;
use crate::history::queue::{Delivery, DropReason, GroupKind, Micros, QueueAnomaly, QueueHistory};

pub const WRITES: &str = "jobs";
pub const COPIES: &str = "copies";
const RESTART_PAUSE: Duration = Duration::from_millis(200);

pub struct QueueRecorder {
    pub plan: QueuePlan,
    pub history: Mutex<QueueHistory>,
    /// [`WRITES`], [`COPIES`], and the confirmations of each group and each kind of worker.
    pub counts: Mutex<BTreeMap<&'static str, u64>>,
    /// The last error of each kind of client.
    pub errors: Mutex<BTreeMap<&'static str, String>>,
    /// The partitions that the topic has now.
    pub(super) partitions: AtomicI32,
    /// Whether the Rust workers must stay away.
    pub(super) are_workers_absent: AtomicBool,
    clock: Box<dyn Fn() -> Duration + Send + Sync>,
    last_instant: Mutex<Micros>,
}

/// What one client runs with.
pub struct QueueClient<'a> {
    pub client: &'a Client,
    pub recorder: &'a QueueRecorder,
    pub is_over: &'a dyn Fn() -> bool,
    /// Receives the lines of a simulation's transcript.
    pub trace: &'a dyn Fn(Arguments),
}

impl QueueRecorder {
    /// `clock` returns the time since the Unix epoch.
    pub fn new(plan: QueuePlan, clock: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        let deliveries = plan.groups.iter().map(|group| (*group, Vec::new())).collect();
        let history = Mutex::new(QueueHistory { deliveries, ..QueueHistory::default() });
        let (counts, errors, are_workers_absent, last_instant) = Default::default();
        let (partitions, clock) = (AtomicI32::new(plan.partitions), Box::new(clock));
        Self { plan, history, counts, errors, partitions, are_workers_absent, clock, last_instant }
    }

    pub fn partitions(&self) -> i32 {
        self.partitions.load(Ordering::Relaxed)
    }

    /// Records a series of `milena_share_dropped_records_total`, unless it is of another queue.
    pub fn note_drops(&self, partition: &str, (group, reason): (&str, &str), count: usize) {
        if let Some((group, reason)) = self.plan.kind_of(group).zip(DropReason::parse(reason)) {
            self.history.lock().drops.entry(group).or_default().note(partition, reason, count);
        }
    }

    /// Never returns an instant twice, so that events keep their order in simulated time.
    pub fn now(&self) -> Micros {
        let mut last = self.last_instant.lock();
        *last = (*last + 1).max((self.clock)().as_micros() as Micros);
        *last
    }

    /// Returns the index with which the delivery can be confirmed.
    pub fn deliver(&self, group: GroupKind, delivery: Delivery) -> usize {
        let mut history = self.history.lock();
        let deliveries = history.deliveries.entry(group).or_default();
        deliveries.push(delivery);
        deliveries.len() - 1
    }

    pub fn confirm(&self, group: GroupKind, index: usize, at: Micros) {
        let mut history = self.history.lock();
        let delivery = &mut history.deliveries.entry(group).or_default()[index];
        delivery.confirmed_at = Some(at);
        self.count(delivery.worker, 1);
        self.count(group.name(), 1);
    }

    pub fn count(&self, name: &'static str, more: usize) {
        *self.counts.lock().entry(name).or_default() += more as u64;
    }

    pub fn report(&self, anomaly: QueueAnomaly, evidence: impl Debug) {
        self.history.lock().violations.note(anomaly, evidence);
    }
}

impl QueueClient<'_> {
    /// Records an error, and waits before the next attempt.
    pub(super) async fn back_off(&self, role: &'static str, error: ClientError) {
        (self.trace)(format_args!("{role} fails: {error}"));
        if matches!(error, ClientError::Unreadable { .. }) {
            self.recorder.report(QueueAnomaly::Misread, &error);
        }
        self.recorder.errors.lock().insert(role, error.to_string());
        tokio::time::sleep(RESTART_PAUSE).await;
    }
}
