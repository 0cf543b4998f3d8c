//! The measurements of a run, to which all producers and consumers of a pipeline add.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::{Buf, Bytes};
use hdrhistogram::Histogram;
use milena::bench_parts::{CliError, CliResult, MIN_PERIOD_BYTES, Payloads, latency_histogram};
use tokio::time::Instant;

use crate::worker::WorkerResult;

/// The size of a record's value, in bytes.
const VALUE_BYTES: usize = 1024;
const STAMP_BYTES: usize = size_of::<u64>();

/// What the clients of a pipeline have measured in one run.
#[derive(Debug)]
pub struct PipelineTraffic {
    /// The records that the group has received, with their end-to-end latencies.
    pub received: WorkerResult,
    /// In microseconds, one for each acknowledged record.
    pub produce_latencies: Histogram<u64>,
}

impl PipelineTraffic {
    fn new(span: Duration) -> Self {
        Self { received: WorkerResult::new(span), produce_latencies: latency_histogram() }
    }
}

/// The current run.
pub struct Tally(Mutex<TallyState>);

struct TallyState {
    began_at: Instant,
    traffic: PipelineTraffic,
    failure: Option<CliError>,
    payloads: Payloads,
}

impl Tally {
    pub fn new() -> Self {
        let traffic = PipelineTraffic::new(Duration::ZERO);
        let payloads = Payloads::new(VALUE_BYTES - STAMP_BYTES, MIN_PERIOD_BYTES);
        Self(Mutex::new(TallyState { began_at: Instant::now(), traffic, failure: None, payloads }))
    }

    /// Starts a run. All records of the previous one must have arrived.
    pub fn begin(&self, span: Duration) {
        let mut state = self.lock();
        (state.began_at, state.traffic) = (Instant::now(), PipelineTraffic::new(span));
    }

    /// Returns a value that starts with its send time.
    pub fn stamp_value(&self, sent_at: Instant) -> Bytes {
        let mut state = self.lock();
        let (began_at, payload) = (state.began_at, state.payloads.next_value());
        drop(state);
        let nanos = sent_at.saturating_duration_since(began_at).as_nanos() as u64;
        [&nanos.to_be_bytes()[..], &payload[..]].concat().into()
    }

    pub fn count_acknowledged(&self, sent_at: Instant) {
        let us = sent_at.elapsed().as_micros() as u64;
        self.lock().traffic.produce_latencies.saturating_record(us);
    }

    pub fn count_received(&self, mut value: &[u8]) {
        let bytes = value.len() as u64;
        let Ok(nanos) = value.try_get_u64() else { return };
        let mut state = self.lock();
        let began_at = state.began_at;
        let received = &mut state.traffic.received;
        received.note(began_at, began_at + Duration::from_nanos(nanos));
        received.count += 1;
        received.bytes += bytes;
    }

    /// Fails the run. Only the first error is kept.
    pub fn fail(&self, error: impl Into<CliError>) {
        self.lock().failure.get_or_insert_with(|| error.into());
    }

    /// Returns the number of records that were both acknowledged and received.
    pub fn completed(&self) -> CliResult<u64> {
        let mut state = self.lock();
        let completed = state.traffic.received.count.min(state.traffic.produce_latencies.len());
        state.failure.take().map_or(Ok(completed), Err)
    }

    pub fn finish(&self) -> PipelineTraffic {
        std::mem::replace(&mut self.lock().traffic, PipelineTraffic::new(Duration::ZERO))
    }

    fn lock(&self) -> MutexGuard<'_, TallyState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_differ_after_their_stamp() {
        let (tally, now) = (Tally::new(), Instant::now());
        let (first, second) = (tally.stamp_value(now), tally.stamp_value(now));
        assert_eq!(first.len(), VALUE_BYTES);
        assert_ne!(first[STAMP_BYTES..], second[STAMP_BYTES..]);
    }
}
