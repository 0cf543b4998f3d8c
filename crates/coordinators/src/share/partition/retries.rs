//! Records in their retry backoff.
//!
//! Once a failure is stored, its records move to a packed list. In the ranges they then look
//! finished, so they do not count towards the lock limit, and cost a fetch or an acknowledgement
//! nothing. Only the start and the writes must tell them from finished records. When they are due,
//! they become available as far as the lock limit allows, and before any new record.

use milena_cluster::time::MonotonicTime;

use super::machine::SharePartition;
use super::offset_spans::OffsetSpans;
use super::ranges::{Delivery, DeliveryPhase};
use super::rules::ShareRules;
use crate::share::state::{DeliveryState, StateBatch};

/// No new records are delivered while the waiting records and their ranges add up to this. However
/// retries split the ranges, the state then has hardly more batches, and fits into one response.
pub(super) const MAX_WAITING: i64 = 3_000_000;
/// No retries start while this many ranges are not stored, so that a write fits into one record.
const MAX_UNSAVED_SPANS: usize = 10_000;

impl<R: ShareRules> SharePartition<R> {
    /// Starts the backoff of the failures that the write with this number has stored.
    pub(super) fn start_backoff(&mut self, now: MonotonicTime, spans: &OffsetSpans, number: u64) {
        if self.ranges.totals().failed == 0 {
            return;
        }
        let stored = spans.iter().flat_map(|span| self.ranges.within(span));
        let failed = stored.filter(|(_, delivery)| delivery.phase == DeliveryPhase::Failed(number));
        let batches = failed.map(|(span, delivery)| StateBatch {
            first: span.start,
            last: span.end.plus(-1),
            state: DeliveryState::Available,
            delivery_count: delivery.count,
            failed_at: Some(self.origin.wall_at(now)),
        });
        let batches: Vec<StateBatch> = batches.collect();
        self.waiting.merge(&batches);
        self.ranges.keep_from(self.waiting.first());
        for batch in batches {
            self.ranges.update(batch.span(), |delivery| *delivery = Delivery::WAITING);
        }
    }

    pub(super) fn has_too_many_waiting(&self) -> bool {
        self.waiting.records().saturating_add(self.waiting.len() as i64) >= MAX_WAITING
    }

    /// Returns when the next retry is due; `None` while it could not start.
    pub(super) fn next_retry_at(&self) -> Option<MonotonicTime> {
        let due_at = self.waiting.next_due_at()?;
        let may_start = self.is_below_lock_limit() && self.stored.spans() < MAX_UNSAVED_SPANS;
        may_start.then(|| self.origin.instant_at(due_at))
    }

    /// Makes due records available, and returns whether there were any.
    pub(super) fn start_retries(&mut self, now: MonotonicTime) -> bool {
        if self.next_retry_at().is_none_or(|due_at| now < due_at) {
            return false;
        }
        let room = self.settings.max_record_locks - self.ranges.totals().unfinished();
        for batch in self.waiting.take_due(self.origin.wall_at(now), room) {
            self.ranges.update(batch.span(), |delivery| {
                let is_waiting = matches!(delivery.phase, DeliveryPhase::Finished(_));
                assert!(is_waiting, "a waiting record has a second state");
                *delivery = Delivery { count: batch.delivery_count, ..Delivery::NEW };
            });
        }
        self.ranges.keep_from(self.waiting.first());
        true
    }
}
