//! The brokers, the controller, the network between them, and the clock.

mod controller;
mod damage;
mod faults;
mod follower;
mod leader;
mod script;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;

use milena_cluster::controller::isr::LeaderAndIsr;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::replica::comparison::LogSummary;
use milena_cluster::replica::follower::ReplicaFetchResult;
use milena_cluster::replica::{FollowerFetch, IsrProposal, ProposalId, ReplicaRules};
use milena_cluster::time::MonotonicTime;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset, Uuid};
use milena_seeds::Rng;
use milena_seeds::simulation::Report;

use crate::replica_sim::broker::{PartitionRole, SimulatedBroker};
use crate::replica_sim::bugs::Bug;
use crate::replica_sim::checks::{ReplicaInvariants, Violation, ensure};
use crate::replica_sim::log::SimulatedRecord;
use crate::replica_sim::plan::ReplicaFaultPlan;
use crate::replica_sim::register::SimulatedController;

/// How long a follower waits for a fetch response, in milliseconds.
const TIMEOUT: u64 = 150;
/// The interval of ticks and heartbeats in milliseconds.
const TICK: u64 = 25;
const HEARTBEAT: u64 = 30;
/// The time without faults in milliseconds, after which the partition must have recovered.
const CALM: u64 = 5_500;
/// The time at the end without producers, in milliseconds.
const REST: u64 = 1_500;
const CONTROLLER: NodeId = NodeId(100);

#[derive(Clone, Debug)]
enum ReplicaEvent {
    Deliver {
        from: NodeId,
        to: NodeId,
        run: u64,
        message: ReplicaMessage,
    },
    Tick(NodeId, u64),
    /// A broker registers or sends a heartbeat.
    Beat(NodeId, u64),
    /// A follower fetches, for the first time or again.
    FetchNow {
        id: NodeId,
        run: u64,
        serial: u64,
    },
    /// A leader stops waiting for a response.
    GiveUp {
        id: NodeId,
        run: u64,
        proposal: ProposalId,
    },
    Sync(NodeId, u64),
    /// The controller checks for silent brokers.
    LookForSilence,
    Produce,
    Start(NodeId),
    Fault,
    /// A proposed follower stops, or is cut off from its leader, or both.
    Strike {
        follower: NodeId,
        leader: NodeId,
    },
    /// The controller fences a live leader.
    Depose(NodeId),
}

#[derive(Clone, Debug)]
enum ReplicaMessage {
    Register {
        incarnation: Uuid,
        previous_epoch: Option<BrokerEpoch>,
    },
    Registered {
        epoch: BrokerEpoch,
    },
    Heartbeat {
        epoch: BrokerEpoch,
        metadata_offset: Offset,
        wants_shut_down: bool,
    },
    Alter {
        epoch: BrokerEpoch,
        proposal: IsrProposal,
    },
    Place {
        epoch: BrokerEpoch,
        directory: Uuid,
    },
    Altered {
        proposal: ProposalId,
        response: Result<LeaderAndIsr, ErrorCode>,
    },
    Metadata(Arc<MetadataImage>),
    Fetch {
        serial: u64,
        fetch: FollowerFetch,
        log: LogSummary,
    },
    Fetched {
        serial: u64,
        epoch: LeaderEpoch,
        response: ReplicaFetchResult,
        records: Vec<SimulatedRecord>,
    },
}

pub struct ReplicaSimulation<R: ReplicaRules> {
    rng: Rng,
    plan: ReplicaFaultPlan,
    bug: Bug,
    is_traced: bool,
    now: u64,
    event_count: u64,
    events: BTreeMap<(u64, u64), ReplicaEvent>,
    register: SimulatedController,
    brokers: BTreeMap<NodeId, SimulatedBroker<R>>,
    /// Directed links that lose all messages.
    cut: BTreeSet<(NodeId, NodeId)>,
    /// Brokers that have lost power and have not been in sync since.
    lost: BTreeSet<NodeId>,
    /// The replicas that were eligible without being in sync at the last decision.
    eligible: Vec<NodeId>,
    values: u64,
    is_calm: bool,
    is_producing: bool,
    /// Whether anything has changed that the checkers look at.
    is_changed: bool,
    checks: ReplicaInvariants,
    report: Report,
}

impl<R: ReplicaRules> ReplicaSimulation<R> {
    pub fn new(seed: u64, bug: Bug, is_traced: bool) -> Self {
        let mut rng = Rng::new(seed);
        let plan = ReplicaFaultPlan::draw(&mut rng);
        Self::of(rng, plan, bug, is_traced)
    }

    fn of(rng: Rng, plan: ReplicaFaultPlan, bug: Bug, is_traced: bool) -> Self {
        let ids = (1..=plan.brokers).map(NodeId);
        let mut world = Self {
            rng,
            bug,
            is_traced,
            now: 0,
            event_count: 0,
            events: BTreeMap::new(),
            register: SimulatedController::new(&plan, bug),
            brokers: ids.map(|id| (id, SimulatedBroker::new(id))).collect(),
            cut: BTreeSet::new(),
            lost: BTreeSet::new(),
            eligible: Vec::new(),
            values: 0,
            is_calm: false,
            is_producing: true,
            is_changed: true,
            checks: ReplicaInvariants::new(plan.promises()),
            report: Report::default(),
            plan,
        };
        world.begin();
        world
    }

    fn begin(&mut self) {
        self.note(|world| format!("{:?}", world.plan));
        let image = self.register.image();
        for id in self.ids() {
            self.start(id);
            let epoch = self.register.epoch_of(id);
            self.register.last_contact_at.insert(id, 0);
            let broker = self.broker(id);
            broker.disk.witness = epoch.map(|epoch| (epoch, 0));
            broker.disk.pending = None;
            broker.process.as_mut().expect("it was just started").epoch = epoch;
            self.at(
                1,
                ReplicaEvent::Deliver {
                    from: CONTROLLER,
                    to: id,
                    run: 1,
                    message: ReplicaMessage::Metadata(Arc::clone(&image)),
                },
            );
        }
        self.at(1, ReplicaEvent::LookForSilence);
        self.at(5, ReplicaEvent::Produce);
        let first = self.rng.within(1, 2 * self.plan.fault_interval);
        self.at(first, ReplicaEvent::Fault);
    }

    pub fn report(mut self) -> Report {
        if self.checks.reported_losses > 0 {
            self.met("loss told");
        }
        Report { millis: self.now, ..self.report }
    }

    /// Runs with faults, then heals. No invariant may be violated, and the partition must have
    /// recovered at the end.
    pub fn run(&mut self) -> Result<(), Violation> {
        loop {
            let Some(((time, _), event)) = self.events.pop_first() else { break };
            self.now = time;
            if !self.is_calm && self.now >= self.plan.length {
                self.heal();
            }
            if self.now >= self.plan.length + CALM {
                break;
            }
            self.go_on(event)?;
        }
        self.check_end()
    }

    fn go_on(&mut self, event: ReplicaEvent) -> Result<(), Violation> {
        self.report.steps += 1;
        self.note(|_| format!("{event:?}"));
        self.happen(event)?;
        if std::mem::take(&mut self.is_changed) { self.check() } else { Ok(()) }
    }

    fn happen(&mut self, event: ReplicaEvent) -> Result<(), Violation> {
        match event {
            ReplicaEvent::Deliver { from, to, run, message } => {
                self.deliver(from, to, run, message)?
            }
            ReplicaEvent::Tick(id, run) => {
                if let Some(event) = self.awake(id, run, ReplicaEvent::Tick(id, run)) {
                    self.at(TICK, event);
                    if self.plan.damage > 0 || self.broker(id).is_incomplete() {
                        self.take_role(id)?;
                    }
                    let now = MonotonicTime(self.now);
                    if self.broker(id).deadline().is_some_and(|at| at <= now) {
                        self.lead(id, milena_cluster::replica::LeaderInput::Tick)?;
                    }
                }
            }
            ReplicaEvent::Beat(id, run) => {
                if let Some(event) = self.awake(id, run, ReplicaEvent::Beat(id, run)) {
                    self.at(HEARTBEAT, event);
                    self.beat(id);
                }
            }
            ReplicaEvent::FetchNow { id, run, serial } => {
                if self.awake(id, run, ReplicaEvent::FetchNow { id, run, serial }).is_some() {
                    self.fetch(id, serial);
                }
            }
            ReplicaEvent::GiveUp { id, run, proposal } => {
                if self.awake(id, run, ReplicaEvent::GiveUp { id, run, proposal }).is_some() {
                    let response = Err(ErrorCode::REQUEST_TIMED_OUT);
                    self.lead(
                        id,
                        milena_cluster::replica::LeaderInput::Answered { proposal, response },
                    )?;
                }
            }
            ReplicaEvent::Sync(id, run) => {
                if self.awake(id, run, ReplicaEvent::Sync(id, run)).is_some() {
                    self.sync(id)?;
                }
            }
            ReplicaEvent::LookForSilence => self.look_for_silence(),
            ReplicaEvent::Produce => {
                let pause = self.rng.within(1, 2 * self.plan.produce_interval);
                self.at(if self.is_calm { 200 } else { pause }, ReplicaEvent::Produce);
                // Stop producing near the end, so that the replicas can converge.
                if self.is_producing && self.now < self.plan.length + CALM - REST {
                    self.produce()?;
                }
            }
            ReplicaEvent::Start(id) => self.start(id),
            ReplicaEvent::Fault | ReplicaEvent::Strike { .. } | ReplicaEvent::Depose(_)
                if self.is_calm => {}
            ReplicaEvent::Fault => {
                let pause = self.rng.within(1, 2 * self.plan.fault_interval);
                self.at(pause, ReplicaEvent::Fault);
                self.fault();
            }
            ReplicaEvent::Strike { follower, leader } => self.strike(follower, leader),
            ReplicaEvent::Depose(id) => self.suspect(id),
        }
        Ok(())
    }

    /// Returns the event if it is for the current run of a broker that is not paused; else it is
    /// dropped or waits.
    fn awake(&mut self, id: NodeId, run: u64, event: ReplicaEvent) -> Option<ReplicaEvent> {
        let broker = &self.brokers[&id];
        if broker.run != run || broker.process.is_none() {
            return None;
        }
        if broker.paused_until > self.now {
            let rest = broker.paused_until - self.now;
            self.at(rest, event);
            return None;
        }
        Some(event)
    }

    fn deliver(
        &mut self,
        from: NodeId,
        to: NodeId,
        run: u64,
        message: ReplicaMessage,
    ) -> Result<(), Violation> {
        if to == CONTROLLER {
            self.decide(from, run, message);
            return Ok(());
        }
        // A request reaches the current run of a process, but a response only the run that sent the
        // request.
        let run = match message {
            ReplicaMessage::Fetch { .. } => self.brokers[&to].run,
            _ => run,
        };
        let Some(ReplicaEvent::Deliver { from, to, message, .. }) =
            self.awake(to, run, ReplicaEvent::Deliver { from, to, run, message })
        else {
            return Ok(());
        };
        match message {
            ReplicaMessage::Registered { epoch } => self.registered(to, epoch),
            ReplicaMessage::Metadata(image) => self.learn(to, image)?,
            ReplicaMessage::Altered { proposal, response } => {
                let response = response.map(leader::decided);
                self.lead(
                    to,
                    milena_cluster::replica::LeaderInput::Answered { proposal, response },
                )?;
            }
            ReplicaMessage::Fetch { serial, fetch, log } => {
                self.serve(from, to, serial, fetch, log)?;
            }
            ReplicaMessage::Fetched { serial, epoch, response, records } => {
                self.fetched(to, serial, epoch, response, records)?;
            }
            ReplicaMessage::Register { .. }
            | ReplicaMessage::Heartbeat { .. }
            | ReplicaMessage::Place { .. }
            | ReplicaMessage::Alter { .. } => {}
        }
        Ok(())
    }

    /// Sends a message. Messages that are sent once and must not be late are lost if the process
    /// that sent them has ended, like data in its connection.
    fn send(&mut self, from: NodeId, to: NodeId, run: u64, message: ReplicaMessage) {
        if self.cut.contains(&(from, to)) {
            return;
        }
        let is_once =
            matches!(message, ReplicaMessage::Register { .. } | ReplicaMessage::Registered { .. });
        let is_metadata = matches!(message, ReplicaMessage::Metadata(_));
        let is_proposal = matches!(message, ReplicaMessage::Alter { .. });
        let (loss, doubled, late) = if self.is_calm {
            (0, 0, 0)
        } else if is_once || is_metadata {
            (self.plan.loss, 0, 0)
        } else {
            (self.plan.loss, self.plan.doubled, self.plan.late)
        };
        if self.rng.chance(loss) {
            return;
        }
        for _ in 0..1 + u64::from(self.rng.chance(doubled)) {
            let is_late = self.rng.chance(late);
            let longest = match () {
                () if self.is_calm => 3,
                () if is_late => self.plan.late_span,
                () if is_metadata => self.plan.metadata_delay,
                () if is_proposal => self.plan.proposal_delay.max(self.plan.controller_delay),
                () if from == CONTROLLER || to == CONTROLLER => self.plan.controller_delay,
                () => self.plan.delay,
            };
            if is_late {
                self.met("late");
            }
            let delay = self.rng.within(1, longest);
            let message = message.clone();
            self.at(delay, ReplicaEvent::Deliver { from, to, run, message });
        }
    }

    fn check(&self) -> Result<(), Violation> {
        let partition = self.register.partition();
        for broker in self.brokers.values() {
            let Some(process) = &broker.process else { continue };
            if let PartitionRole::Leader { machine, .. } = &process.role {
                let epoch = machine.leader_epoch();
                self.checks.has_all(broker.id, epoch, &broker.disk.log)?;
                let maximal = machine.maximal_isr();
                let is_covered = partition.isr.iter().all(|id| maximal.contains(id));
                ensure(epoch != partition.leader_epoch || is_covered, || {
                    format!("{} does not count all of {:?}", broker.id, partition.isr)
                })?;
            }
        }
        self.check_partition()
    }

    fn check_partition(&self) -> Result<(), Violation> {
        let partition = self.register.partition();
        let is_doubtful = partition.leader_recovery_state != 0;
        ensure(!is_doubtful || !self.plan.promises(), || "records may be lost".to_owned())?;
        for id in partition.isr.iter().chain(&partition.elr) {
            let broker = &self.brokers[id];
            if !broker.is_unaware && !broker.is_incomplete() && !is_doubtful {
                self.checks.may_lead(*id, &broker.disk.log)?;
            }
        }
        let is_large = partition.isr.len() >= self.plan.min_insync;
        ensure(!is_large || partition.elr.is_empty(), || {
            "eligible replicas beside a large enough ISR".to_owned()
        })?;
        let fenced = partition.isr.iter().find(|id| !self.register.is_live(**id));
        ensure(fenced.is_none() || !self.plan.has_eligible, || {
            "a fenced broker is in sync".to_owned()
        })
    }

    /// Checks that at the end all brokers are running, are in sync, and have all records.
    fn check_end(&mut self) -> Result<(), Violation> {
        let partition = self.register.partition().clone();
        ensure(partition.leader != NodeId::NONE, || format!("there is no leader: {partition:?}"))?;
        ensure(partition.isr.len() == partition.replicas.len(), || {
            format!("not all replicas are in sync: {partition:?}")
        })?;
        ensure(partition.leader_recovery_state == 0, || "it has not recovered".to_owned())?;
        let displayed = &self.checks.shown;
        for broker in self.brokers.values() {
            let process = broker.process.as_ref().ok_or("a broker does not run")?;
            let known = match &process.role {
                PartitionRole::Leader { machine, .. } => machine.high_watermark(),
                PartitionRole::Follower { machine, .. } => machine.high_watermark(),
                PartitionRole::Idle => return Err(format!("{} is idle", broker.id)),
            };
            ensure(broker.disk.log.records == *displayed, || {
                format!("{} has other records than were acknowledged", broker.id)
            })?;
            ensure(!broker.disk.is_marked, || format!("{} stays incomplete", broker.id))?;
            ensure(known == broker.disk.log.end(), || format!("{} shows only {known}", broker.id))?;
        }
        Ok(())
    }

    fn ids(&self) -> Vec<NodeId> {
        self.brokers.keys().copied().collect()
    }

    fn broker(&mut self, id: NodeId) -> &mut SimulatedBroker<R> {
        self.brokers.get_mut(&id).expect("a broker that is asked for is there")
    }

    fn at(&mut self, delay: u64, event: ReplicaEvent) {
        self.event_count += 1;
        self.events.insert((self.now + delay, self.event_count), event);
    }

    fn met(&mut self, situation: &'static str) {
        *self.report.met.entry(situation).or_default() += 1;
    }

    fn note(&mut self, line: impl FnOnce(&Self) -> String) {
        if self.is_traced {
            let mut text = String::new();
            let _ = write!(text, "{:>6} {}", self.now, line(self));
            self.report.transcript.push(text);
        }
    }
}
