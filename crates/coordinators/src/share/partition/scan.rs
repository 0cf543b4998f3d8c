//! Learns the keys and delivery times of records, in the order of the log.
//!
//! Neither is stored. A leader scans the unfinished records first, and delivers only what it has
//! scanned. A change of the settings starts the scan again.

use std::ops::Range;

use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::{Offset, Timestamp};

use super::acquire::MAX_BATCH_RECORDS;
use super::drops::DropReason;
use super::input::{LogBatch, Scan, ScanRange};
use super::key_index::KeyIndex;
use super::machine::{LOAD_STEP, SharePartition};
use super::ranges::{Delivery, DeliveryPhase, count};
use super::rules::ShareRules;
use crate::share::batches::{split, without_times};
use crate::share::state::StateBatch;

/// The offsets in one scan. With key order, a longer one finds more records blocked that would not
/// be by the time of their delivery.
const ORDERED_SCAN_RECORDS: i64 = 256;
const SCAN_RECORDS: i64 = 1_000;

impl<R: ShareRules> SharePartition<R> {
    /// Returns the offsets to scan before `upper`, unless more than `wanted` records are available.
    pub fn next_scan(&self, upper: Offset, wanted: i64) -> Option<ScanRange> {
        let (start, available) = (self.scan_start(), self.ranges.totals().available);
        // Leaves room for the records that become due.
        let wanted = wanted.min(self.settings.max_record_locks / 2);
        if !self.may_scan() || start >= upper || available > wanted {
            return None;
        }
        let records = match self.settings.is_ordered {
            true => (wanted - available).max(ORDERED_SCAN_RECORDS).min(self.look_ahead_left()),
            false => SCAN_RECORDS,
        };
        let offsets = start..upper.min(start.plus(records));
        Some(ScanRange { offsets, generation: self.scan.generation })
    }

    fn scan_start(&self) -> Offset {
        self.scan.end.max(self.ranges.start())
    }

    pub(super) fn look_ahead_left(&self) -> i64 {
        self.scan.look_ahead - self.waiting.blocked.records()
    }

    pub(super) fn may_scan(&self) -> bool {
        self.settings.scans()
            && self.scan.awaited_write.is_none()
            && self.look_ahead_left() > 0
            && self.is_below_lock_limit()
            && self.has_few_unsaved()
            && (self.scan_start() < self.ranges.end() || self.has_room())
    }

    pub(super) fn scanned(&mut self, now: MonotonicTime, scan: &Scan) {
        let (start, ScanRange { offsets, generation }) = (self.scan_start(), &scan.range);
        if !self.may_scan() || *generation != self.scan.generation || offsets.start > start {
            return;
        }
        let (end, absent) = self.extent(now, &scan.batches);
        let mut found = self.waiting.unscanned.remove(std::slice::from_ref(&(start..end)));
        if end > self.ranges.end() {
            found.push(StateBatch::available(self.ranges.end()..end, 0));
        }
        let (absent, found) = split(found, &absent);
        let records_in = |span: Range<Offset>| {
            let index = |offset| scan.records.partition_point(|it| it.offset < offset);
            &scan.records[index(span.start)..index(span.end)]
        };
        if self.settings.is_ordered {
            let mut unfinished = self.in_delivery(start..end);
            unfinished.extend(found.iter().map(StateBatch::span));
            if !R::ignores_aborted_keys() {
                unfinished.extend(absent.iter().map(StateBatch::span));
            }
            unfinished.sort_unstable_by_key(|span| span.start);
            for record in unfinished.into_iter().flat_map(records_in) {
                if let Some(key) = record.key {
                    self.keys.push(record.offset, key);
                }
            }
        }
        let (wall, mut scheduled) = (self.scan.clock.wall_at(now), Vec::new());
        let is_timed =
            |it: &&StateBatch| self.settings.has_delivery_times && it.delivery_count == 0;
        for record in found.iter().filter(is_timed).flat_map(|it| records_in(it.span())) {
            if record.deliver_at > Some(wall) {
                let batch = StateBatch::available(record.offset..record.offset.plus(1), 0);
                scheduled.push(StateBatch { failed_at: record.deliver_at, ..batch });
            } else {
                self.scan.latest_due = self.scan.latest_due.max(record.deliver_at);
            }
        }
        self.waiting.scheduled.merge(&scheduled);
        let (_, due) = split(found, &scheduled.iter().map(StateBatch::span).collect::<Vec<_>>());
        self.scan.end = end;
        self.admit(due);
        self.ranges.append(end, Delivery::WAITING);
        for batch in &absent {
            let count = batch.delivery_count;
            self.ranges.update(batch.span(), |it| *it = Delivery { count, ..Delivery::SKIPPED });
        }
        let present: Vec<_> = scan.batches.iter().map(|batch| batch.first..batch.end).collect();
        for span in split(absent, &present).1.iter().map(StateBatch::span) {
            self.note_drop(DropReason::Compacted, span.clone(), count(&span));
            self.store(span);
        }
        self.scan_from(end);
    }

    /// Returns how far these batches take the scan, and the offsets that have nothing to deliver.
    fn extent(&mut self, now: MonotonicTime, batches: &[LogBatch]) -> (Offset, Vec<Range<Offset>>) {
        let (start, mut absent) = (self.scan_start(), Vec::new());
        let mut end = start;
        for batch in batches.iter().filter(|batch| batch.end > start) {
            let is_new = batch.end > self.ranges.end();
            if !self.settings.delay.is_zero() && is_new && batch.is_for_consumers {
                self.delay.hold_unless_due(now, self.origin, batch);
            }
            let is_held = is_new && !self.has_room();
            let limit = if is_held { self.ranges.end().max(end) } else { batch.end };
            let first =
                if batch.is_for_consumers { batch.first.max(end).min(limit) } else { limit };
            absent.extend((end < first).then_some(end..first));
            end = limit.min(first.plus(MAX_BATCH_RECORDS));
            if end < batch.end {
                break;
            }
        }
        (end, absent)
    }

    /// Returns the records that hold their keys without waiting for the scan, in any order.
    fn in_delivery(&self, span: Range<Offset>) -> Vec<Range<Offset>> {
        let open = self.ranges.within(span.clone()).filter(|(_, it)| it.phase.holds_key());
        let retries = self.waiting.retries.within(span).map(|batch| batch.span());
        open.map(|(span, _)| span).chain(retries).collect()
    }

    /// Continues the scan at the next unfinished record, so that finished ones are not read.
    fn scan_from(&mut self, offset: Offset) {
        let rest = offset..self.ranges.end();
        let open = self.ranges.within(rest.clone()).find(|(_, it)| it.phase.holds_key());
        let retry = self.waiting.retries.within(rest).next().map(|batch| batch.first);
        let firsts = [open.map(|(span, _)| span.start), retry, self.waiting.unscanned.first()];
        self.scan.end = firsts.into_iter().flatten().min().unwrap_or(self.ranges.end());
    }

    /// Forgets all keys and delivery times. Members keep the records that they hold.
    pub(super) fn restart_scan(&mut self) {
        for list in [&mut self.waiting.scheduled, &mut self.waiting.blocked] {
            let old = list.take_all();
            let mut batches = without_times(old.iter()).peekable();
            while batches.peek().is_some() {
                self.waiting.unscanned.merge(&batches.by_ref().take(LOAD_STEP).collect::<Vec<_>>());
            }
        }
        self.keys = KeyIndex::default();
        self.scan.generation += 1;
        (self.scan.end, self.scan.latest_due) = (self.ranges.start(), None);
        self.has_news = true;
        if self.settings.scans() {
            self.readmit(self.ranges.start()..self.ranges.end());
        }
    }

    /// Takes back the available records of a range that are not eligible.
    pub(super) fn readmit(&mut self, span: Range<Offset>) {
        let all = self.ranges.within(span).filter(|(_, it)| it.phase == DeliveryPhase::Available);
        let all: Vec<_> = all.map(|(span, it)| StateBatch::available(span, it.count)).collect();
        self.ranges.keep_from(Some(self.ranges.start()));
        for batch in &all {
            self.ranges.update(batch.span(), |delivery| *delivery = Delivery::WAITING);
        }
        self.admit(all);
        self.scan.awaited_write = Some(self.next_write());
    }

    pub(super) fn set_wall_clock(&mut self, now: MonotonicTime, wall: Timestamp) {
        if !R::follows_wall_clock() {
            return;
        }
        (self.scan.clock.instant, self.scan.clock.wall) = (now, wall);
        if self.ranges.totals().available == 0 && self.waiting.blocked.len() == 0 {
            self.scan.latest_due = None;
        }
        // The clock was set back, so an undelivered record may have ceased to be due.
        if Some(wall) < self.scan.latest_due {
            self.restart_scan();
        }
    }
}
