//! The processes of an application, their coordinator and their topics under faults.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::coordinator::CoordinatorRecord;
use milena_cluster::metadata::image::{ConfigResource, MetadataImage};
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_coordinators::group::streams::{InternalTopicSpec, StreamsGroupSettings, TaskId};
use milena_coordinators::group::{GroupSettings, MembershipSettings};
use milena_protocol::api::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Timestamp;
use milena_seeds::Rng;
use milena_seeds::simulation::Report;

use super::application::{ReleasedApplication, SOURCES};
use super::host::{StreamsHost, StreamsLog};
use super::thread::{REBALANCE_MS, StreamsThread, TIMEOUT_MS, ThreadReaction};
use crate::consumer_topics::Topics;
use crate::group::world::GROUP;

const BEGIN_MS: u64 = 1_000;
const BAD_STEPS: usize = 160;
/// For how many more steps messages are lost after all other faults have stopped.
const LOSSY_STEPS: usize = 40;
const MAX_THREADS: usize = 7;
const SESSION_MS: u64 = 10_000;
const HEARTBEAT_MS: u64 = 3_000;
/// The longest silence of a thread, which is longer than its session.
const MAX_SILENCE_MS: u64 = 2 * SESSION_MS;
/// The time in which everything has to recover: silent threads return, dead ones are noticed, and
/// tasks move.
const HEALING_MS: u64 = MAX_SILENCE_MS + SESSION_MS + 4 * REBALANCE_MS as u64 + 6 * HEARTBEAT_MS;
/// How long the group is watched after it has recovered.
const WATCHING_MS: u64 = 2 * HEARTBEAT_MS + 500;

/// A process of the application, and the tasks whose state is in its directory.
pub struct StreamsProcess {
    pub id: Text,
    on_disk: BTreeSet<TaskId>,
}

pub struct StreamsSimulation<H> {
    rng: Rng,
    now: u64,
    settings: Arc<GroupSettings>,
    pub host: H,
    pub log: StreamsLog,
    topics: Topics,
    /// The topics as the coordinator knows them.
    pub image: Arc<MetadataImage>,
    pub application: ReleasedApplication,
    pub standbys: usize,
    processes: Vec<StreamsProcess>,
    pub threads: Vec<StreamsThread>,
    born: u64,
    is_bad: bool,
    is_traced: bool,
    report: Report,
}

impl<H: StreamsHost> StreamsSimulation<H> {
    pub fn new(seed: u64, is_traced: bool) -> Self {
        let mut rng = Rng::new(seed);
        let counts = SOURCES.map(|name| (name, 1 + rng.below(4) as i32));
        let topics = Topics::new(&counts);
        let standbys = rng.below(3) as usize;
        let settings = Arc::new(GroupSettings {
            streams: StreamsGroupSettings {
                membership: MembershipSettings {
                    session_timeout: Duration::from_millis(SESSION_MS),
                    heartbeat_interval: Duration::from_millis(HEARTBEAT_MS),
                    is_heartbeat_interval_set: true,
                    ..Default::default()
                },
                initial_rebalance_delay: Duration::from_millis(rng.below(2) * 3_000),
                standby_replicas: standbys,
                ..Default::default()
            },
            ..Default::default()
        });
        let mut it = Self {
            now: BEGIN_MS,
            host: H::new(&settings),
            settings,
            log: StreamsLog::new(),
            image: Arc::new(topics.image.clone()),
            topics,
            application: ReleasedApplication::new(1, rng.draw()),
            standbys,
            processes: Vec::new(),
            threads: Vec::new(),
            born: 0,
            is_bad: true,
            is_traced,
            report: Report::default(),
            rng,
        };
        (0..3).for_each(|_| it.begin_process());
        it.host.take_over(it.clock(), &it.image);
        it
    }

    /// Runs with faults, then without.
    pub fn run(&mut self) -> Result<(), String> {
        for _ in 0..BAD_STEPS {
            self.change()?;
            self.step()?;
        }
        self.heal();
        for _ in 0..LOSSY_STEPS {
            self.step()?;
        }
        self.is_bad = false;
        self.trace(|| "no more faults".to_owned());
        let latest = self.now + HEALING_MS;
        while !self.is_quiet() || self.ailment().is_some() {
            if self.now > latest {
                return Err(self.ailment().unwrap_or_default());
            }
            self.step()?;
        }
        let (epoch, until) = (self.log.group.epoch(), self.now + WATCHING_MS);
        while self.now < until {
            self.step()?;
        }
        if let Some(ailment) = self.ailment().filter(|_| self.log.group.epoch() == epoch) {
            return Err(format!("it does not stay well: {ailment}"));
        }
        self.meet("healed");
        self.replace_coordinator()
    }

    pub fn report(self) -> Report {
        Report { millis: self.now - BEGIN_MS, ..self.report }
    }

    fn trace(&mut self, line: impl FnOnce() -> String) {
        if self.is_traced {
            let line = format!("{:>8} {}", self.now, line());
            self.report.transcript.push(line);
        }
    }

    pub fn meet(&mut self, what: &'static str) {
        *self.report.met.entry(what).or_default() += 1;
        self.trace(|| what.to_owned());
    }

    fn clock(&self) -> ClockReading {
        ClockReading { instant: MonotonicTime(self.now), wall: Timestamp(self.now as i64) }
    }

    fn goes_wrong(&mut self, per_mille: u64) -> bool {
        self.is_bad && self.rng.chance(per_mille)
    }

    fn change(&mut self) -> Result<(), String> {
        let at = self.rng.below(self.threads.len().max(1) as u64) as usize;
        match self.rng.below(80) {
            0..6 if self.threads.len() < MAX_THREADS => {
                let instance = self.rng.chance(300).then(|| format!("i{}", self.rng.below(3)));
                let process = self.rng.below(self.processes.len() as u64) as usize;
                self.begin_thread(process, instance.map(Into::into), 0);
            }
            6 if at < self.threads.len() => {
                self.meet("died");
                self.threads.remove(at);
            }
            7 | 8 if at < self.threads.len() => self.leave(at)?,
            9 | 10 => {
                let process = self.rng.below(self.processes.len() as u64) as usize;
                self.restart(process)?;
            }
            11 => {
                self.meet("coordinator died");
                self.compact()?;
                self.replace_coordinator()?;
                let late = self.now + TIMEOUT_MS;
                for thread in self.threads.iter_mut().filter(|it| it.incoming.is_some()) {
                    if self.rng.chance(500) {
                        thread.misses(late);
                    }
                }
            }
            12..15 => self.change_topics(),
            15 => {
                self.meet("released");
                let epoch = self.rng.below(4) as i32;
                self.application = ReleasedApplication::new(epoch, self.rng.draw());
                if self.rng.chance(500) {
                    (0..self.processes.len()).try_for_each(|process| self.restart(process))?;
                }
            }
            16 => {
                self.meet("standbys changed");
                self.standbys = self.rng.below(3) as usize;
                let group = ConfigResource { kind: ConfigResource::GROUP, name: GROUP.into() };
                let value = Some(self.standbys.to_string().into());
                self.topics.replay(group.record("streams.num.standby.replicas".into(), value));
                self.publish();
            }
            17 | 18 => {
                let until = self.now + self.rng.within(SESSION_MS / 2, MAX_SILENCE_MS);
                if let Some(thread) = self.threads.get_mut(at) {
                    thread.misses(until);
                    self.meet("fell silent");
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn change_topics(&mut self) {
        self.meet("topics changed");
        let (name, count) = (SOURCES[self.rng.below(2) as usize], 1 + self.rng.below(5) as i32);
        let internal = self.application.internal_topics(&self.image).unwrap_or_default();
        let internal: Vec<&str> = internal.into_keys().collect();
        match self.rng.below(4) {
            0 => self.topics.remove(name),
            1 => self.rng.pick(&internal).into_iter().for_each(|name| self.topics.remove(name)),
            _ => self.topics.grow(name, count),
        }
        self.publish();
    }

    fn publish(&mut self) {
        self.image = Arc::new(self.topics.image.clone());
    }

    /// Removes the faults that no coordinator can fix.
    fn heal(&mut self) {
        let is_old = |it: &StreamsThread| it.application != self.application;
        while let Some(at) = self.threads.iter().position(is_old) {
            self.threads.remove(at);
        }
        if self.threads.is_empty() {
            self.begin_thread(0, None, 0);
        }
        SOURCES.iter().for_each(|name| self.topics.grow(name, 1));
        // Reset the application, so that its internal topics are recreated.
        let wanted = self.application.internal_topics(&self.topics.image).unwrap_or_default();
        for (name, count) in wanted {
            let existing = self.topics.image.topic(name).map(|topic| topic.partition_count());
            if existing.is_some_and(|existing| existing != count) {
                self.topics.remove(name);
            }
        }
        self.publish();
    }

    fn begin_process(&mut self) {
        self.born += 1;
        let id = format!("p{}", self.born).into();
        self.processes.push(StreamsProcess { id, on_disk: BTreeSet::new() });
    }

    fn begin_thread(&mut self, process: usize, instance_id: Option<Text>, pause: u64) {
        self.born += 1;
        let id: Text = format!("m{}", self.born).into();
        let process = self.processes[process].id.clone();
        self.trace(|| format!("{id} {instance_id:?} begins in {process}"));
        let begins_at = self.now + pause;
        let thread = StreamsThread::new(id, instance_id, process, self.application, begins_at);
        self.threads.push(thread);
    }

    /// Makes a thread leave the group. A static member may announce that it will return.
    fn leave(&mut self, at: usize) -> Result<(), String> {
        let thread = self.threads.remove(at);
        let returns = thread.instance_id.is_some() && self.rng.chance(700);
        if self.log.group.member(&thread.id).is_none() || thread.epoch == 0 {
            return Ok(());
        }
        let request = StreamsGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: thread.id,
            member_epoch: if returns { -2 } else { -1 },
            instance_id: thread.instance_id,
            ..Default::default()
        };
        match self.decide(&request)? {
            Some(response) if !response.error_code.is_none() => {
                Err(format!("cannot leave: {response:?}"))
            }
            Some(_) => {
                self.meet(if returns { "left for a while" } else { "left" });
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Stops a process, gracefully or not, and restarts it with the same threads.
    fn restart(&mut self, process: usize) -> Result<(), String> {
        let id = self.processes[process].id.clone();
        let (is_orderly, pause) = (self.rng.chance(600), self.rng.below(5_000));
        if self.rng.chance(300) {
            self.meet("restarted without state");
            self.born += 1;
            let id = format!("p{}", self.born).into();
            self.processes[process] = StreamsProcess { id, on_disk: BTreeSet::new() };
        } else {
            self.meet("restarted");
        }
        let is_its_own = |thread: &&StreamsThread| thread.process == id;
        let ending: Vec<Text> =
            self.threads.iter().filter(is_its_own).map(|thread| thread.id.clone()).collect();
        for id in ending {
            let at = self.threads.iter().position(|thread| thread.id == id).ok_or("it is gone")?;
            let instance_id = self.threads[at].instance_id.clone();
            if is_orderly {
                self.leave(at)?;
            } else {
                self.threads.remove(at);
            }
            self.begin_thread(process, instance_id, pause);
        }
        Ok(())
    }

    /// Handles the next event: a timeout, or something that a thread does.
    fn step(&mut self) -> Result<(), String> {
        self.report.steps += 1;
        let each = self.threads.iter().enumerate();
        let next = each.map(|(at, thread)| (thread.acts_at(), at)).min();
        let acts_at = next.map_or(self.now + 1_000, |(acts_at, _)| acts_at).max(self.now);
        if let Some(due_at) = self.host.deadline().filter(|at| at.0 <= acts_at) {
            self.now = self.now.max(due_at.0);
            let records = self.host.tick(self.clock(), &self.image);
            if !records.is_empty() && self.goes_wrong(100) {
                self.meet("append refused");
            } else if !records.is_empty() {
                self.meet("ticked");
                self.append(records)?;
            }
            let is_due = self.host.deadline().is_some_and(|at| at.0 <= self.now);
            return if is_due { Err("something is still due after a tick".into()) } else { Ok(()) };
        }
        self.now = acts_at;
        match next {
            Some((_, at)) => self.act(at),
            None => Ok(()),
        }
    }

    fn act(&mut self, at: usize) -> Result<(), String> {
        let now = self.now;
        let thread = &mut self.threads[at];
        if thread.moves_at.is_some_and(|moves_at| moves_at <= now) {
            thread.finish_moving(now);
            let (process, running) = (&thread.process, &thread.running);
            if let Some(process) = self.processes.iter_mut().find(|it| it.id == *process) {
                process.on_disk.extend(running.iter().map(|(_, task)| task.clone()));
            }
            return self.check_owners();
        }
        match thread.incoming.take() {
            Some((_, response)) => self.receive(at, &response),
            None => self.beat(at),
        }
    }

    fn beat(&mut self, at: usize) -> Result<(), String> {
        if self.goes_wrong(100) {
            self.send_late(at)?;
        }
        let now = self.now;
        let (is_request_lost, is_answer_lost) = (self.goes_wrong(60), self.goes_wrong(60));
        let is_doubled = self.goes_wrong(50);
        let thread = &mut self.threads[at];
        let on_disk = match self.processes.iter().find(|it| it.id == thread.process) {
            Some(process) if thread.epoch == 0 => process.on_disk.iter().cloned().collect(),
            _ => Vec::new(),
        };
        let request = thread.request(&on_disk);
        if is_request_lost {
            thread.misses(now + TIMEOUT_MS);
            self.meet("request lost");
            return Ok(());
        }
        let response = self.decide(&request)?;
        if is_doubled {
            self.meet("request doubled");
            self.decide(&request)?;
        }
        let takes = if self.goes_wrong(50) { TIMEOUT_MS - 1 } else { 5 };
        let arrives_at = now + self.rng.below(takes);
        let thread = &mut self.threads[at];
        thread.sent = Some(request);
        match response.filter(|_| !is_answer_lost) {
            Some(response) => thread.incoming = Some((arrives_at, response)),
            None => {
                thread.misses(now + TIMEOUT_MS);
                self.meet("answer lost");
            }
        }
        Ok(())
    }

    fn receive(
        &mut self,
        at: usize,
        response: &StreamsGroupHeartbeatResponse,
    ) -> Result<(), String> {
        let is_stuck = self.goes_wrong(30);
        let takes = if is_stuck { 3 * REBALANCE_MS as u64 } else { 1 + self.rng.below(500) };
        let now = self.now;
        let thread = &mut self.threads[at];
        let (id, epoch) = (thread.id.clone(), thread.epoch);
        let reaction = thread.receive(now, response, takes)?;
        let (reported, statuses) = (thread.reported.clone(), thread.statuses.clone());
        if is_stuck && thread.moves_at == Some(now + takes) {
            self.meet("stuck");
        }
        self.trace(|| {
            let (code, next) = (response.error_code, response.member_epoch);
            format!("{id} {epoch} -> {code} {next} {statuses:?} {reported:?}")
        });
        match reaction {
            ThreadReaction::GoesOn => {}
            ThreadReaction::Rejoins if response.error_code == ErrorCode::FENCED_MEMBER_EPOCH => {
                self.meet("fenced");
            }
            ThreadReaction::Rejoins => self.meet("forgotten"),
            ThreadReaction::Waits => self.meet("waited for others to stop"),
            ThreadReaction::Ends => {
                self.meet("name taken");
                self.threads.remove(at);
            }
        }
        Ok(())
    }

    /// Passes a request to the coordinator. Returns `None` if it cannot write and thus does not
    /// respond.
    pub fn decide(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<Option<StreamsGroupHeartbeatResponse>, String> {
        let (records, response) = self.host.heartbeat(self.clock(), &self.image, request);
        if !records.is_empty() && self.goes_wrong(50) {
            if self.rng.chance(500) {
                self.meet("records lost");
                self.replace_coordinator()?;
            } else {
                self.meet("append refused");
            }
            return Ok(None);
        }
        self.append(records)?;
        if !response.missing_topics.is_empty() {
            self.create(&response.missing_topics)?;
        }
        Ok(Some(response.response))
    }

    fn append(&mut self, records: Vec<CoordinatorRecord>) -> Result<(), String> {
        for record in records {
            self.host.replay(&record);
            self.log.append(record)?;
        }
        self.host.check_invariants();
        Ok(())
    }

    /// Creates the internal topics, unless a fault prevents it.
    fn create(&mut self, missing: &[InternalTopicSpec]) -> Result<(), String> {
        self.check_missing(missing)?;
        if !self.goes_wrong(300) {
            self.meet("topics created");
            missing.iter().for_each(|topic| self.topics.grow(&topic.name, topic.partitions));
            self.publish();
        }
        Ok(())
    }

    fn compact(&mut self) -> Result<(), String> {
        if self.rng.chance(300) {
            return Ok(());
        }
        self.meet("log compacted");
        let end = self.rng.below(self.log.records().len() as u64 + 1) as usize;
        self.log.compact(end, self.rng.chance(500));
        self.log.check(&self.image)
    }

    fn replace_coordinator(&mut self) -> Result<(), String> {
        let mut next = H::new(&self.settings);
        self.log.records().iter().for_each(|record| next.replay(record));
        next.check_invariants();
        if self.log.group.is_recorded() {
            let (before, after) = (self.host.describe(&self.image), next.describe(&self.image));
            if before != after {
                return Err(format!("the next coordinator knows {after:?} instead of {before:?}"));
            }
        }
        next.take_over(self.clock(), &self.image);
        self.host = next;
        Ok(())
    }
}
