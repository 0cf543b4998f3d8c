//! Members fetch, and what they get or miss is compared with the model.

use milena_cluster::time::MonotonicTime;
use milena_coordinators::share::partition::{
    AcquireMode, AcquireRequest, AcquiredRange, Acquisition, LogBatch, ReadRange, ScanRange,
    ShareInput, ShareRules,
};
use milena_protocol::ids::Offset;

use super::{SharePartitionSimulation, name};
use crate::share_partition_sim::log::LARGEST_BATCH;
use crate::share_partition_sim::model::{PAUSED, Phase};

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
        let (now, upper) = (MonotonicTime(self.now), Offset(self.log.end));
        let mut before = None;
        loop {
            let scan = self.machine.next_scan(upper, request.max_records);
            if let Some(range) = scan.clone() {
                self.scan(range)?;
            }
            let range = self.machine.next_range(now, upper, &request);
            if scan.is_none() && range.is_none() {
                return self.check_waiting();
            }
            let reads = Some((scan, range.clone()));
            if before == reads {
                return Err(format!("a fetch spins: {reads:?}"));
            }
            before = reads;
            let Some(range) = range else { continue };
            let batches = self.read(&range, &request);
            let wanted = Acquisition { request: request.clone(), batches, range, batch_size, mode };
            if self.model.settings.scans() && self.rng.chance(100) {
                self.leader.slow_read = Some((member, wanted));
                return Ok(());
            }
            if self.acquire(member, &wanted, self.model.settings.scans())? {
                return Ok(());
            }
        }
    }

    fn scan(&mut self, range: ScanRange) -> Result<(), String> {
        // Another fetch scans the same range, and may get further.
        if self.rng.chance(200) {
            self.leader.slow_scan = Some(self.log.scan(&mut self.rng, range.clone()));
        }
        let scan = self.log.scan(&mut self.rng, range);
        self.step(ShareInput::Scanned(scan), |_| {}).map(drop)
    }

    /// Reads as much as fits into a response of a random size.
    fn read(&mut self, range: &ReadRange, request: &AcquireRequest) -> Vec<LogBatch> {
        let most = self.rng.within(1, 8) as usize;
        if !self.model.settings.scans() {
            return self.log.read(range.offsets.clone(), most);
        }
        let spans = self.machine.eligible(MonotonicTime(self.now), range, request);
        let mut batches = self.log.read_scattered(&spans, self.rng.chance(500));
        batches.truncate(most);
        batches
    }

    pub(super) fn end_slow_read(&mut self) -> Result<(), String> {
        if let Some((member, wanted)) = self.leader.slow_read.take() {
            self.meet("slow read");
            self.acquire(member, &wanted, true)?;
        } else if let Some(scan) = self.leader.slow_scan.take() {
            self.meet("slow scan");
            self.step(ShareInput::Scanned(scan), |_| {})?;
        }
        Ok(())
    }

    /// Returns whether the member got records.
    fn acquire(
        &mut self,
        member: usize,
        wanted: &Acquisition,
        is_scattered: bool,
    ) -> Result<bool, String> {
        let input = if is_scattered { ShareInput::AcquireEligible } else { ShareInput::Acquire };
        let end = self.machine.end();
        let mut pauses = Ok(());
        let acquired = self.step(input(wanted.clone()), |world| pauses = world.note_pauses())?;
        pauses?;
        if acquired.is_empty() {
            return Ok(false);
        }
        self.start_retries(&acquired)?;
        if !self.leader.has_scanned {
            self.check_lowest(member, wanted, &acquired)?;
            self.check_isolation(&acquired)?;
        }
        self.check_response(wanted, &acquired)?;
        self.take(member, &acquired)?;
        let (open, archiving) = self.model.unfinished(&self.log, self.machine.end().0);
        let locks = if self.leader.has_scanned { self.model.locks() } else { open.max(archiving) };
        let is_limited =
            is_scattered || (end.0..self.machine.end().0).any(|at| self.log.is_record(at));
        if is_limited && locks >= self.model.settings.max_record_locks + LARGEST_BATCH {
            return Err(format!("{locks} records are unfinished"));
        }
        Ok(true)
    }

    /// Checks the pauses that have begun, and adds them to the model.
    fn note_pauses(&mut self) -> Result<(), String> {
        for (span, MonotonicTime(until)) in self.machine.paused() {
            for offset in span.start.0..span.end.0 {
                let (entry, phase) =
                    (self.model.entry(offset), Phase::Acquired { member: PAUSED, until });
                if entry.phase == phase {
                    continue;
                }
                let is_free = matches!(entry.phase, Phase::Available | Phase::Waiting(_));
                let latest = self.now + self.model.settings.lock_duration.as_millis() as u64;
                if !is_free || self.model.closes.get(&offset) < Some(&3) || until > latest {
                    return Err(format!("Q8: {offset} pauses until {until}, but {entry:?}"));
                }
                let entry = &mut self.model.entries[offset as usize];
                (entry.count, entry.phase) = (entry.count + 1, phase);
                (entry.returned_by, entry.was_delivered) = (None, true);
                self.meet("paused");
            }
        }
        Ok(())
    }

    fn check_isolation(&mut self, acquired: &[AcquiredRange]) -> Result<(), String> {
        let offsets = || acquired.iter().flat_map(|range| range.first.0..=range.last.0);
        let Some(most) = offsets().filter_map(|at| self.model.entry(at).max_records).min() else {
            return Ok(());
        };
        self.meet("isolated");
        match offsets().count() as i64 <= most {
            true => Ok(()),
            false => Err(format!("Q8: {acquired:?} has more than {most} records")),
        }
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

    /// Checks that a member gets the first record that is available to it.
    fn check_lowest(
        &mut self,
        member: usize,
        wanted: &Acquisition,
        acquired: &[AcquiredRange],
    ) -> Result<(), String> {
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
        Ok(())
    }

    fn check_response(
        &mut self,
        wanted: &Acquisition,
        acquired: &[AcquiredRange],
    ) -> Result<(), String> {
        let (mut total, mut before_last, mut last_batch) = (0, 0, None);
        for range in acquired {
            for offset in range.first.0..=range.last.0 {
                let batch =
                    wanted.batches.iter().find(|it| (it.first.0..it.end.0).contains(&offset));
                let batch = batch.ok_or_else(|| format!("Q5: {offset} is not in the response"))?;
                let entry = self.model.entry(offset);
                let is_free = self.log.is_record(offset) && entry.phase == Phase::Available;
                if !is_free || self.confirmed.contains(&offset) {
                    return Err(format!("{offset} is delivered, but {entry:?}"));
                }
                if range.delivery_count != entry.count + 1 {
                    return Err(format!("{offset} is delivered with a wrong count, {range:?}"));
                }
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
        Ok(())
    }

    fn take(&mut self, member: usize, acquired: &[AcquiredRange]) -> Result<(), String> {
        let settings = self.model.settings;
        let until = self.now + settings.lock_duration.as_millis() as u64;
        for range in acquired {
            self.meet(if range.delivery_count > 1 { "acquired again" } else { "acquired" });
            if range.delivery_count == settings.delivery_limit {
                self.meet("last delivery");
            }
            for offset in range.first.0..=range.last.0 {
                self.check_eligible(offset)?;
                if let Some(entry) = self.model.entries.get_mut(offset as usize) {
                    entry.count += 1;
                    entry.phase = Phase::Acquired { member, until };
                    (entry.returned_by, entry.was_delivered) = (None, true);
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
