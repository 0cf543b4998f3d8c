//! Isolates a record that makes each member close.
//!
//! A close uses no attempt, because the member may never have seen what it held. It may also have
//! failed on one of those records. So from their second close on, they return in responses of half
//! the size, until each is delivered alone. One that members keep closing with then pauses before
//! each delivery, while the member finishes other records.
//!
//! None of this is stored, and none of it drops a record.

use std::collections::BTreeMap;
use std::ops::Range;

use milena_protocol::ids::Offset;

use super::ranges::{Delivery, DeliveryPhase, count, overlap};

/// The holder of a paused record's lock. It is too long for a Kafka client's member id.
pub(super) const PAUSE_HOLDER: &str = "no member (paused after repeated closes)";

/// The unfinished records that members held when they closed.
#[derive(Clone, Debug, Default)]
pub struct ClosedRecords(pub(super) BTreeMap<Offset, (Offset, Isolation)>);

#[derive(Clone, Copy, Debug)]
pub(super) struct Isolation {
    /// The most records of a response that contains one of them.
    pub(super) max_records: i64,
    /// The closes since they are delivered alone.
    pub(super) closes: u32,
    /// Whether they have yet to pause after the last of those.
    pub(super) needs_pause: bool,
}

impl ClosedRecords {
    /// Whether no record is isolated.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Splits a span into parts whose records are isolated alike, or not at all.
    pub(super) fn parts(&self, span: &Range<Offset>) -> Vec<(Range<Offset>, Option<Isolation>)> {
        let first = self.0.range(..=span.start).next_back().map_or(span.start, |(at, _)| *at);
        let (mut at, mut parts) = (span.start, Vec::new());
        for (start, (end, isolation)) in self.0.range(first.min(span.end)..span.end) {
            let found = overlap(&(*start..*end), span);
            if !found.is_empty() {
                parts.extend((at < found.start).then_some((at..found.start, None)));
                at = found.end;
                parts.push((found, Some(*isolation)));
            }
        }
        parts.extend((at < span.end).then_some((at..span.end, None)));
        parts
    }

    pub(super) fn set(&mut self, span: Range<Offset>, isolation: Isolation) {
        self.remove(span.clone());
        self.0.insert(span.start, (span.end, isolation));
    }

    pub(super) fn remove(&mut self, span: Range<Offset>) {
        while let Some((first, (end, isolation))) =
            self.0.range(..span.end).next_back().map(|(first, entry)| (*first, *entry))
            && end > span.start
        {
            self.0.remove(&first);
            self.0.extend((first < span.start).then_some((first, (span.start, isolation))));
            self.0.extend((span.end < end).then_some((span.end, (end, isolation))));
        }
    }

    /// Returns how many records from the start of a span fit into a response that has `taken`
    /// records, and lowers the response's `limit` to theirs.
    pub(super) fn fit(&self, span: &Range<Offset>, taken: i64, limit: &mut Option<i64>) -> i64 {
        let mut fitting = 0;
        for (part, isolation) in self.parts(span) {
            let lowered = isolation.map(|it| it.max_records).into_iter().chain(*limit).min();
            let room = lowered.unwrap_or(i64::MAX) - taken - fitting;
            if room <= 0 {
                break;
            }
            *limit = lowered;
            fitting += room.min(count(&part));
        }
        fitting
    }
}

/// Whether records are locked only to pause, so that the end of the lock is no failure.
pub(super) fn is_pause(delivery: &Delivery) -> bool {
    matches!(&delivery.phase, DeliveryPhase::Acquired(lock) if lock.member == PAUSE_HOLDER)
}
