//! One coordinator, its partitions and producers, and the network between them.

mod clients;
mod faults;
mod markers;

use std::collections::{BTreeMap, VecDeque};

use milena_cluster::coordinator::{
    CoordinatorMachine as _, CoordinatorOutput, CoordinatorRecord, ProducerIdentity, RequestTicket,
};
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_coordinators::transaction::{
    DeferrableRequest, MarkerReport, TransactionEffect, TransactionMachine, TransactionMarkers,
    TransactionMetadata, TransactionRequest, TransactionResponse, TransactionRules,
    TransactionState, record,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, ProducerEpoch, ProducerId, Timestamp};
use milena_seeds::Rng;
use milena_seeds::simulation::Report;

use crate::replay::record_at;
use crate::transaction_sim::bugs::PartitionBug;
use crate::transaction_sim::checks::{FateCheck, LogCheck, Violation, ensure};
use crate::transaction_sim::partition::{TransactionUid, TransactionalPartition};
use crate::transaction_sim::plan::TransactionFaultPlan;
use crate::transaction_sim::producer::{ProducerAction, SimulatedProducer};

/// The wall-clock time at which a run starts.
const BEGIN: i64 = 1_700_000_000_000;
/// How long a producer waits before it repeats a request, in milliseconds. No message of version 1
/// is in flight that long.
const RESPONSE_TIMEOUT: u64 = 5_000;
/// The longest delay of a late message in milliseconds.
const LATE: u64 = 20_000;
/// The time without faults in milliseconds, in which everything has to end.
const CALM: u64 = 240_000;
/// The number of steps after which everything heals, whatever the time is.
const MAX_STEPS: u64 = 2_500;
/// More ticks than this at one moment are a busy loop.
const MAX_TICKS: u64 = 1_000;

#[derive(Clone, Debug)]
enum TransactionEvent {
    /// A request reaches the coordinator.
    Ask {
        client: usize,
        attempt: u64,
        requested: DeferrableRequest,
    },
    Reply {
        client: usize,
        attempt: u64,
        response: Result<TransactionResponse, ErrorCode>,
    },
    Write {
        client: usize,
        attempt: u64,
        partition: i32,
        producer: ProducerIdentity,
        uid: TransactionUid,
    },
    /// The result of a write reaches the producer.
    Written {
        client: usize,
        attempt: u64,
        result: Result<(), ErrorCode>,
    },
    Timeout {
        client: usize,
        attempt: u64,
    },
    Go {
        client: usize,
    },
    Mark {
        markers: TransactionMarkers,
        has_response: bool,
    },
    Report(MarkerReport),
    /// The log is committed up to an offset, in one leader epoch.
    Commit {
        end: usize,
        epoch: i32,
    },
    Restart,
    PartitionUp(i32),
    Fault,
}

#[derive(Clone, Debug)]
struct PendingProducerRequest {
    client: usize,
    attempt: u64,
    requested: DeferrableRequest,
    /// The time by which the machine must have responded.
    deadline: u64,
}

/// An output that is executed once the log is committed up to an offset.
#[derive(Clone, Debug)]
enum DelayedOutput {
    Reply(PendingProducerRequest, Result<TransactionResponse, ErrorCode>),
    Effect(TransactionMarkers),
}

struct RunningCoordinator<R> {
    machine: TransactionMachine<R>,
    pending: BTreeMap<RequestTicket, PendingProducerRequest>,
    releases: VecDeque<(usize, DelayedOutput)>,
}

pub struct TransactionSimulation<R: TransactionRules> {
    rng: Rng,
    plan: TransactionFaultPlan,
    bug: PartitionBug,
    is_traced: bool,
    now: u64,
    sequence: u64,
    /// The number of ticks at this moment.
    ticks: u64,
    events: BTreeMap<(u64, u64), TransactionEvent>,
    live: Option<RunningCoordinator<R>>,
    epoch: i32,
    tickets: u64,
    log: Vec<CoordinatorRecord>,
    committed: usize,
    partitions: BTreeMap<i32, TransactionalPartition>,
    clients: Vec<SimulatedProducer>,
    producer_ids: i64,
    uids: TransactionUid,
    is_calm: bool,
    log_check: LogCheck,
    fates: FateCheck,
    report: Report,
}

impl<R: TransactionRules> TransactionSimulation<R> {
    pub fn new(seed: u64, bug: PartitionBug, is_traced: bool) -> Self {
        let mut rng = Rng::new(seed);
        let plan = TransactionFaultPlan::draw(&mut rng);
        let mut world = Self {
            rng,
            bug,
            is_traced,
            now: 0,
            sequence: 0,
            ticks: 0,
            events: BTreeMap::new(),
            live: None,
            epoch: 0,
            tickets: 0,
            log: Vec::new(),
            committed: 0,
            partitions: (0..plan.partitions as i32)
                .map(|at| (at, TransactionalPartition::new(bug)))
                .collect(),
            clients: Vec::new(),
            producer_ids: 1000,
            uids: 0,
            is_calm: false,
            log_check: LogCheck::default(),
            fates: FateCheck::default(),
            report: Report::default(),
            plan,
        };
        world.age_ids();
        for at in 0..world.plan.ids * world.plan.rivals {
            world.spawn(at % world.plan.ids);
        }
        world.later(0, TransactionEvent::Restart);
        let first_fault = world.rng.within(1, world.plan.fault_interval * 2);
        world.later(first_fault, TransactionEvent::Fault);
        world
    }

    pub fn report(self) -> Report {
        Report { millis: self.now, ..self.report }
    }

    /// Makes some transactional ids old, so that their epochs are nearly exhausted.
    fn age_ids(&mut self) {
        for id in 0..self.plan.ids {
            if !self.rng.chance(self.plan.old_epochs) {
                continue;
            }
            self.producer_ids += 1;
            let epoch = ProducerEpoch(self.rng.within(32_755, 32_766) as i16);
            let transaction = TransactionMetadata {
                producer: ProducerIdentity { id: ProducerId(self.producer_ids), epoch },
                last_epoch: ProducerEpoch::NONE,
                previous_producer_id: ProducerId(self.producer_ids),
                next_producer_id: ProducerId::NONE,
                timeout_ms: 1000,
                state: TransactionState::Empty,
                partitions: Default::default(),
                started_at: Timestamp::NONE,
                updated_at: Timestamp(BEGIN),
                client_version: 0,
            };
            self.log.push(record::record(&name(id), &transaction, self.plan.level));
        }
    }

    fn met(&mut self, what: &'static str) {
        *self.report.met.entry(what).or_default() += 1;
    }

    fn trace(&mut self, text: impl FnOnce() -> String) {
        if self.is_traced {
            self.report.transcript.push(format!("{:>6} {}", self.now, text()));
        }
    }

    fn at(&mut self, time: u64, event: TransactionEvent) {
        self.sequence += 1;
        self.events.insert((time, self.sequence), event);
    }

    fn later(&mut self, after: u64, event: TransactionEvent) {
        self.at(self.now + after, event);
    }

    fn delay(&mut self) -> u64 {
        let bound = if self.is_calm { 5 } else { self.plan.delay };
        self.rng.within(1, bound.max(1))
    }

    /// Sends a message, which can be lost, duplicated or late as the plan says. The last two happen
    /// only where the transaction version tolerates them.
    fn send(&mut self, event: TransactionEvent, is_safe: bool) {
        if !self.is_calm && self.rng.chance(self.plan.loss) {
            return;
        }
        if !self.is_calm && is_safe && self.rng.chance(self.plan.doubled) {
            let after = self.rng.within(1, LATE);
            self.later(after, event.clone());
        }
        let is_late = !self.is_calm && is_safe && self.rng.chance(self.plan.late);
        let after = if is_late { self.rng.within(1, LATE) } else { self.delay() };
        self.later(after, event);
    }

    fn spawn(&mut self, id: usize) {
        let is_v2 = self.plan.level >= 2 && self.rng.chance(self.plan.version_2);
        self.clients.push(SimulatedProducer::new(id, is_v2));
        let after = self.rng.within(1, 200);
        self.later(after, TransactionEvent::Go { client: self.clients.len() - 1 });
    }

    pub fn run(&mut self) -> Result<(), Violation> {
        loop {
            let next = self.events.first_key_value().map_or(u64::MAX, |((time, _), _)| *time);
            let end = if self.is_calm { self.plan.length + CALM } else { self.plan.length };
            if self.tick(next.min(end))? {
                continue;
            }
            if next >= end || (!self.is_calm && self.report.steps > MAX_STEPS) {
                if self.is_calm {
                    break;
                }
                self.heal()?;
                continue;
            }
            let Some(((time, _), event)) = self.events.pop_first() else { break };
            self.now = self.now.max(time);
            self.trace(|| format!("{event:?}"));
            self.step(event)?;
            self.check()?;
        }
        self.check_end()
    }

    /// Lets the machine handle what is due before a time, if anything is.
    fn tick(&mut self, time: u64) -> Result<bool, Violation> {
        let due = self.live.as_ref().and_then(|live| live.machine.deadline());
        let Some(MonotonicTime(due)) = due.filter(|MonotonicTime(due)| *due <= time) else {
            return Ok(false);
        };
        self.ticks = if due > self.now { 0 } else { self.ticks + 1 };
        ensure(self.ticks < MAX_TICKS, || "the machine never comes to rest".to_owned())?;
        self.now = self.now.max(due);
        self.trace(|| "tick".to_owned());
        let now = self.clock();
        self.with_machine(|machine, outputs| machine.tick(now, outputs))?;
        self.check()?;
        Ok(true)
    }

    fn clock(&self) -> ClockReading {
        ClockReading { instant: MonotonicTime(self.now), wall: Timestamp(BEGIN + self.now as i64) }
    }

    fn step(&mut self, event: TransactionEvent) -> Result<(), Violation> {
        self.report.steps += 1;
        match event {
            TransactionEvent::Ask { client, attempt, requested } => {
                self.ask(client, attempt, requested)?
            }
            TransactionEvent::Reply { client, attempt, response } => {
                self.on_response(client, attempt, response)?
            }
            TransactionEvent::Write { client, attempt, partition, producer, uid } => {
                let at = self.partitions.get_mut(&partition).ok_or("no partition")?;
                let result = at.write(producer, uid);
                if result.is_ok() {
                    self.fates.written(uid, &self.partitions[&partition])?;
                }
                let at = self.partitions.get_mut(&partition).ok_or("no partition")?;
                let (is_commit, ended) = at.repeat_marker(producer.id);
                for uid in ended {
                    self.fates.marked(uid, is_commit)?;
                }
                let after = self.delay();
                self.later(after, TransactionEvent::Written { client, attempt, result });
            }
            TransactionEvent::Written { client, attempt, result } => {
                self.written(client, attempt, result)
            }
            TransactionEvent::Timeout { client, attempt } => {
                let at = &self.clients[client];
                if at.attempt == attempt && !at.is_dead && at.act != ProducerAction::Rest {
                    self.act(client);
                }
            }
            TransactionEvent::Go { client } => {
                if !self.clients[client].is_dead {
                    self.act(client);
                }
            }
            TransactionEvent::Mark { markers, has_response } => {
                self.mark(&markers, has_response)?
            }
            TransactionEvent::Report(report) => {
                let now = self.clock();
                let ticket = self.ticket();
                let request = TransactionRequest::Report(report);
                self.with_machine(|machine, outputs| {
                    machine.handle(now, ticket, request, outputs);
                })?;
            }
            TransactionEvent::Commit { end, epoch } => {
                if epoch == self.epoch && self.live.is_some() {
                    self.commit(end)?;
                }
            }
            TransactionEvent::Restart => self.restart()?,
            TransactionEvent::PartitionUp(partition) => self.set_down(partition, false),
            TransactionEvent::Fault => self.fault(),
        }
        Ok(())
    }

    fn ticket(&mut self) -> RequestTicket {
        self.tickets += 1;
        RequestTicket(self.tickets)
    }

    fn ask(
        &mut self,
        client: usize,
        attempt: u64,
        requested: DeferrableRequest,
    ) -> Result<(), Violation> {
        let ticket = self.ticket();
        let Some(live) = &mut self.live else { return Ok(()) };
        let deadline = self.now + requested.max_wait.as_millis() as u64;
        let pending =
            PendingProducerRequest { client, attempt, requested: requested.clone(), deadline };
        live.pending.insert(ticket, pending);
        let now = self.clock();
        let request = TransactionRequest::Producer(requested);
        self.with_machine(|machine, outputs| machine.handle(now, ticket, request, outputs))?;
        let waits = self.live.as_ref().is_some_and(|live| live.pending.contains_key(&ticket));
        if waits {
            self.met("waited");
        }
        Ok(())
    }

    fn with_machine(
        &mut self,
        step: impl FnOnce(
            &mut TransactionMachine<R>,
            &mut Vec<CoordinatorOutput<TransactionResponse, TransactionEffect>>,
        ),
    ) -> Result<(), Violation> {
        let Some(mut live) = self.live.take() else { return Ok(()) };
        let mut outputs = Vec::new();
        step(&mut live.machine, &mut outputs);
        let mut is_rejected = false;
        for output in outputs {
            match output {
                CoordinatorOutput::Append(append) => {
                    is_rejected = !self.is_calm && self.rng.chance(self.plan.refused);
                    if is_rejected {
                        self.met("append refused");
                        continue;
                    }
                    for record in append.records {
                        self.log.push(record);
                        replay(&mut live.machine, &self.log, self.log.len() - 1);
                    }
                    let after = if self.is_calm { 1 } else { self.rng.within(0, self.plan.commit) };
                    let end = self.log.len();
                    self.later(after, TransactionEvent::Commit { end, epoch: self.epoch });
                }
                CoordinatorOutput::Reply(ticket, response) => {
                    // Reports get a response too, which is dropped.
                    let Some(pending) = live.pending.remove(&ticket) else { continue };
                    let error = ErrorCode::COORDINATOR_NOT_AVAILABLE;
                    let response = if is_rejected { Err(error) } else { Ok(response) };
                    let release = DelayedOutput::Reply(pending, response);
                    live.releases.push_back((self.log.len(), release));
                }
                CoordinatorOutput::Effect(TransactionEffect::WriteMarkers(markers)) => {
                    if !is_rejected {
                        live.releases.push_back((self.log.len(), DelayedOutput::Effect(markers)));
                    }
                }
            }
        }
        live.machine.check_invariants();
        self.live = Some(live);
        self.let_go()
    }

    fn commit(&mut self, end: usize) -> Result<(), Violation> {
        for at in self.committed..end {
            self.log_check.committed(&self.log[at], &self.partitions)?;
            let digest =
                self.log[at].value.iter().flatten().fold(self.report.digest, |sum, byte| {
                    sum.wrapping_mul(31).wrapping_add(u64::from(*byte))
                });
            self.report.digest = digest;
        }
        self.committed = self.committed.max(end);
        self.let_go()
    }

    fn let_go(&mut self) -> Result<(), Violation> {
        while let Some(live) = &mut self.live
            && live.releases.front().is_some_and(|(end, _)| *end <= self.committed)
            && let Some((_, release)) = live.releases.pop_front()
        {
            match release {
                DelayedOutput::Effect(markers) => self.send_markers(markers),
                DelayedOutput::Reply(mut pending, Ok(TransactionResponse::NeedsProducerId)) => {
                    self.met("needs a producer id");
                    self.producer_ids += 1;
                    let fresh = ProducerId(self.producer_ids);
                    pending.requested.fresh_producer_id = Some(fresh);
                    let PendingProducerRequest { client, attempt, requested, .. } = pending;
                    self.later(1, TransactionEvent::Ask { client, attempt, requested });
                }
                DelayedOutput::Reply(pending, response) => self.send_response(pending, response)?,
            }
        }
        Ok(())
    }

    fn send_response(
        &mut self,
        pending: PendingProducerRequest,
        response: Result<TransactionResponse, ErrorCode>,
    ) -> Result<(), Violation> {
        let given = match &response {
            Ok(TransactionResponse::InitProducerId(reported)) => {
                Some((reported.error_code, reported.producer_id, reported.producer_epoch))
            }
            Ok(TransactionResponse::EndTransaction(reported)) => {
                Some((reported.error_code, reported.producer_id, reported.producer_epoch))
            }
            _ => None,
        };
        let PendingProducerRequest { client, attempt, .. } = pending;
        if let Some((ErrorCode::NONE, id, epoch)) = given {
            self.fates.given(ProducerIdentity { id, epoch }, client)?;
        }
        let is_safe = self.clients[client].is_v2;
        self.send(TransactionEvent::Reply { client, attempt, response }, is_safe);
        Ok(())
    }

    fn check(&self) -> Result<(), Violation> {
        let Some(live) = &self.live else { return Ok(()) };
        let late = live.pending.values().find(|pending| pending.deadline < self.now);
        ensure(late.is_none(), || format!("no answer to {late:?}"))
    }

    fn check_end(&mut self) -> Result<(), Violation> {
        let live = self.live.as_ref().ok_or("there is no coordinator")?;
        ensure(live.pending.is_empty(), || format!("{:?} wait", live.pending))?;
        ensure(live.releases.is_empty(), || "a record is never committed".to_owned())?;
        for (id, transaction) in live.machine.transactions() {
            ensure(transaction.state.is_idle(), || format!("{id} never ends: {transaction:?}"))?;
        }
        for (at, partition) in &self.partitions {
            let open = partition.producers.values().find(|known| !known.open.is_empty());
            ensure(open.is_none(), || format!("{at}: {open:?} is never decided"))?;
        }
        let restless = self.clients.iter().find(|at| !at.is_dead && at.act != ProducerAction::Rest);
        ensure(restless.is_none(), || format!("{restless:?} gets nowhere"))?;
        self.report.met.insert("ended", self.log_check.ended);
        Ok(())
    }
}

fn name(id: usize) -> Text {
    format!("id-{id}").into()
}

fn replay<R: TransactionRules>(
    machine: &mut TransactionMachine<R>,
    log: &[CoordinatorRecord],
    at: usize,
) {
    let record = &log[at];
    machine.replay(record_at(Offset(at as i64), record));
}

fn reported(response: &TransactionResponse) -> Result<Option<ProducerIdentity>, ErrorCode> {
    let (code, producer) = match response {
        TransactionResponse::InitProducerId(reported) => (
            reported.error_code,
            Some(ProducerIdentity { id: reported.producer_id, epoch: reported.producer_epoch }),
        ),
        TransactionResponse::EndTransaction(reported) => (
            reported.error_code,
            Some(ProducerIdentity { id: reported.producer_id, epoch: reported.producer_epoch }),
        ),
        TransactionResponse::AddOffsets(reported) => (reported.error_code, None),
        TransactionResponse::AddPartitions(reported) => {
            let mut results =
                reported.topic_results.iter().flat_map(|topic| &topic.results_by_partition);
            (results.next().map_or(ErrorCode::NONE, |result| result.partition_error_code), None)
        }
        _ => (ErrorCode::UNKNOWN_SERVER_ERROR, None),
    };
    if code == ErrorCode::NONE { Ok(producer) } else { Err(code) }
}
