//! The damage that this node knows of in its logs, and the counters of scrubbing and repair.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use milena_protocol::ids::Offset;
use milena_protocol::partition::TopicIdPartition;
use milena_reports::health::DamageReport;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The damage of a node.
#[derive(Debug, Default)]
pub struct DamageBoard {
    reports: Mutex<BTreeMap<TopicIdPartition, Vec<DamageReport>>>,
    /// Offsets that an operator has chosen to skip, until the next repair attempt takes them.
    skips: Mutex<BTreeMap<TopicIdPartition, Range<Offset>>>,
    /// Wakes the repair task.
    pub changed: Notify,
    /// Bytes that the scrubber has checked.
    pub scrubbed_bytes: AtomicU64,
    pub scrub_passes: AtomicU64,
    /// Repairs that were swapped in.
    pub repairs: AtomicU64,
    /// The number of offsets that an operator has skipped.
    pub skipped_offsets: AtomicU64,
}

impl DamageBoard {
    /// A number that grows whenever damage is repaired or skipped.
    pub fn changes(&self) -> u64 {
        self.repairs.load(Ordering::Relaxed) + self.skipped_offsets.load(Ordering::Relaxed)
    }

    /// All damaged ranges.
    pub fn reports(&self) -> Vec<DamageReport> {
        self.reports.lock().values().flatten().cloned().collect()
    }

    /// The damaged ranges of one log.
    pub fn reports_of(&self, log: TopicIdPartition) -> Vec<DamageReport> {
        self.reports.lock().get(&log).cloned().unwrap_or_default()
    }

    /// Replaces the damaged ranges of one log.
    pub fn publish(&self, log: TopicIdPartition, reports: Vec<DamageReport>) {
        if reports.is_empty() {
            self.reports.lock().remove(&log);
        } else {
            self.reports.lock().insert(log, reports);
        }
    }

    /// Allows the next repair attempt to skip these offsets, if it again finds no copy.
    pub fn request_skip(&self, log: TopicIdPartition, offsets: Range<Offset>) {
        self.skips.lock().insert(log, offsets);
        self.changed.notify_one();
    }

    /// Takes the requests of [`request_skip`](Self::request_skip).
    pub fn take_skips(&self) -> BTreeMap<TopicIdPartition, Range<Offset>> {
        std::mem::take(&mut self.skips.lock())
    }
}
