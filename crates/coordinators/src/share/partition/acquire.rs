//! Delivers records to a member.

use std::ops::Range;

use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::Offset;

use super::drops::DropReason;
use super::input::{AcquireMode, AcquireRequest, AcquiredRange, Acquisition, LogBatch, ReadRange};
use super::machine::SharePartition;
use super::ranges::{Delivery, DeliveryPhase, RecordLock, count, overlap};
use super::rules::ShareRules;

/// The maximum number of records of one batch that are delivered at a time. A larger batch is
/// delivered in parts, which bounds the number of ranges.
pub(super) const MAX_BATCH_RECORDS: i64 = 10_000;

#[derive(Default)]
struct AcquiredRecords {
    ranges: Vec<AcquiredRange>,
    records: i64,
    /// The size of the batches that contain them.
    bytes: usize,
    /// The size of the batches skipped since then, which would be wasted space in the response.
    skipped_bytes: usize,
    /// The most records in all, if a member has closed with some of them.
    limit: Option<i64>,
}

impl AcquiredRecords {
    fn add(&mut self, span: &Range<Offset>, delivery_count: i16, batch_size: i64) {
        self.records += count(span);
        let last = span.end.plus(-1);
        match self.ranges.last_mut() {
            Some(before)
                if before.last.plus(1) == span.start
                    && before.delivery_count == delivery_count
                    && before.last.0 - before.first.0 + 1 < batch_size =>
            {
                before.last = last;
            }
            _ => self.ranges.push(AcquiredRange { first: span.start, last, delivery_count }),
        }
    }
}

impl<R: ShareRules> SharePartition<R> {
    /// Returns the first available offset, or the first new one if the lock limit allows it.
    /// `upper` is the exclusive limit up to which the group may read. Returns `None` if there is
    /// nothing to deliver.
    pub fn next_offset(&self, upper: Offset) -> Option<Offset> {
        let blocked = self.waiting.blocked.first().filter(|_| !R::offers_only_eligible());
        let again = self.ranges.first_available().or(blocked).filter(|_| self.may_acquire());
        again.or(self.new_offset()).filter(|offset| *offset < upper)
    }

    fn new_offset(&self) -> Option<Offset> {
        (!self.settings.scans() && self.has_room()).then(|| self.ranges.end())
    }

    /// A scan can make more records available than the lock limit, which then applies here.
    pub(super) fn may_acquire(&self) -> bool {
        !self.settings.scans() || self.is_below_lock_limit()
    }

    /// Returns the range to read for a member. It ends early if other members hold the records that
    /// follow.
    pub fn next_range(
        &self,
        now: MonotonicTime,
        upper: Offset,
        request: &AcquireRequest,
    ) -> Option<ReadRange> {
        if request.has_others && self.may_acquire() {
            let again =
                self.ranges.available().find(|it| !it.1.is_returned_by(&request.member, now));
            let start = again.map(|(span, _)| span.start).or(self.new_offset());
            if let Some(start) = start.filter(|start| *start < upper) {
                let offsets = self.range_from(start, upper, request.max_records);
                return Some(ReadRange { offsets, leaves_returned: true });
            }
        }
        let start = self.next_offset(upper)?;
        let offsets = self.range_from(start, upper, request.max_records);
        Some(ReadRange { offsets, leaves_returned: false })
    }

    /// Returns the offsets to read in a range from [`Self::next_range`], if the group scans. They
    /// are in order, and at most as many as the member wants.
    pub fn eligible(
        &self,
        now: MonotonicTime,
        range: &ReadRange,
        request: &AcquireRequest,
    ) -> Vec<Range<Offset>> {
        let (mut left, mut spans) = (request.max_records.clamp(1, MAX_BATCH_RECORDS), Vec::new());
        for (span, delivery) in self.ranges.available() {
            let span = overlap(&(span.start..span.end.min(span.start.plus(left))), &range.offsets);
            let is_left = range.leaves_returned && delivery.is_returned_by(&request.member, now);
            if !span.is_empty() && !is_left {
                left -= count(&span);
                spans.push(span);
            }
            if left == 0 {
                break;
            }
        }
        spans
    }

    /// Returns the range from `start` that contains up to `max_records` available records.
    fn range_from(&self, start: Offset, upper: Offset, max_records: i64) -> Range<Offset> {
        if self.settings.scans() {
            return start..upper.min(self.ranges.end());
        }
        let (mut left, mut skipped) = (max_records.max(1), 0);
        let mut end = start;
        for (span, delivery) in self.ranges.within(start..self.ranges.end()) {
            if delivery.phase != DeliveryPhase::Available {
                skipped += count(&span);
                continue;
            }
            if skipped > max_records {
                return start..end;
            }
            end = span.end.min(span.start.plus(left));
            left -= count(&(span.start..end));
            if left == 0 {
                return start..end.min(upper);
            }
        }
        if self.has_room() && skipped <= max_records {
            end = self.ranges.end().plus(left);
        }
        start..end.min(upper)
    }

    /// Whether new records may be delivered.
    pub(super) fn has_room(&self) -> bool {
        self.is_below_lock_limit()
            && self.delay.held_until().is_none()
            && !self.has_too_many_retries()
            && !self.is_schedule_full()
    }

    pub(super) fn is_below_lock_limit(&self) -> bool {
        let (totals, limit) = (self.ranges.totals(), self.settings.max_record_locks);
        let unlocked = if self.settings.scans() { totals.available } else { 0 };
        // Records that await their dead letter must not accumulate without bound.
        R::has_room(totals.unfinished() - unlocked, limit) && totals.archiving < limit
    }

    /// Gives the member records from the batches that were read for it.
    pub(super) fn acquire(
        &mut self,
        now: MonotonicTime,
        wanted: &Acquisition,
    ) -> Vec<AcquiredRange> {
        let until = now.plus(self.settings.lock_duration);
        let lock = RecordLock { member: wanted.request.member.clone(), until };
        let mut acquired = AcquiredRecords::default();
        let mut read_end = wanted.range.offsets.start;
        for batch in &wanted.batches {
            let window_end = self.ranges.end();
            let is_next_new = read_end <= window_end && batch.end > window_end;
            if !self.settings.delay.is_zero() && is_next_new && batch.is_for_consumers {
                self.delay.hold_unless_due(now, self.origin, batch);
            }
            // The batch before may have been delivered in part.
            let can_begin = read_end <= window_end && (batch.first < window_end || self.has_room());
            if acquired.records >= wanted.request.max_records || !can_begin {
                // Records that compaction has removed would otherwise keep the window full.
                self.skip_compacted(read_end..batch.first.min(window_end));
                break;
            }
            // Compaction has removed what was between two batches.
            self.skip_compacted(read_end..batch.first);
            read_end = read_end.max(batch.end);
            if !batch.is_for_consumers {
                self.skip(batch.first..batch.end);
                continue;
            }
            if self.has_room() {
                let part_end = self.ranges.end().plus(MAX_BATCH_RECORDS);
                self.ranges.append(batch.end.min(part_end), Delivery::NEW);
            }
            if !self.acquire_from(now, batch, (wanted, &lock), &mut acquired) {
                break;
            }
        }
        acquired.ranges
    }

    /// Gives the member eligible records from the scattered batches that were read for it.
    pub(super) fn acquire_eligible(
        &mut self,
        now: MonotonicTime,
        wanted: &Acquisition,
    ) -> Vec<AcquiredRange> {
        let until = now.plus(self.settings.lock_duration);
        let lock = RecordLock { member: wanted.request.member.clone(), until };
        let mut acquired = AcquiredRecords::default();
        for batch in &wanted.batches {
            if !batch.is_for_consumers {
                for (span, delivery) in self.ranges.within(batch.first..batch.end) {
                    if delivery.phase == DeliveryPhase::Available && R::unblocks_after_compaction()
                    {
                        self.keys.finish(span);
                    }
                }
                // The scan has seen records there.
                self.skip_compacted(batch.first..batch.end.min(self.ranges.end()));
                continue;
            }
            let end = if R::acquires_only_what_was_read() { batch.end } else { self.ranges.end() };
            if acquired.records >= wanted.request.max_records
                || !self.may_acquire()
                || !self.acquire_from(
                    now,
                    &LogBatch { end, ..*batch },
                    (wanted, &lock),
                    &mut acquired,
                )
            {
                break;
            }
        }
        acquired.ranges
    }

    /// Drops the available and new offsets of a range. That is stored, or each later leader would
    /// report them again.
    fn skip_compacted(&mut self, span: Range<Offset>) {
        if span.is_empty() || span.start > self.ranges.end() {
            return;
        }
        self.ranges.append(span.end, Delivery::NEW);
        let is_available = |it: &Delivery| it.phase == DeliveryPhase::Available;
        if self.ranges.within(span.clone()).any(|(_, delivery)| is_available(delivery)) {
            self.note_drops_in(DropReason::Compacted, span.clone(), &is_available);
            self.skip(span.clone());
            self.store(span);
        }
    }

    /// Archives the available offsets in a range that has nothing to deliver. This is not stored
    /// immediately, because it can be rediscovered.
    fn skip(&mut self, span: Range<Offset>) {
        if span.is_empty() || span.start > self.ranges.end() {
            return;
        }
        self.ranges.update(span.clone(), |delivery| {
            if delivery.phase == DeliveryPhase::Available {
                *delivery = Delivery { count: delivery.count, ..Delivery::SKIPPED };
            }
        });
        self.ranges.append(span.end, Delivery::SKIPPED);
    }

    /// Acquires the available records of a batch, and returns whether the member may get more.
    fn acquire_from(
        &mut self,
        now: MonotonicTime,
        batch: &LogBatch,
        (wanted, lock): (&Acquisition, &RecordLock),
        acquired: &mut AcquiredRecords,
    ) -> bool {
        let span = batch.first..batch.end;
        if !self.closed.is_empty() {
            self.start_pauses(now, &span);
        }
        let leaves = |delivery: &Delivery| {
            wanted.range.leaves_returned && delivery.is_returned_by(&wanted.request.member, now)
        };
        let is_available = |(span, delivery): (Range<Offset>, &Delivery)| match delivery.phase {
            DeliveryPhase::Available if !leaves(delivery) => Some((span, delivery.count)),
            _ => None,
        };
        let available: Vec<(Range<Offset>, i16)> =
            self.ranges.within(span.clone()).filter_map(is_available).collect();
        if available.is_empty() {
            acquired.skipped_bytes += batch.bytes;
            return true;
        }
        // Skipped batches may make up at most half of a response.
        if acquired.records > 0 && acquired.skipped_bytes > acquired.bytes {
            return false;
        }
        acquired.bytes += batch.bytes;
        acquired.skipped_bytes = 0;
        for (mut found, before) in available {
            let alone = records_alone(before, self.settings.delivery_limit, count(&span));
            if alone.is_some() && acquired.records > 0 {
                return false;
            }
            let mut most = alone.unwrap_or(MAX_BATCH_RECORDS);
            if wanted.mode == AcquireMode::RecordLimit {
                most = most.min(wanted.request.max_records - acquired.records);
            }
            let mut is_isolated = false;
            if acquired.limit.is_some() || !self.closed.is_empty() {
                let fitting = self.closed.fit(&found, acquired.records, &mut acquired.limit);
                if fitting == 0 {
                    return false;
                }
                (most, is_isolated) = (most.min(fitting), fitting < count(&found));
            }
            found = overlap(&found, &(found.start..found.start.plus(most)));
            self.ranges.update(found.clone(), |delivery| {
                assert!(delivery.phase == DeliveryPhase::Available, "a record is acquired twice");
                *delivery = Delivery {
                    count: before.saturating_add(1),
                    phase: DeliveryPhase::Acquired(lock.clone()),
                    returned_by: None,
                };
            });
            acquired.add(&found, before.saturating_add(1), wanted.batch_size);
            let is_full = wanted.mode == AcquireMode::RecordLimit
                && acquired.records >= wanted.request.max_records;
            if alone.is_some() || is_isolated || is_full {
                return false;
            }
        }
        true
    }
}

/// Returns how many records of a frequently redelivered batch to deliver at once, in order to
/// isolate a poison record: half of them, then a quarter, and a single one on the last attempt.
/// Returns `None` if the batch has not been redelivered often.
fn records_alone(delivery_count: i16, limit: i16, batch_records: i64) -> Option<i64> {
    let (delivered, limit) = (i64::from(delivery_count), i64::from(limit));
    let often = (limit + 1).div_euclid(2).max(2);
    if delivered < often {
        return None;
    }
    if limit > 2 && delivered + 1 >= limit {
        return Some(1);
    }
    let halvings = u32::try_from(delivered - often + 1).unwrap_or(u32::MAX);
    Some(batch_records.checked_shr(halvings).unwrap_or(0).max(1))
}
