//! A share partition, its members and the share coordinator under faults, compared with the model.

mod acknowledgements;
mod changes;
mod eligibility;
mod fetches;
mod operator;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_coordinators::share::partition::{
    AcknowledgeType, Acknowledgement, AcquiredRange, Acquisition, AppendTimes, MAX_LOOK_AHEAD,
    Scan, ShareInput, ShareOutput, SharePartition, SharePartitionStart, ShareRules, ShareSettings,
};
use milena_coordinators::share::state::ShareStateChange;
use milena_protocol::codec::Text;
use milena_protocol::ids::{Offset, Timestamp};
use milena_seeds::Rng;
use milena_seeds::simulation::Report;

use crate::share_partition_sim::ledger::JobLedger;
use crate::share_partition_sim::letters::DeadLetterTracker;
use crate::share_partition_sim::log::SimulatedLog;
use crate::share_partition_sim::model::Model;
use crate::share_partition_sim::store::StateStore;
use crate::share_partition_sim::waits::{random_backoff, random_wait};

/// The number of steps with faults.
const BAD_STEPS: usize = 300;
/// The number of fault-free rounds within which all records must be finished.
const HEALING_ROUNDS: usize = 2_000;
const FIRST_WALL_MS: i64 = 1_800_000_000_000;
const MEMBERS: usize = 4;

struct Request {
    member: usize,
    acknowledgements: Vec<Acknowledgement>,
    /// The records that the member had, with their delivery counts.
    held: Vec<(i64, i16, AcknowledgeType)>,
}

/// What has happened under the current leader.
#[derive(Default)]
struct Leadership {
    look_ahead: i64,
    /// Whether it has had key order or delivery times. If not, it delivers in the order of the log.
    has_scanned: bool,
    /// Whether new settings or the wall clock may have started its scan again.
    may_rescan: bool,
    /// Whether its last write has failed.
    has_failed_write: bool,
    /// Whether the wall clock was set after its last reading.
    is_clock_unread: bool,
    /// The records that an operator has dropped while members held them.
    revoked: BTreeSet<i64>,
    /// The results of slow reads, which arrive after other inputs.
    slow_scan: Option<Scan>,
    slow_read: Option<(usize, Acquisition)>,
}

impl Leadership {
    fn new(settings: ShareSettings) -> Self {
        Self { look_ahead: MAX_LOOK_AHEAD, has_scanned: settings.scans(), ..Self::default() }
    }
}

pub struct SharePartitionSimulation<R: ShareRules> {
    rng: Rng,
    now: u64,
    /// How far the wall clock is ahead of `now`.
    clock_offset: i64,
    /// Whether the settings of this seed include key order and delivery times.
    may_scan: bool,
    /// How often a member works instead of the log growing, so that some runs have little lag.
    work_per_mille: u64,
    /// How often an operator retries, skips or purges records.
    pub operator_per_mille: u64,
    leader: Leadership,
    log: SimulatedLog,
    store: StateStore,
    machine: SharePartition<R>,
    model: Model,
    /// The records that each member believes it holds.
    members: [Vec<Range<i64>>; MEMBERS],
    requests: BTreeMap<u64, Request>,
    last_request: u64,
    write: Option<ShareStateChange>,
    letters: DeadLetterTracker,
    ledger: JobLedger,
    /// Records that a member has finished, or that were delivered too often.
    ended: BTreeSet<i64>,
    /// Records whose completion was confirmed to a member.
    confirmed: BTreeSet<i64>,
    /// Since when the leader has timed all appends with the current delay.
    observed_since: u64,
    is_traced: bool,
    report: Report,
}

fn settings(rng: &mut Rng, may_scan: bool) -> ShareSettings {
    ShareSettings {
        max_record_locks: rng.within(5, 60) as i64,
        delivery_limit: rng.within(2, 8) as i16,
        lock_duration: Duration::from_secs(30),
        may_renew: !rng.chance(200),
        is_committed_only: rng.chance(700),
        has_dead_letters: rng.chance(700),
        backoff: random_backoff(rng),
        delay: random_wait(rng, 300),
        is_ordered: may_scan && rng.chance(750),
        has_delivery_times: may_scan && rng.chance(600),
        may_store_due: may_scan || rng.chance(500),
    }
}

fn name(member: usize) -> Text {
    format!("m{member}").into()
}

impl<R: ShareRules> SharePartitionSimulation<R> {
    pub fn new(seed: u64, is_traced: bool) -> Self {
        let mut rng = Rng::new(seed);
        let may_scan = seed % 3 != 2;
        let settings = settings(&mut rng, may_scan);
        let mut log = SimulatedLog::new(&mut rng);
        log.clock_offset = FIRST_WALL_MS;
        let mut store = StateStore::default();
        let state = store.read(true, FIRST_WALL_MS);
        let begin = SharePartitionStart {
            state,
            start: Offset::ZERO,
            log: Offset::ZERO..Offset::ZERO,
            settings,
            now: ClockReading { instant: MonotonicTime(0), wall: Timestamp(FIRST_WALL_MS) },
            append_times: AppendTimes::default(),
        };
        Self {
            rng,
            now: 1_000,
            clock_offset: FIRST_WALL_MS,
            may_scan,
            work_per_mille: if seed.is_multiple_of(2) { 700 } else { 0 },
            operator_per_mille: 0,
            leader: Leadership::new(settings),
            log,
            store,
            machine: SharePartition::begin(begin),
            model: Model::new(settings),
            members: Default::default(),
            requests: BTreeMap::new(),
            last_request: 0,
            write: None,
            letters: DeadLetterTracker::default(),
            ledger: JobLedger::default(),
            ended: BTreeSet::new(),
            confirmed: BTreeSet::new(),
            observed_since: 0,
            is_traced,
            report: Report::default(),
        }
    }

    /// Runs with faults, then without.
    pub fn run(&mut self) -> Result<(), String> {
        for _ in 0..BAD_STEPS {
            self.chance()?;
            self.check_waiting()?;
            self.check_blockers()?;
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

    fn wall(&self) -> Timestamp {
        Timestamp(self.now as i64 + self.clock_offset)
    }

    fn meet(&mut self, what: &'static str) {
        *self.report.met.entry(what).or_default() += 1;
    }

    fn chance(&mut self) -> Result<(), String> {
        if self.operator_per_mille > 0 && self.rng.chance(self.operator_per_mille) {
            return self.intervene();
        }
        let member = self.rng.below(MEMBERS as u64) as usize;
        match self.rng.below(112) {
            0..20 if self.rng.chance(self.work_per_mille) => self.work(member),
            0..20 => self.append(),
            20..45 => self.fetch(member),
            45..70 => self.acknowledge(member),
            70..85 => self.end_write(),
            85..92 => {
                let most = if self.rng.chance(200) { 40_000 } else { 3_000 };
                self.pass_time(most)
            }
            92 | 93 => self.leave(member, false),
            94 => {
                // A consumer hangs.
                self.members[member].clear();
                Ok(())
            }
            95 => self.change_leader(),
            96 => self.delete_records(),
            97 => self.configure(),
            98 if self.work_per_mille > 0 => self.keep_closing(member),
            98 | 99 => self.leave(member, true),
            100 | 101 => {
                self.compact();
                Ok(())
            }
            102 | 103 => {
                self.set_wall_clock();
                Ok(())
            }
            104 | 105 => self.limit_look_ahead(),
            106..110 => self.end_slow_read(),
            _ => self.end_letters(),
        }
    }

    fn work(&mut self, member: usize) -> Result<(), String> {
        for _ in 0..self.rng.within(1, 4) {
            self.end_write()?;
            self.fetch(member)?;
            self.acknowledge(member)?;
        }
        Ok(())
    }

    /// A member closes again and again, as it does if one record makes it fail.
    fn keep_closing(&mut self, member: usize) -> Result<(), String> {
        for _ in 0..self.rng.within(2, 8) {
            self.fetch(member)?;
            self.leave(member, true)?;
        }
        Ok(())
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

    fn read_wall_clock(&mut self) -> Result<(), String> {
        self.leader.is_clock_unread = false;
        let outputs = self.step_machine(ShareInput::WallClock(self.wall()))?;
        self.execute(outputs).map(drop)
    }

    /// Steps the machine. The model is updated before the outputs are checked.
    fn step(
        &mut self,
        input: ShareInput,
        follow: impl FnOnce(&mut Self),
    ) -> Result<Vec<AcquiredRange>, String> {
        if self.model.settings.has_delivery_times {
            self.read_wall_clock()?;
        }
        let outputs = self.step_machine(input)?;
        follow(self);
        self.execute(outputs)
    }

    fn step_machine(&mut self, input: ShareInput) -> Result<Vec<ShareOutput>, String> {
        self.trace(|| format!("{input:?}"));
        let (mut outputs, had_offer, end) = (Vec::new(), self.has_offer(), self.machine.end());
        self.machine.step(MonotonicTime(self.now), input, &mut outputs);
        self.machine.check_invariants();
        self.report.steps += 1;
        if !had_offer && self.has_offer() && !outputs.contains(&ShareOutput::Wake) {
            return Err("Q6: there is something to read, but no fetch is woken".to_owned());
        }
        let is_young = |at: &i64| self.log.is_record(*at) && self.now < self.due_at(*at, 0);
        match (end.0..self.machine.end().0).find(is_young) {
            Some(early) => Err(format!("{early} is delivered before its delay")),
            None => Ok(outputs),
        }
    }

    /// Returns the acquired records.
    fn execute(&mut self, outputs: Vec<ShareOutput>) -> Result<Vec<AcquiredRange>, String> {
        let mut acquired = Vec::new();
        for output in outputs {
            self.trace(|| format!("  {output:?}"));
            match output {
                ShareOutput::Acquired(ranges) => acquired = ranges,
                ShareOutput::Acknowledged(id, result) => self.on_response(id, result)?,
                ShareOutput::Write(change) => {
                    self.check_change(&change)?;
                    if self.write.replace(change).is_some() {
                        return Err("two writes at a time".to_owned());
                    }
                    self.model.write();
                }
                ShareOutput::WriteLetters(letters) => {
                    self.letters.begin(letters, &self.model, &self.store)?;
                }
                ShareOutput::Dropped(dropped) => self.check_drop(&dropped)?,
                ShareOutput::Wake => {}
                ShareOutput::Retire(code) => return Err(format!("retired: {code:?}")),
            }
        }
        Ok(acquired)
    }

    fn pass_time(&mut self, most: u64) -> Result<(), String> {
        let (until, mut ticks) = (self.now + self.rng.below(most), 0);
        while let Some(MonotonicTime(at)) = self.machine.deadline().filter(|at| at.0 <= until) {
            self.now = self.now.max(at);
            self.step(ShareInput::Tick, |world| {
                world.model.tick(world.now);
                world.note_spent();
            })?;
            // Records that turn out to be blocked leave their wait in portions.
            let may_stay = self.leader.has_scanned && ticks < self.log.end;
            ticks += 1;
            if !may_stay && self.machine.deadline().is_some_and(|next| next.0 <= at) {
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
}

fn acknowledgement(span: Range<i64>, kind: AcknowledgeType) -> Acknowledgement {
    Acknowledgement { span: Offset(span.start)..Offset(span.end), kind }
}
