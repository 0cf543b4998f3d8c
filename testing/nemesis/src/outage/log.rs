//! Turns the successes of the probes into the outages between them.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

use crate::history::outages::{HealthSample, Operation, Outage, OutageHistory};
use crate::history::recorder::HistoryRecorder;

/// A shorter gap between two successes is not recorded.
pub(super) const SHORTEST_OUTAGE: Duration = Duration::from_secs(1);

pub(super) struct OutageLog {
    clock: HistoryRecorder,
    probe_count: usize,
    succeeded_at: Mutex<BTreeMap<(i32, Operation), Duration>>,
    history: Mutex<OutageHistory>,
}

impl OutageLog {
    pub fn new(clock: HistoryRecorder, probe_count: usize) -> Self {
        Self { clock, probe_count, succeeded_at: Mutex::default(), history: Mutex::default() }
    }

    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.clock.now().0)
    }

    pub fn record_success(&self, partition: i32, operation: Operation) {
        let now = self.now();
        let last = self.succeeded_at.lock().insert((partition, operation), now);
        if let Some(last) = last.filter(|last| *last + SHORTEST_OUTAGE <= now) {
            self.history.lock().outages.push(Outage { partition, operation, time: last..now });
        }
    }

    pub fn record_health(&self, began: Duration, has_passed: bool) {
        self.history.lock().health.push(HealthSample { time: began..self.now(), has_passed });
    }

    /// Returns whether every probe has succeeded since a time.
    pub fn have_all_succeeded(&self, since: Duration) -> bool {
        self.succeeded_at.lock().values().filter(|at| **at >= since).count() == self.probe_count
    }

    /// Returns the history, in which the outages that still last end now.
    pub fn close(&self) -> OutageHistory {
        let probes = self.succeeded_at.lock().clone().into_keys();
        probes.for_each(|(partition, operation)| self.record_success(partition, operation));
        self.history.lock().clone()
    }
}
