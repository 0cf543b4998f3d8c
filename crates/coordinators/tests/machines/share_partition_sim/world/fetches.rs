//! Members fetch, and what they get or miss is compared with the model.

use milena_cluster::time::MonotonicTime;
use milena_coordinators::share::partition::{
    AcquireMode, AcquireRequest, AcquiredRange, Acquisition, ShareInput, ShareRules,
};
use milena_protocol::ids::Offset;

use super::{SharePartitionSimulation, name};
use crate::share_partition_sim::model::Phase;
use crate::share_partition_sim::waits::ROUNDING_MS;

/// The maximum number of records in a batch of the log.
const LARGEST_BATCH: i64 = 12;

impl<R: ShareRules> SharePartitionSimulation<R> {
    pub(super) fn fetch(&mut self, member: usize) -> Result<(), String> {
        let mode = match self.rng.chance(500) {
            true => AcquireMode::RecordLimit,
            false => AcquireMode::BatchOptimized,
        };
        let request = AcquireRequest {
            member: name(member),
            has_others: self.rng.chance(700),
            max_records: self.rng.within(1, 30) as i64,
        };
        let batch_size = self.rng.within(1, 30) as i64;
        let mut before = None;
        let (now, upper) = (MonotonicTime(self.now), Offset(self.log.end));
        while let Some(range) = self.machine.next_range(now, upper, &request) {
            let from = range.offsets.start;
            if before.replace(from) == Some(from) {
                return Err(format!("a read from {from} leads nowhere"));
            }
            let most = self.rng.within(1, 8) as usize;
            let wanted = Acquisition {
                request: request.clone(),
                batches: self.log.read(range.offsets.clone(), most),
                range,
                batch_size,
                mode,
            };
            let end = self.machine.end();
            let acquired = self.step(ShareInput::Acquire(wanted.clone()), |_| {})?;
            let is_young = |at: &i64| self.log.is_record(*at) && self.now < self.due_at(*at, 0);
            if let Some(early) = (end.0..self.machine.end().0).find(is_young) {
                return Err(format!("{early} is delivered before its delay"));
            }
            if !acquired.is_empty() {
                return self.take(member, &wanted, end, &acquired);
            }
        }
        self.meet("window full");
        let end = self.model.entries.len() as i64;
        let is_available = |offset: &i64| {
            self.log.is_record(*offset) && self.model.entry(*offset).phase == Phase::Available
        };
        let missed = (0..end.min(self.machine.end().0)).find(is_available);
        let (open, archiving) = self.model.unfinished(&self.log, end);
        let is_full = open.max(archiving) >= self.model.settings.max_record_locks;
        let is_late = |offset: &i64| {
            let (entry, backoff) = (self.model.entry(*offset), self.model.settings.backoff);
            let Phase::Waiting(wait) = entry.phase else { return false };
            !is_full && wait.must_be_due(self.now, backoff, entry.count)
        };
        if let Some(missed) = missed.or_else(|| (0..end).find(is_late)) {
            return Err(format!("nothing to deliver, but {missed} is available"));
        }
        let next = self.machine.end().0;
        if !is_full && next < self.log.end {
            let is_delayed = !self.model.settings.delay.is_zero()
                && self.now < self.due_at(next, self.observed_since) + ROUNDING_MS;
            if !is_delayed {
                return Err(format!("nothing to deliver, but {next} is new"));
            }
            self.meet("delayed");
        }
        Ok(())
    }

    /// Returns the end of a record's delay, which starts no sooner than `not_before`.
    fn due_at(&self, offset: i64, not_before: u64) -> u64 {
        let delay = self.model.settings.delay.as_millis() as u64;
        self.log.appended_at[offset as usize].max(not_before) + delay
    }

    /// Checks that retries are not early, and makes them available in the model.
    fn start_retries(&mut self, acquired: &[AcquiredRange]) -> Result<(), String> {
        for offset in acquired.iter().flat_map(|range| range.first.0..=range.last.0) {
            let entry = self.model.entry(offset);
            let Phase::Waiting(wait) = entry.phase else { continue };
            if !wait.may_be_due(self.now, self.model.settings.backoff, entry.count) {
                return Err(format!("{offset} is delivered before its backoff, {entry:?}"));
            }
            let entry = &mut self.model.entries[offset as usize];
            (entry.phase, entry.returned_by) = (Phase::Available, None);
            self.meet("retried");
        }
        Ok(())
    }

    fn take(
        &mut self,
        member: usize,
        wanted: &Acquisition,
        end_before: Offset,
        acquired: &[AcquiredRange],
    ) -> Result<(), String> {
        let settings = self.model.settings;
        self.model.grow(self.machine.end().0);
        self.start_retries(acquired)?;
        let now = self.now;
        let is_available = |offset: &i64| {
            self.log.is_record(*offset) && self.model.entry(*offset).phase == Phase::Available
        };
        let is_returned = |offset: &i64| self.model.is_returned_by(now, member, *offset);
        let is_for_it = |offset: &i64| is_available(offset) && !is_returned(offset);
        let for_others = wanted.request.has_others;
        let end = self.machine.end().0;
        let lowest = (0..end).find(is_for_it).filter(|_| for_others);
        let lowest = lowest.or_else(|| (0..end).find(is_available));
        if lowest.is_some_and(|offset| is_returned(&offset)) && for_others {
            self.meet("returned");
        }
        if lowest != acquired.first().map(|range| range.first.0) {
            return Err(format!("{acquired:?} does not begin with {lowest:?}"));
        }
        let (mut total, mut before_last, mut last_batch) = (0, 0, None);
        for range in acquired {
            for offset in range.first.0..=range.last.0 {
                let entry = self.model.entry(offset);
                let is_free = self.log.is_record(offset) && entry.phase == Phase::Available;
                if !is_free || self.confirmed.contains(&offset) {
                    return Err(format!("{offset} is delivered, but {entry:?}"));
                }
                if range.delivery_count != entry.count + 1 {
                    return Err(format!("{offset} is delivered with a wrong count, {range:?}"));
                }
                let batch = self.log.batch_of(offset).ok_or("no batch")?;
                if last_batch.replace(batch.first) != Some(batch.first) {
                    before_last = total;
                }
                total += 1;
                self.check_parts(acquired, entry.count, batch.end.0 - batch.first.0)?;
            }
        }
        let counted = if wanted.mode == AcquireMode::RecordLimit { total - 1 } else { before_last };
        if counted >= wanted.request.max_records {
            return Err(format!("{total} records instead of {}", wanted.request.max_records));
        }
        let (open, archiving) = self.model.unfinished(&self.log, self.machine.end().0);
        let unfinished = open.max(archiving);
        if self.machine.end() > end_before
            && unfinished >= settings.max_record_locks + LARGEST_BATCH
        {
            return Err(format!("{unfinished} records are unfinished"));
        }
        let until = self.now + settings.lock_duration.as_millis() as u64;
        for range in acquired {
            self.meet(if range.delivery_count > 1 { "acquired again" } else { "acquired" });
            if range.delivery_count == settings.delivery_limit {
                self.meet("last delivery");
            }
            for offset in range.first.0..=range.last.0 {
                if let Some(entry) = self.model.entries.get_mut(offset as usize) {
                    entry.count += 1;
                    entry.phase = Phase::Acquired { member, until };
                    entry.returned_by = None;
                }
            }
            self.members[member].push(range.first.0..range.last.0 + 1);
        }
        Ok(())
    }

    /// Checks that frequently redelivered records are delivered separately, in ever smaller groups.
    fn check_parts(
        &mut self,
        acquired: &[AcquiredRange],
        delivered: i16,
        batch: i64,
    ) -> Result<(), String> {
        let limit = self.model.settings.delivery_limit;
        // Half of the deliveries, rounded up, are normal.
        let normal = ((limit + 1) / 2).max(2);
        if delivered < normal {
            return Ok(());
        }
        let mut most = batch;
        for _ in normal..=delivered {
            most = (most / 2).max(1);
        }
        if limit > 2 && delivered >= limit - 1 {
            most = 1;
        }
        self.meet("in parts");
        let [only] = acquired else { return Err(format!("{acquired:?} is not one part")) };
        match only.last.0 - only.first.0 < most {
            true => Ok(()),
            false => Err(format!("{only:?} has more than {most} records")),
        }
    }
}
