//! A share partition, its members and the share coordinator under faults, compared with the model.

use std::ops::Range;
use std::time::Duration;

use milena_base::collections::{OrdMap, OrdSet};
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_coordinators::share::partition::{
    AcknowledgeId, AcknowledgeType, Acknowledgement, AcquireMode, AcquireRequest, AcquiredRange,
    Acquisition, AppendTimes, ShareInput, ShareOutput, SharePartition, SharePartitionStart,
    ShareRules, ShareSettings,
};
use milena_coordinators::share::state::ShareStateChange;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, Timestamp};
use milena_seeds::Rng;
use milena_seeds::simulation::Report;

use crate::share_partition_sim::letters::DeadLetterTracker;
use crate::share_partition_sim::log::SimulatedLog;
use crate::share_partition_sim::model::{Model, Phase};
use crate::share_partition_sim::store::StateStore;
use crate::share_partition_sim::waits::{ROUNDING_MS, random_backoff, random_wait};

/// The number of steps with faults.
const BAD_STEPS: usize = 300;
/// The number of fault-free rounds within which all records must be finished.
const HEALING_ROUNDS: usize = 2_000;
const MEMBERS: usize = 4;
/// The maximum number of records in a batch of the log.
const LARGEST_BATCH: i64 = 12;

struct Request {
    member: usize,
    acknowledgements: Vec<Acknowledgement>,
    /// The records that the member had, with their delivery counts.
    held: Vec<(i64, i16, AcknowledgeType)>,
}

pub struct SharePartitionSimulation<R: ShareRules> {
    rng: Rng,
    now: u64,
    log: SimulatedLog,
    store: StateStore,
    machine: SharePartition<R>,
    model: Model,
    /// The records that each member believes it holds.
    members: [Vec<Range<i64>>; MEMBERS],
    requests: OrdMap<u64, Request>,
    last_request: u64,
    write: Option<ShareStateChange>,
    letters: DeadLetterTracker,
    /// Records that a member has finished, or that were delivered too often.
    ended: OrdSet<i64>,
    /// Records whose completion was confirmed to a member.
    confirmed: OrdSet<i64>,
    /// Since when the leader has timed all appends with the current delay.
    observed_since: u64,
    is_traced: bool,
    report: Report,
}

fn settings(rng: &mut Rng) -> ShareSettings {
    ShareSettings {
        max_record_locks: rng.within(5, 60) as i64,
        delivery_limit: rng.within(2, 8) as i16,
        lock_duration: Duration::from_secs(30),
        may_renew: !rng.chance(200),
        is_committed_only: false,
        has_dead_letters: rng.chance(700),
        backoff: random_backoff(rng),
        delay: random_wait(rng, 300),
    }
}

fn clock(now: u64) -> ClockReading {
    ClockReading { instant: MonotonicTime(now), wall: Timestamp(now as i64) }
}

fn name(member: usize) -> Text {
    format!("m{member}").into()
}

impl<R: ShareRules> SharePartitionSimulation<R> {
    pub fn new(seed: u64, is_traced: bool) -> Self {
        let mut rng = Rng::new(seed);
        let settings = settings(&mut rng);
        let mut store = StateStore::default();
        let state = store.read(true);
        let begin = SharePartitionStart {
            state,
            start: Offset::ZERO,
            log: Offset::ZERO..Offset::ZERO,
            settings,
            now: clock(0),
            append_times: AppendTimes::default(),
        };
        Self {
            rng,
            now: 1_000,
            log: SimulatedLog::default(),
            store,
            machine: SharePartition::begin(begin),
            model: Model::new(settings),
            members: Default::default(),
            requests: OrdMap::new(),
            last_request: 0,
            write: None,
            letters: DeadLetterTracker::default(),
            ended: OrdSet::new(),
            confirmed: OrdSet::new(),
            observed_since: 0,
            is_traced,
            report: Report::default(),
        }
    }

    /// Runs with faults, then without.
    pub fn run(&mut self) -> Result<(), String> {
        for _ in 0..BAD_STEPS {
            self.chance()?;
        }
        for _ in 0..HEALING_ROUNDS {
            if self.machine.start().0 == self.log.end && self.write.is_none() {
                return self.check_all_ended();
            }
            self.heal()?;
        }
        Err(format!("{} of {} is never finished", self.machine.start(), self.log.end))
    }

    pub fn report(self) -> Report {
        Report { millis: self.now, ..self.report }
    }

    fn trace(&mut self, line: impl FnOnce() -> String) {
        if self.is_traced {
            let line = format!("{:>8} {}", self.now, line());
            self.report.transcript.push(line);
        }
    }

    fn meet(&mut self, what: &'static str) {
        *self.report.met.entry(what).or_default() += 1;
    }

    fn chance(&mut self) -> Result<(), String> {
        let member = self.rng.below(MEMBERS as u64) as usize;
        match self.rng.below(100) {
            0..20 => {
                self.log.append(&mut self.rng, self.now);
                self.report_log_end()
            }
            20..45 => self.fetch(member),
            45..70 => self.acknowledge(member),
            70..85 => self.end_write(),
            85..92 => {
                let most = if self.rng.chance(200) { 40_000 } else { 3_000 };
                self.pass_time(most)
            }
            92 | 93 => self.leave(member),
            94 => {
                // A consumer hangs.
                self.members[member].clear();
                Ok(())
            }
            95 => self.change_leader(),
            96 => self.delete_records(),
            97 => self.configure(),
            _ => self.end_letters(),
        }
    }

    fn report_log_end(&mut self) -> Result<(), String> {
        if !self.model.settings.delay.is_zero() {
            self.step(ShareInput::LogEnd(Offset(self.log.end)), |_| {})?;
        }
        Ok(())
    }

    /// Runs one fault-free round in which every member accepts what it receives.
    fn heal(&mut self) -> Result<(), String> {
        if self.write.is_some() {
            self.finish_write(true, true)?;
        }
        for member in 0..MEMBERS {
            self.fetch(member)?;
            let held = std::mem::take(&mut self.members[member]);
            for span in held {
                self.send(member, vec![acknowledgement(span, AcknowledgeType::Accept)])?;
            }
        }
        if self.write.is_some() {
            self.finish_write(true, true)?;
        }
        self.write_letters(true)?;
        self.pass_time(5_000)
    }

    /// Steps the machine. The model is updated before the outputs are checked.
    fn step(
        &mut self,
        input: ShareInput,
        follow: impl FnOnce(&mut Self),
    ) -> Result<Vec<AcquiredRange>, String> {
        self.trace(|| format!("{input:?}"));
        let mut outputs = Vec::new();
        self.machine.step(MonotonicTime(self.now), input, &mut outputs);
        self.machine.check_invariants();
        self.report.steps += 1;
        follow(self);
        let mut acquired = Vec::new();
        for output in outputs {
            self.trace(|| format!("  {output:?}"));
            match output {
                ShareOutput::Acquired(ranges) => acquired = ranges,
                ShareOutput::Acknowledged(id, result) => self.on_response(id, result)?,
                ShareOutput::Write(change) => {
                    if self.write.replace(change).is_some() {
                        return Err("two writes at a time".to_owned());
                    }
                    self.model.write();
                }
                ShareOutput::WriteLetters(letters) => {
                    self.letters.begin(letters, &self.model, &self.store)?;
                }
                ShareOutput::Wake => {}
                ShareOutput::Retire(code) => return Err(format!("retired: {code:?}")),
            }
        }
        Ok(acquired)
    }

    fn fetch(&mut self, member: usize) -> Result<(), String> {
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

    /// Makes a member acknowledge some of the records that it holds, and sometimes ones that it
    /// does not.
    fn acknowledge(&mut self, member: usize) -> Result<(), String> {
        let mut held = std::mem::take(&mut self.members[member]);
        held.sort_by_key(|span| span.start);
        let mut request: Vec<Acknowledgement> = Vec::new();
        for span in held {
            let is_behind = request.last().is_none_or(|last| last.span.end.0 <= span.start);
            if !is_behind || self.rng.chance(400) {
                self.members[member].push(span);
                continue;
            }
            let cut = self.rng.within(span.start as u64, span.end as u64) as i64;
            for part in [span.start..cut, cut..span.end] {
                let kinds = [
                    AcknowledgeType::Accept,
                    AcknowledgeType::Accept,
                    AcknowledgeType::Release,
                    AcknowledgeType::Release,
                    AcknowledgeType::Reject,
                    AcknowledgeType::Renew,
                    AcknowledgeType::Gap,
                ];
                let kind = *self.rng.pick(&kinds).ok_or("no kinds")?;
                if part.is_empty() {
                    continue;
                }
                if kind == AcknowledgeType::Renew || self.rng.chance(200) {
                    self.members[member].push(part.clone());
                }
                if kind == AcknowledgeType::Renew || self.rng.chance(900) {
                    request.push(acknowledgement(part, kind));
                }
            }
        }
        if self.rng.chance(150) {
            let first = request.last().map_or(self.machine.start(), |last| last.span.end).0;
            let first = first + self.rng.below(10) as i64;
            let end = first + self.rng.within(1, 5) as i64;
            request.push(acknowledgement(first..end, AcknowledgeType::Accept));
        }
        if request.is_empty() { Ok(()) } else { self.send(member, request) }
    }

    fn send(&mut self, member: usize, request: Vec<Acknowledgement>) -> Result<(), String> {
        let expected = self.expected(member, &request);
        let mut held = Vec::new();
        if expected.is_ok() {
            for Acknowledgement { span, kind } in &request {
                let own = (span.start.0..span.end.0).filter(|at| self.model.holds(member, *at));
                held.extend(own.map(|at| (at, self.model.entry(at).count, *kind)));
            }
        }
        self.last_request += 1;
        let id = self.last_request;
        let known = Request { member, acknowledgements: request.clone(), held: held.clone() };
        self.requests.insert(id, known);
        let input = ShareInput::Acknowledge {
            id: AcknowledgeId(id),
            member: name(member),
            acknowledgements: request,
        };
        self.step(input, |world| {
            for (offset, _, kind) in held {
                world.model.acknowledge(world.now, member, offset, kind);
                let is_end = !matches!(kind, AcknowledgeType::Release | AcknowledgeType::Renew);
                if is_end || world.model.is_given_up(offset) {
                    world.ended.insert(offset);
                }
                if kind == AcknowledgeType::Renew {
                    world.meet("renewed");
                }
            }
        })?;
        match (expected, self.requests.contains_key(&id)) {
            (Err(code), true) => Err(format!("request {id} was not refused with {code:?}")),
            _ => Ok(()),
        }
    }

    fn expected(&self, member: usize, request: &[Acknowledgement]) -> Result<(), ErrorCode> {
        for Acknowledgement { span, kind } in request {
            if span.end > self.machine.end() {
                return Err(ErrorCode::INVALID_REQUEST);
            }
            let mut open = span.start.max(self.machine.start()).0..span.end.0;
            let is_renewal_rejected =
                *kind == AcknowledgeType::Renew && !self.model.settings.may_renew;
            if is_renewal_rejected || !open.all(|at| self.model.holds(member, at)) {
                return Err(ErrorCode::INVALID_RECORD_STATE);
            }
        }
        Ok(())
    }

    /// Checks that whatever is confirmed to a member has been stored.
    fn on_response(
        &mut self,
        AcknowledgeId(id): AcknowledgeId,
        result: Result<(), ErrorCode>,
    ) -> Result<(), String> {
        let request = self.requests.remove(&id).ok_or("answered twice")?;
        match result {
            Ok(()) => {
                for (offset, count, kind) in request.held {
                    let is_stored = match kind {
                        AcknowledgeType::Renew => true,
                        AcknowledgeType::Release => self.store.count(offset) >= count,
                        _ => {
                            self.confirmed.insert(offset);
                            false
                        }
                    };
                    if !is_stored && !self.store.is_finished(offset) {
                        return Err(format!("{offset} is answered before it is stored"));
                    }
                }
                self.meet("finished");
                Ok(())
            }
            Err(ErrorCode::COORDINATOR_NOT_AVAILABLE) => {
                // The member tries again.
                for Acknowledgement { span, .. } in request.acknowledgements {
                    self.members[request.member].push(span.start.0..span.end.0);
                }
                Ok(())
            }
            Err(code) => {
                self.meet("refused");
                match self.expected(request.member, &request.acknowledgements) {
                    Err(expected) if expected == code => Ok(()),
                    other => Err(format!("request {id}: {code:?} instead of {other:?}")),
                }
            }
        }
    }

    fn end_write(&mut self) -> Result<(), String> {
        if self.write.is_none() {
            return Ok(());
        }
        match self.rng.below(10) {
            0 => self.finish_write(false, false),
            1 => self.finish_write(true, false),
            _ => self.finish_write(true, true),
        }
    }

    fn finish_write(&mut self, is_stored: bool, is_notified: bool) -> Result<(), String> {
        let Some(change) = self.write.take() else { return Ok(()) };
        if is_stored {
            self.store.write(&change, self.now);
        }
        self.meet(match (is_stored, is_notified) {
            (_, true) => "stored",
            (true, false) => "write lost",
            (false, false) => "write failed",
        });
        let result = if is_notified { Ok(()) } else { Err(ErrorCode::COORDINATOR_NOT_AVAILABLE) };
        self.step(ShareInput::Written(result), |world| {
            world.model.written(world.now, is_notified);
            world.note_spent();
        })?;
        self.check_start()
    }

    fn end_letters(&mut self) -> Result<(), String> {
        let is_ok = self.rng.chance(700);
        self.write_letters(is_ok)
    }

    /// Completes a dead-letter write, in which only some may be written and fewer confirmed.
    fn write_letters(&mut self, is_ok: bool) -> Result<(), String> {
        let Some(letters) = self.letters.begun.take() else { return Ok(()) };
        let [first, .., end] = [letters.first(), letters.last()]
            .map(|letters| letters.map_or(Offset::ZERO, |letters| letters.span.end));
        let (mut written, mut known) = (end.0, end.0);
        if !is_ok {
            written = self.rng.within(first.0 as u64 - 1, end.0 as u64) as i64;
            known = self.rng.within(0, written as u64) as i64;
        }
        self.letters.write(&letters, written);
        self.meet(if is_ok { "letters written" } else { "letters failed" });
        self.step(ShareInput::LettersWritten(Offset(known)), |world| {
            let offsets = letters.iter().flat_map(|it| it.span.start.0..it.span.end.0);
            world.model.archive(offsets.filter(|offset| *offset < known));
        })?;
        self.check_start()
    }

    fn pass_time(&mut self, most: u64) -> Result<(), String> {
        let until = self.now + self.rng.below(most);
        while let Some(MonotonicTime(at)) = self.machine.deadline().filter(|at| at.0 <= until) {
            self.now = self.now.max(at);
            self.step(ShareInput::Tick, |world| {
                world.model.tick(world.now);
                world.note_spent();
            })?;
            if self.machine.deadline().is_some_and(|next| next.0 <= at) {
                return Err(format!("the deadline {at} stays"));
            }
        }
        self.now = until;
        Ok(())
    }

    /// Records that were delivered too often are finished, too.
    fn note_spent(&mut self) {
        let limit = self.model.settings.delivery_limit;
        for offset in 0..self.model.entries.len() as i64 {
            if self.model.is_given_up(offset) && self.model.entry(offset).count >= limit {
                self.ended.insert(offset);
            }
        }
    }

    fn leave(&mut self, member: usize) -> Result<(), String> {
        self.members[member].clear();
        self.meet("member left");
        self.step(ShareInput::MemberLeft(name(member)), |world| {
            world.model.leave(world.now, member);
            world.note_spent();
        })?;
        Ok(())
    }

    /// Fails over to another leader, or reloads the state as when a group comes back. A pending
    /// write may still arrive, and the coordinator may have moved too.
    fn change_leader(&mut self) -> Result<(), String> {
        if let Some(change) = self.write.take()
            && self.rng.chance(500)
        {
            self.store.write(&change, self.now);
        }
        self.requests.clear();
        self.meet("leader changed");
        if self.rng.chance(300) {
            self.store.loaded_at = self.now;
        }
        let has_times = self.rng.chance(800);
        let state = self.store.read(has_times);
        let append_times = self.machine.append_times().filter(|_| self.rng.chance(300)).cloned();
        match append_times {
            Some(_) => self.meet("group came back"),
            None => self.observed_since = self.now,
        }
        self.trace(|| format!("a new leader reads {state:?}"));
        if let Some(letters) = self.letters.begun.take() {
            let end = self.rng.below(self.log.end as u64 + 1) as i64;
            self.letters.write(&letters, end);
        }
        self.machine = SharePartition::begin(SharePartitionStart {
            start: state.start.unwrap_or(Offset::ZERO),
            state,
            log: Offset(self.log.start)..Offset(self.log.end),
            settings: self.model.settings,
            now: clock(self.now),
            append_times: append_times.unwrap_or_default(),
        });
        self.machine.check_invariants();
        self.model.restore(&self.store, &self.log, (!has_times).then_some(self.now));
        if self.model.entries.iter().any(|entry| matches!(entry.phase, Phase::Waiting(_))) {
            self.meet("waiting across a failover");
        }
        self.step(ShareInput::Tick, |_| {})?;
        self.check_start()
    }

    fn delete_records(&mut self) -> Result<(), String> {
        let to = self.machine.start().0 + self.rng.below(20) as i64;
        self.log.delete_before(to);
        self.meet("deleted");
        let start = self.log.start;
        self.step(ShareInput::LogStart(Offset(start)), |world| {
            world.model.grow(start);
            world.model.delete_before(start);
        })?;
        Ok(())
    }

    fn configure(&mut self) -> Result<(), String> {
        let settings = settings(&mut self.rng);
        if !settings.has_dead_letters {
            self.letters.waive();
        }
        self.step(ShareInput::Configured(settings), |world| {
            world.model.configure(world.now, settings);
        })?;
        self.observed_since = self.now;
        self.report_log_end()
    }

    /// Checks that no record is skipped, in memory or in the stored state.
    fn check_start(&self) -> Result<(), String> {
        for start in [self.machine.start().0, self.store.start] {
            let is_lost = |at: &i64| self.log.is_record(*at) && !self.ended.contains(at);
            if let Some(lost) = (0..start).find(is_lost) {
                return Err(format!("{lost} is lost: the start is {start}"));
            }
        }
        let is_dropped = |at: &i64| {
            self.log.is_record(*at) && self.store.is_finished(*at) && !self.ended.contains(at)
        };
        if let Some(lost) = (self.store.start..self.machine.end().0).find(is_dropped) {
            return Err(format!("{lost} is lost: it is stored as finished"));
        }
        self.letters.check(self.machine.start().0, &self.log, &self.model)
    }

    fn check_all_ended(&self) -> Result<(), String> {
        let is_lost = |at: &i64| self.log.is_record(*at) && !self.ended.contains(at);
        match (0..self.log.end).find(is_lost) {
            Some(lost) => Err(format!("{lost} was never finished")),
            None => Ok(()),
        }
    }
}

fn acknowledgement(span: Range<i64>, kind: AcknowledgeType) -> Acknowledgement {
    Acknowledgement { span: Offset(span.start)..Offset(span.end), kind }
}
