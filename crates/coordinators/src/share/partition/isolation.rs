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
use std::time::Duration;

use milena_cluster::time::MonotonicTime;
use milena_protocol::codec::Text;
use milena_protocol::ids::Offset;

use super::machine::SharePartition;
use super::ranges::{Delivery, DeliveryPhase, RecordLock, count, overlap};
use super::rules::ShareRules;

/// The holder of a paused record's lock. It is too long for a Kafka client's member id.
const PAUSE_HOLDER: &str = "no member (paused after repeated closes)";
/// How much each further close adds to the pause, up to the duration of a lock.
const PAUSE_STEP: Duration = Duration::from_millis(250);

/// The unfinished records that members held when they closed.
#[derive(Clone, Debug, Default)]
pub struct ClosedRecords(BTreeMap<Offset, (Offset, Isolation)>);

#[derive(Clone, Copy, Debug)]
struct Isolation {
    /// The most records of a response that contains one of them.
    max_records: i64,
    /// The closes since they are delivered alone.
    closes: u32,
    /// Whether they have yet to pause after the last of those.
    needs_pause: bool,
}

impl ClosedRecords {
    /// Whether no record is isolated.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Splits a span into parts whose records are isolated alike, or not at all.
    fn parts(&self, span: &Range<Offset>) -> Vec<(Range<Offset>, Option<Isolation>)> {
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

    fn set(&mut self, span: Range<Offset>, isolation: Isolation) {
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

impl<R: ShareRules> SharePartition<R> {
    /// Returns what [`Self::resume_isolation`] needs if the state is loaded again.
    pub fn closed_records(&self) -> ClosedRecords {
        let is_open = |span: Range<Offset>| {
            let is_finished = |it: &Delivery| matches!(it.phase, DeliveryPhase::Finished(_));
            span.end > self.ranges.end() || self.ranges.within(span).any(|(_, it)| !is_finished(it))
        };
        let open = self.closed.0.iter().filter(|(first, (end, _))| is_open(**first..*end));
        ClosedRecords(open.map(|(first, entry)| (*first, *entry)).collect())
    }

    /// Continues an isolation. It is harmless if the records have been finished since.
    pub fn resume_isolation(&mut self, closed: ClosedRecords) {
        self.closed = closed;
    }

    /// Returns the records that pause after repeated closes, and until when.
    pub fn paused(&self) -> Vec<(Range<Offset>, MonotonicTime)> {
        let all = self.ranges.within(self.ranges.start()..self.ranges.end());
        let paused = all.filter_map(|(span, delivery)| match &delivery.phase {
            DeliveryPhase::Acquired(lock) if is_pause(delivery) => Some((span, lock.until)),
            _ => None,
        });
        paused.collect()
    }

    /// Notes that a member closes while it holds these records.
    pub(super) fn isolate(&mut self, held: &[Range<Offset>]) {
        if held.is_empty() || !R::isolates_after_close() {
            return;
        }
        self.closed = self.closed_records();
        let records: i64 = held.iter().map(count).sum();
        for span in held {
            for (part, before) in self.closed.parts(span) {
                let closes = before
                    .filter(|it| it.max_records == 1)
                    .map_or(0, |it| it.closes.saturating_add(1));
                // A single close is ordinary, as in a deployment.
                let max_records =
                    before.map_or(i64::MAX, |it| (it.max_records.min(records) / 2).max(1));
                self.closed.set(part, Isolation { max_records, closes, needs_pause: closes > 0 });
            }
        }
    }

    /// Starts the pauses that are due in a span. They start only when a member would get the
    /// records, because it may take any time to restart.
    pub(super) fn start_pauses(&mut self, now: MonotonicTime, span: &Range<Offset>) {
        self.closed.remove(Offset::ZERO..self.ranges.start());
        for (part, isolation) in self.closed.parts(span) {
            let Some(isolation) = isolation.filter(|it| it.needs_pause) else { continue };
            for offset in (part.start.0..part.end.0).map(Offset) {
                let found = self.ranges.around(offset);
                if found.is_none_or(|(_, it)| it.phase != DeliveryPhase::Available) {
                    continue;
                }
                let full = (PAUSE_STEP * isolation.closes).min(self.settings.lock_duration);
                let until = now.plus(jittered(full, now, offset));
                let lock = RecordLock { member: Text::from_static(PAUSE_HOLDER), until };
                self.ranges.update(offset..offset.plus(1), |delivery| {
                    *delivery = Delivery {
                        count: delivery.count.saturating_add(1),
                        phase: DeliveryPhase::Acquired(lock.clone()),
                        returned_by: None,
                    };
                });
                self.closed
                    .set(offset..offset.plus(1), Isolation { needs_pause: false, ..isolation });
                // The read may have ended before the records that the member can get instead.
                self.has_news = true;
            }
        }
    }
}

/// Whether records are locked only to pause, so that the end of the lock is no failure.
pub(super) fn is_pause(delivery: &Delivery) -> bool {
    matches!(&delivery.phase, DeliveryPhase::Acquired(lock) if lock.member == PAUSE_HOLDER)
}

/// Shortens a pause by up to half. A record that is always prefetched behind the bad one would
/// otherwise never come first.
fn jittered(pause: Duration, now: MonotonicTime, offset: Offset) -> Duration {
    let mix = |bits: u64| bits.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(32);
    let share = mix(mix(now.0) ^ offset.0.unsigned_abs()) % 512;
    pause * (513 + share as u32) / 1024
}
