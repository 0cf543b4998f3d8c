//! Moves records into the waiting lists, and out of them.
//!
//! A failed record waits once its failure is stored. Records that are due become available as far
//! as the lock limit allows, and before any new record.

use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::Offset;

use super::machine::SharePartition;
use super::offset_spans::OffsetSpans;
use super::ranges::{Delivery, DeliveryPhase};
use super::rules::ShareRules;
use super::scan_progress::MAX_LOOK_AHEAD;
use crate::share::batches::{runs, split};
use crate::share::state::{DeliveryState, StateBatch};

/// No new records are delivered while the waiting records and their ranges add up to this. However
/// retries split the ranges, the state then has hardly more batches, and fits into one response.
pub(super) const MAX_WAITING: i64 = 3_000_000;
/// The same for all waiting records and the holes between them. An undelivered record is not
/// stored, so in whatever order they finish, they leave at most half as many batches.
const MAX_HELD: i64 = 10_100_000;
/// No waits end while this many ranges are not stored, so that a write fits into one record.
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
        self.waiting.retries.merge(&batches);
        self.ranges.keep_from(self.waiting.first());
        for batch in batches {
            self.ranges.update(batch.span(), |delivery| *delivery = Delivery::WAITING);
            if !R::blocks_key_during_backoff() {
                self.keys.finish(batch.span());
            }
        }
    }

    pub(super) fn has_too_many_retries(&self) -> bool {
        let retries = &self.waiting.retries;
        retries.records().saturating_add(retries.len() as i64) >= MAX_WAITING
    }

    pub(super) fn is_schedule_full(&self) -> bool {
        let holes = || self.waiting.all().iter().map(|list| list.holes()).sum::<usize>() as i64;
        // The node shortens the look-ahead when it is short of memory.
        let limit = (MAX_HELD * self.scan.look_ahead / MAX_LOOK_AHEAD).max(MAX_HELD / 100);
        self.settings.has_delivery_times && self.waiting.records() >= limit - holes()
    }

    pub(super) fn has_few_unsaved(&self) -> bool {
        self.stored.spans() < MAX_UNSAVED_SPANS
    }

    /// Returns how many waiting records may become available.
    fn room(&self) -> i64 {
        let (totals, limit) = (self.ranges.totals(), self.settings.max_record_locks);
        let may_start = self.is_below_lock_limit() && self.has_few_unsaved();
        let taken = if self.settings.scans() { totals.available } else { totals.unfinished() };
        if may_start { (limit - taken).max(0) } else { 0 }
    }

    /// Returns when the next retry is due; `None` while it could not start.
    pub(super) fn next_retry_at(&self) -> Option<MonotonicTime> {
        let due_at = self.waiting.retries.next_due_at()?;
        (self.room() > 0).then(|| self.origin.instant_at(due_at))
    }

    /// Returns when the next scheduled record is due; `None` while it could not become available.
    pub(super) fn next_scheduled_at(&self) -> Option<MonotonicTime> {
        let due_at = self.waiting.scheduled.next_due_at()?;
        let may_start = self.room() > 0 && !self.has_too_many_retries();
        may_start.then(|| self.scan.clock.instant_at(due_at))
    }

    /// Admits the records whose wait is over.
    pub(super) fn end_waits(&mut self, now: MonotonicTime) {
        // Each of these replaces a finished record, so they need no room.
        if !self.keys.unblocked.is_empty() {
            self.keys.unblocked.sort_unstable();
            let unblocked = self.waiting.blocked.remove(&runs(self.keys.unblocked.drain(..)));
            self.make_available(unblocked);
        }
        if self.next_retry_at().is_some_and(|due_at| due_at <= now) {
            let due = self.waiting.retries.take_due(self.origin.wall_at(now), self.room());
            self.admit(due);
        }
        if self.next_scheduled_at().is_some_and(|due_at| due_at <= now) {
            let due = self.waiting.scheduled.take_due(self.scan.clock.wall_at(now), self.room());
            let times = due.iter().map(|batch| batch.failed_at);
            self.scan.latest_due = times.fold(self.scan.latest_due, Option::max);
            self.admit(due);
        }
        while let Some(first) = self.waiting.unscanned.first()
            && !self.settings.scans()
            && self.room() > 0
        {
            let span = first..first.plus(self.room());
            let next = self.waiting.unscanned.remove(&[span]);
            self.make_available(next);
        }
    }

    /// Makes due records available, unless they must wait for the scan or for their keys.
    pub(super) fn admit(&mut self, mut batches: Vec<StateBatch>) {
        if !self.settings.scans() {
            return self.make_available(batches);
        }
        batches.sort_unstable_by_key(|batch| batch.first);
        batches.iter_mut().for_each(|batch| batch.failed_at = None);
        let ahead = self.scan.end..Offset(i64::MAX);
        let (unscanned, scanned) = split(batches, &[ahead]);
        let blocked = runs(scanned.iter().flat_map(|batch| self.keys.blocked(batch.span())));
        let (blocked, eligible) = split(scanned, &blocked);
        self.waiting.unscanned.merge(&unscanned);
        self.waiting.blocked.merge(&blocked);
        self.make_available(eligible);
    }

    fn make_available(&mut self, batches: Vec<StateBatch>) {
        self.has_news |= !batches.is_empty();
        self.ranges.keep_from(Some(self.ranges.start()));
        for batch in batches {
            let available = Delivery { count: batch.delivery_count, ..Delivery::NEW };
            self.ranges.update(batch.span(), |delivery| {
                let is_waiting = matches!(delivery.phase, DeliveryPhase::Finished(_));
                assert!(is_waiting, "a waiting record has a second state");
                *delivery = available.clone();
            });
            // Records that a scan has just found follow the ranges.
            self.ranges.append(batch.first, Delivery::WAITING);
            self.ranges.append(batch.span().end, available);
        }
        self.ranges.keep_from(self.waiting.first());
    }
}
