//! Applies the isolation of records to a share partition: when a member closes, and before it
//! gets them again.

use std::ops::Range;
use std::time::Duration;

use milena_cluster::time::MonotonicTime;
use milena_protocol::codec::Text;
use milena_protocol::ids::Offset;

use super::isolation::{ClosedRecords, Isolation, PAUSE_HOLDER, is_pause};
use super::machine::SharePartition;
use super::ranges::{Delivery, DeliveryPhase, RecordLock, count};
use super::rules::ShareRules;

/// How much each further close adds to the pause, up to the duration of a lock.
const PAUSE_STEP: Duration = Duration::from_millis(250);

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

/// Shortens a pause by up to half. A record that is always prefetched behind the bad one would
/// otherwise never come first.
fn jittered(pause: Duration, now: MonotonicTime, offset: Offset) -> Duration {
    let mix = |bits: u64| bits.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(32);
    let share = mix(mix(now.0) ^ offset.0.unsigned_abs()) % 512;
    pause * (513 + share as u32) / 1024
}
