//! The coordinator of the transactional ids in one partition of `__transaction_state`.
//!
//! Each request type is handled in its own file, based on the state of its transactional id. This
//! file turns the decision into records, responses and markers. Requests that arrive while markers
//! are being written wait instead of being rejected.
//!
//! A step appends at most once, before its responses and effects. The append can have several
//! records, when a transaction completes and waiting requests continue immediately. If it fails,
//! the driver returns the error to those requests and drops the effects. The state is then
//! unchanged, and tasks that were due are retried soon.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::client_state::ClientState;
use milena_cluster::coordinator::{
    AtomicAppend, CoordinatorMachine, CoordinatorOutput, CoordinatorRecord, Growth, GrowthGate,
    OnFailure, ProducerIdentity, ReplayedRecord, RequestTicket,
};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use milena_protocol::partition::TopicPartition;

use super::attempt::MarkerAttempt;
use super::decision::{TransactionContext, TransactionDecision};
use super::fate::{CommitHistory, OpenTransaction, TransactionFate};
use super::marking::{FIRST_ATTEMPT, PendingMarkers};
use super::metadata::{LAST_EPOCH, RAISES_EPOCH, TransactionMetadata};
use super::request::{
    DeferrableRequest, MarkerReport, ProducerRequest, TransactionEffect, TransactionMarkers,
    TransactionRequest, TransactionResponse,
};
use super::rules::{KafkaTransactionRules, TransactionRules};
use super::settings::TransactionSettings;
use super::state::TransactionState;
use super::{add_partitions, describe, end_transaction, init_producer_id, record};
use crate::heap::{entry_bytes, map_bytes, text_bytes};

/// The feature whose level determines how transactions end.
const FEATURE: &str = "transaction.version";
/// The maximum number of requests that wait for the markers of one transaction. Further ones are
/// rejected.
const MAX_WAITING: usize = 100;
/// Upper bound on the transactional ids that one tick handles; the next tick follows at once.
const MAX_DUE_PER_TICK: usize = 500;
/// The backoff before retrying a due task whose record could not be appended.
const FAILED_APPEND_BACKOFF: Duration = Duration::from_secs(1);
/// No id expires sooner after a load: leaders that were down just as long need its history.
const FIRST_EXPIRY: Duration = Duration::from_secs(3600);
/// The sets that list a transaction's partitions while its markers are written. They count from the
/// start, because its end is never rejected.
const PARTITION_COPIES: usize = 4;

pub type TransactionCoordinator = TransactionMachine<KafkaTransactionRules>;

#[derive(Debug)]
pub struct TransactionMachine<R> {
    settings: TransactionSettings,
    /// The coordinator epoch, which is the leader epoch of the partition.
    coordinator_epoch: LeaderEpoch,
    entries: BTreeMap<Text, TransactionEntry>,
    /// The next deadline of each entry.
    timers: BTreeSet<(MonotonicTime, Text)>,
    /// When each waiting request times out.
    waits: BTreeSet<(MonotonicTime, Text, RequestTicket)>,
    end: Offset,
    /// The log end offset at the start of this step. It identifies the decision of this step.
    step_end: Offset,
    /// The last offset of which no replica has the record.
    lost_at: Offset,
    now: ClockReading,
    /// See [`CoordinatorMachine::limit_expiry`].
    expiry_limit: Timestamp,
    is_loaded: bool,
    held_bytes: usize,
    rules: PhantomData<fn() -> R>,
}

#[derive(Debug)]
struct TransactionEntry {
    transaction: TransactionMetadata,
    /// The offset of its latest record.
    offset: Offset,
    history: CommitHistory,
    /// The progress of the markers, while a decision is not complete.
    marking: Option<Box<PendingMarkers>>,
    waiting: Vec<WaitingRequest>,
    timer: Option<MonotonicTime>,
}

impl TransactionEntry {
    fn held_bytes(&self, id: &str) -> usize {
        let partitions = map_bytes::<TopicPartition, ()>(self.transaction.partitions.len());
        idle_bytes(id) + self.history.heap_bytes() + PARTITION_COPIES * partitions
    }
}

/// What a transactional id takes without a transaction. Its timer has a copy of it.
fn idle_bytes(id: &str) -> usize {
    entry_bytes::<Text, TransactionEntry>()
        + entry_bytes::<(MonotonicTime, Text), ()>()
        + 2 * text_bytes(id)
}

#[derive(Debug)]
struct WaitingRequest {
    ticket: RequestTicket,
    deadline: MonotonicTime,
    requested: DeferrableRequest,
}

type TransactionOutputs = Vec<CoordinatorOutput<TransactionResponse, TransactionEffect>>;

#[derive(Debug, Default)]
struct StepOutputs {
    /// Outputs that do not depend on the append of this step.
    before: TransactionOutputs,
    records: Vec<CoordinatorRecord>,
    after: TransactionOutputs,
}

impl StepOutputs {
    fn respond(&mut self, ticket: RequestTicket, response: TransactionResponse) {
        self.after.push(CoordinatorOutput::Reply(ticket, response));
    }

    fn finish(self, outputs: &mut TransactionOutputs) {
        outputs.extend(self.before);
        if !self.records.is_empty() {
            outputs.push(CoordinatorOutput::Append(AtomicAppend {
                records: self.records,
                transaction: None,
                on_failure: OnFailure::Reject,
            }));
        }
        outputs.extend(self.after);
    }
}

impl ProducerRequest {
    fn transactional_id(&self) -> Text {
        match self {
            Self::InitProducerId(request) => request.transactional_id.clone().unwrap_or_default(),
            Self::AddPartitions(request) => request.transactional_id.clone(),
            Self::AddOffsets { request, .. } => request.transactional_id.clone(),
            Self::EndTransaction(request) => request.transactional_id.clone(),
        }
    }

    fn decide<R: TransactionRules>(&self, case: &TransactionContext<'_>) -> TransactionDecision {
        match self {
            Self::InitProducerId(request) => init_producer_id::decide::<R>(case, request),
            Self::AddPartitions(request) => add_partitions::decide(case, request),
            Self::AddOffsets { request, offsets_partition } => {
                add_partitions::decide_offsets(case, request, *offsets_partition)
            }
            Self::EndTransaction(request) => end_transaction::decide::<R>(case, request),
        }
    }

    fn rejected(&self, version: i16, code: ErrorCode) -> TransactionResponse {
        match self {
            Self::InitProducerId(_) => init_producer_id::rejected(version, code),
            Self::AddPartitions(request) => add_partitions::rejected(version, request, code),
            Self::AddOffsets { .. } => add_partitions::add_offsets_response(version, code),
            Self::EndTransaction(_) => end_transaction::rejected(version, code),
        }
    }
}

impl<R: TransactionRules> TransactionMachine<R> {
    /// A coordinator without transactional ids, for one leader epoch of its partition.
    pub fn new(settings: TransactionSettings, coordinator_epoch: LeaderEpoch) -> Self {
        Self {
            settings,
            coordinator_epoch,
            entries: BTreeMap::new(),
            timers: BTreeSet::new(),
            waits: BTreeSet::new(),
            end: Offset::ZERO,
            step_end: Offset::ZERO,
            lost_at: Offset::NONE,
            now: ClockReading::default(),
            expiry_limit: Timestamp(i64::MAX),
            is_loaded: false,
            held_bytes: 0,
            rules: PhantomData,
        }
    }

    pub fn transaction(&self, id: &str) -> Option<&TransactionMetadata> {
        self.entries.get(id).map(|entry| &entry.transaction)
    }

    pub fn transactions(&self) -> impl Iterator<Item = (&Text, &TransactionMetadata)> {
        self.entries.iter().map(|(id, entry)| (id, &entry.transaction))
    }

    pub fn waiting_count(&self) -> usize {
        self.waits.len()
    }

    /// A partition knows only the producer id, so this visits all transactional ids.
    fn resolve(&self, open: &[OpenTransaction]) -> Vec<TransactionFate> {
        let mut wanted: Vec<ProducerId> = open.iter().map(|it| it.producer.id).collect();
        wanted.sort_unstable();
        let mut fates = vec![TransactionFate::Unknown; open.len()];
        for TransactionEntry { transaction, history, .. } in self.entries.values() {
            let mut known = history.producer_ids().chain([transaction.producer.id]);
            if known.any(|id| wanted.binary_search(&id).is_ok()) {
                for (fate, open) in fates.iter_mut().zip(open) {
                    *fate = history.fate(transaction, open).max(*fate);
                }
            }
        }
        fates
    }

    /// Asks for the memory that a request would add.
    ///
    /// # Errors
    /// A code after which clients repeat the request.
    fn admit(&self, requested: &DeferrableRequest, gate: &dyn GrowthGate) -> Result<(), ErrorCode> {
        let state = ClientState::Transactions;
        let admit_partitions = |count: usize| {
            let bytes = count * PARTITION_COPIES * entry_bytes::<TopicPartition, ()>();
            gate.admit(state, Growth::Ongoing, bytes)
                .map_err(|_| ErrorCode::CONCURRENT_TRANSACTIONS)
        };
        match &requested.ask {
            // Without a producer id it changes nothing.
            ProducerRequest::InitProducerId(request) if requested.fresh_producer_id.is_some() => {
                let id = request.transactional_id.as_deref().unwrap_or_default();
                let bytes = if self.entries.contains_key(id) { 0 } else { idle_bytes(id) };
                gate.admit(state, Growth::New, bytes)
                    .map_err(|_| ErrorCode::THROTTLING_QUOTA_EXCEEDED)
            }
            ProducerRequest::AddPartitions(request) if !request.verify_only => {
                let Some(known) = self.transaction(&request.transactional_id) else {
                    return Ok(());
                };
                let is_open = known.state == TransactionState::Ongoing;
                let each = request.topics.iter().flat_map(|topic| {
                    topic.partitions.iter().map(|it| TopicPartition::new(topic.name.clone(), *it))
                });
                admit_partitions(
                    each.filter(|it| !is_open || !known.partitions.contains(it)).count(),
                )
            }
            ProducerRequest::AddOffsets { .. } => admit_partitions(1),
            _ => Ok(()),
        }
    }

    fn begin(&mut self, now: ClockReading) {
        self.now = now;
        self.step_end = self.end;
    }

    fn on_producer_request(
        &mut self,
        ticket: RequestTicket,
        requested: DeferrableRequest,
        step: &mut StepOutputs,
    ) {
        let id = requested.ask.transactional_id();
        let id = self.entries.get_key_value(&id).map_or_else(|| id.detach(), |(id, _)| id.clone());
        let deadline = self.now.instant.plus(requested.max_wait);
        let waiting = WaitingRequest { ticket, deadline, requested };
        self.decide_in_turn(&id, None, VecDeque::from([waiting]), step);
    }

    /// Decides requests for one transactional id in order, each based on the result of the previous
    /// one. `changed` is the new state of the id in this step, if any.
    fn decide_in_turn(
        &mut self,
        id: &Text,
        mut changed: Option<TransactionMetadata>,
        mut queue: VecDeque<WaitingRequest>,
        step: &mut StepOutputs,
    ) {
        let mut waiting = Vec::new();
        while let Some(next) = queue.pop_front() {
            let known = changed.as_ref().or_else(|| self.transaction(id));
            let case = TransactionContext {
                now: self.now.wall,
                settings: &self.settings,
                known,
                version: next.requested.version,
                fresh_producer_id: next.requested.fresh_producer_id,
            };
            match next.requested.ask.decide::<R>(&case) {
                TransactionDecision::Reply(response) => step.respond(next.ticket, response),
                TransactionDecision::Become(transaction, response) => {
                    changed = Some(self.change(id, known, transaction, step));
                    step.respond(next.ticket, response);
                }
                TransactionDecision::AbortAndWait(transaction) => {
                    changed = Some(self.change(id, known, transaction, step));
                    queue.push_front(next);
                }
                TransactionDecision::Wait => waiting.push(next),
            }
        }
        self.keep(id, changed.map(|transaction| transaction.last_epoch), waiting, step);
    }

    /// Adds a change to the step, with the markers that it requires, or with its completion if no
    /// partition needs a marker. Returns the final state.
    fn change(
        &self,
        id: &Text,
        before: Option<&TransactionMetadata>,
        transaction: TransactionMetadata,
        step: &mut StepOutputs,
    ) -> TransactionMetadata {
        let (from, to) = (before.map(|before| before.state), transaction.state);
        let may_follow = from.map_or(to == TransactionState::Empty, |from| to.may_follow(from));
        assert!(may_follow, "{id}: {to:?} does not follow {from:?}");
        assert!(!to.is_idle() || transaction.partitions.is_empty(), "{id}: {to:?} with partitions");
        let level = self.settings.transaction_version;
        step.records.push(record::record(id, &transaction, level));
        if transaction.state.decision().is_none() {
            return transaction;
        }
        if transaction.partitions.is_empty()
            && let Some(completed) = transaction.completed(self.now.wall)
        {
            step.records.push(record::record(id, &completed, level));
            return completed;
        }
        let attempt = MarkerAttempt {
            coordinator_epoch: self.coordinator_epoch,
            decision: self.step_end,
            number: FIRST_ATTEMPT,
        };
        let partitions = transaction.partitions.clone();
        let markers = markers(id, &transaction, attempt, partitions);
        step.after.extend(markers.map(CoordinatorOutput::Effect));
        transaction
    }

    /// Keeps the state that is in no record: the previous epoch and the waiting requests.
    fn keep(
        &mut self,
        id: &Text,
        last_epoch: Option<ProducerEpoch>,
        waiting: Vec<WaitingRequest>,
        step: &mut StepOutputs,
    ) {
        let Some(entry) = self.entries.get_mut(id) else {
            assert!(waiting.is_empty(), "{id}: a request waits for an unknown id");
            return;
        };
        if let Some(last_epoch) = last_epoch {
            entry.transaction.last_epoch = last_epoch;
        }
        for waiting in waiting {
            if entry.waiting.len() >= MAX_WAITING || waiting.deadline <= self.now.instant {
                step.respond(waiting.ticket, waiting.concurrent());
                continue;
            }
            let is_new = self.waits.insert((waiting.deadline, id.clone(), waiting.ticket));
            assert!(is_new, "{id}: a request waits twice");
            entry.waiting.push(waiting);
        }
    }

    fn report(&mut self, report: MarkerReport, step: &mut StepOutputs) {
        let Some((id, entry)) = self.entries.get_key_value(&report.transactional_id) else {
            return;
        };
        let (id, timer) = (id.clone(), entry.timer);
        let entry = self.entries.get_mut(&id);
        let Some(marking) = entry.and_then(|entry| entry.marking.as_mut()) else { return };
        for (partition, outcome) in report.outcomes {
            marking.note::<R>(self.coordinator_epoch, report.attempt, partition, outcome);
        }
        if R::is_complete(marking.remaining.len()) {
            self.complete(&id, step);
            return;
        }
        let at = self.now.instant.plus(marking.wait());
        if timer.is_none_or(|timer| at < timer) {
            self.set_timer(&id, at);
        }
    }

    /// Completes a transaction whose markers are all written, and continues the requests that
    /// waited for it.
    fn complete(&mut self, id: &Text, step: &mut StepOutputs) {
        self.set_timer(id, self.now.instant.plus(FAILED_APPEND_BACKOFF));
        let Some(entry) = self.entries.get_mut(id) else { return };
        let Some(completed) = entry.transaction.completed(self.now.wall) else { return };
        let waiting = VecDeque::from(std::mem::take(&mut entry.waiting));
        for waiting in &waiting {
            let was_listed = self.waits.remove(&(waiting.deadline, id.clone(), waiting.ticket));
            assert!(was_listed, "{id}: a waiting request has no timeout");
        }
        let precedes_loss = entry.offset < self.lost_at;
        let mut completed = self.change(id, self.transaction(id), completed, step);
        if precedes_loss {
            completed = self.change(id, Some(&completed), completed.retired(), step);
        }
        self.decide_in_turn(id, Some(completed), waiting, step);
    }

    fn process_due_entry(&mut self, id: &Text, step: &mut StepOutputs) {
        // The task is repeated unless its record takes effect.
        self.set_timer(id, self.now.instant.plus(FAILED_APPEND_BACKOFF));
        let Some(entry) = self.entries.get_mut(id) else { return };
        let Some(marking) = &mut entry.marking else {
            if entry.transaction.state == TransactionState::Ongoing {
                let level = self.settings.transaction_version;
                let aborted = entry.transaction.fenced::<R>(level, self.now.wall);
                let aborted = self.change(id, self.transaction(id), aborted, step);
                self.keep(id, Some(aborted.last_epoch), Vec::new(), step);
            } else {
                assert!(entry.transaction.state.is_idle(), "{id} expires in an open transaction");
                // The timer may have been set by a wrong clock.
                let idle_ms = self.expiry_limit.0.saturating_sub(entry.transaction.updated_at.0);
                let idle = Duration::from_millis(u64::try_from(idle_ms).unwrap_or(0));
                let left = self.settings.id_expiration.saturating_sub(idle);
                if left.is_zero() {
                    step.records.push(record::tombstone(id));
                } else {
                    self.set_timer(id, self.now.instant.plus(left.min(FIRST_EXPIRY)));
                }
            }
            return;
        };
        if R::is_complete(marking.remaining.len()) {
            self.complete(id, step);
            return;
        }
        // If a late marker does no harm, the next attempt need not wait for the missing report.
        let is_harmless = entry.transaction.client_version >= RAISES_EPOCH;
        let epoch = self.coordinator_epoch;
        let retried = marking.retry_failed(epoch);
        let retried = retried.or_else(|| is_harmless.then(|| marking.retry_all(epoch)));
        let at = self.now.instant.plus(marking.wait());
        if let Some((attempt, partitions)) = retried {
            let markers = markers(id, &entry.transaction, attempt, partitions);
            step.before.extend(markers.map(CoordinatorOutput::Effect));
        }
        self.set_timer(id, at);
    }

    /// Writes the markers of a decision that an earlier coordinator made, which may have written
    /// some or all of them.
    fn resume(&mut self, id: &Text, step: &mut StepOutputs) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        let Some(marking) = entry.marking.as_mut() else { return };
        if marking.remaining.is_empty() {
            self.complete(id, step);
            return;
        }
        let (attempt, partitions) = marking.retry_all(self.coordinator_epoch);
        let at = self.now.instant.plus(marking.wait());
        let markers = markers(id, &entry.transaction, attempt, partitions);
        step.before.extend(markers.map(CoordinatorOutput::Effect));
        self.set_timer(id, at);
    }

    fn fail_timed_out(&mut self, step: &mut StepOutputs) {
        while let Some((deadline, id, ticket)) = self.waits.first().cloned()
            && deadline <= self.now.instant
        {
            self.waits.pop_first();
            let Some(entry) = self.entries.get_mut(&id) else { continue };
            for late in entry.waiting.extract_if(.., |waiting| waiting.ticket == ticket) {
                step.respond(late.ticket, late.concurrent());
            }
        }
    }

    /// Sets the only timer of an entry.
    fn set_timer(&mut self, id: &Text, at: MonotonicTime) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        if let Some(before) = entry.timer.replace(at) {
            let was_listed = self.timers.remove(&(before, id.clone()));
            assert!(was_listed, "{id}: its timer is missing from the list");
        }
        self.timers.insert((at, id.clone()));
    }

    /// Sets an entry's timer according to its state.
    fn set_timer_by_state(&mut self, id: &Text, wall: Timestamp) {
        let Some(entry) = self.entries.get(id) else { return };
        let transaction = &entry.transaction;
        let wait = if let Some(marking) = &entry.marking {
            marking.wait()
        } else if transaction.state == TransactionState::Ongoing {
            let timeout_ms = u64::try_from(transaction.timeout_ms).unwrap_or(0);
            Self::left(wall, transaction.started_at.0, Duration::from_millis(timeout_ms))
        } else {
            Self::left(wall, transaction.updated_at.0, self.settings.id_expiration)
        };
        self.set_timer(id, self.now.instant.plus(wait));
    }

    /// The rest of a duration that started at a wall-clock time; the clock may have been changed
    /// since.
    fn left(wall: Timestamp, began_at_ms: i64, span: Duration) -> Duration {
        let past_ms = u64::try_from(wall.0.saturating_sub(began_at_ms)).unwrap_or(0);
        span.saturating_sub(Duration::from_millis(past_ms))
    }
}

fn markers(
    id: &Text,
    transaction: &TransactionMetadata,
    attempt: MarkerAttempt,
    partitions: BTreeSet<TopicPartition>,
) -> Option<TransactionEffect> {
    Some(TransactionEffect::WriteMarkers(TransactionMarkers {
        transactional_id: id.clone(),
        attempt,
        producer: transaction.producer,
        is_commit: transaction.state.decision()?,
        transaction_version: transaction.client_version,
        partitions,
    }))
}

impl WaitingRequest {
    fn concurrent(&self) -> TransactionResponse {
        self.requested.ask.rejected(self.requested.version, ErrorCode::CONCURRENT_TRANSACTIONS)
    }
}

impl<R: TransactionRules> CoordinatorMachine for TransactionMachine<R> {
    type Request = TransactionRequest;
    type Reply = TransactionResponse;
    type Effect = TransactionEffect;

    const STATES: &'static [ClientState] = &[ClientState::Transactions];

    fn held_bytes(&self, _: ClientState) -> usize {
        self.held_bytes
    }

    fn limit_expiry(&mut self, limit: Timestamp) {
        self.expiry_limit = limit;
    }

    fn on_metadata_update(&mut self, metadata: &Arc<MetadataImage>) {
        self.settings.transaction_version = metadata.feature(FEATURE);
    }

    /// The first write to each partition is verified, and need not wait for the syncs of other ids.
    fn relied_end(&self, request: &TransactionRequest) -> Option<Offset> {
        let TransactionRequest::Producer(requested) = request else { return None };
        let ProducerRequest::AddPartitions(transaction) = &requested.ask else { return None };
        self.entries.get(&transaction.transactional_id).map(|entry| entry.offset.plus(1))
    }

    fn handle(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        request: TransactionRequest,
        outputs: &mut TransactionOutputs,
    ) {
        self.begin(now);
        let mut step = StepOutputs::default();
        match request {
            TransactionRequest::Producer(requested) => {
                self.on_producer_request(ticket, requested, &mut step)
            }
            TransactionRequest::Describe(id) => {
                let known = self.entries.get(&id).map(|entry| {
                    let left = entry.marking.as_ref().map(|marking| &marking.remaining);
                    (&entry.transaction, left.unwrap_or(&entry.transaction.partitions))
                });
                step.respond(ticket, describe::describe(&id, known));
            }
            TransactionRequest::List(request) => {
                let listed = describe::list(&request, now.wall, self.transactions());
                step.respond(ticket, TransactionResponse::List(listed));
            }
            TransactionRequest::Report(report) => {
                self.report(report, &mut step);
                step.respond(ticket, TransactionResponse::Noted);
            }
            TransactionRequest::Resolve(open) => {
                step.respond(ticket, TransactionResponse::Resolved(self.resolve(&open)));
            }
        }
        step.finish(outputs);
    }

    fn handle_within(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        request: TransactionRequest,
        gate: &dyn GrowthGate,
        outputs: &mut TransactionOutputs,
    ) {
        if let TransactionRequest::Producer(requested) = &request
            && let Err(code) = self.admit(requested, gate)
        {
            let response = requested.ask.rejected(requested.version, code);
            outputs.push(CoordinatorOutput::Reply(ticket, response));
        } else {
            self.handle(now, ticket, request, outputs);
        }
    }

    fn tick(&mut self, now: ClockReading, outputs: &mut TransactionOutputs) {
        self.begin(now);
        let mut step = StepOutputs::default();
        self.fail_timed_out(&mut step);
        let due = self.timers.iter().take_while(|(at, _)| *at <= now.instant);
        let due: Vec<Text> = due.take(MAX_DUE_PER_TICK).map(|(_, id)| id.clone()).collect();
        for id in due {
            self.process_due_entry(&id, &mut step);
        }
        step.finish(outputs);
    }

    fn deadline(&self) -> Option<MonotonicTime> {
        let timer = self.timers.first().map(|(at, _)| *at);
        let wait = self.waits.first().map(|(at, _, _)| *at);
        timer.into_iter().chain(wait).min()
    }

    fn replay(&mut self, record: ReplayedRecord<'_>) {
        let offset = record.offset;
        self.end = offset.plus(1);
        let Some((id, content)) = record::read(&record) else { return };
        let Some(transaction) = content else {
            let Some(entry) = self.entries.remove(&id) else { return };
            self.held_bytes -= entry.held_bytes(&id);
            if let Some(at) = entry.timer {
                let was_listed = self.timers.remove(&(at, id));
                assert!(was_listed, "a timer is missing from the list");
            }
            return;
        };
        let decision = if self.is_loaded { self.step_end } else { offset };
        let marking = transaction
            .state
            .decision()
            .map(|_| Box::new(PendingMarkers::new(decision, transaction.partitions.clone())));
        if let Some(entry) = self.entries.get_mut(&id) {
            self.held_bytes -= entry.held_bytes(&id);
            let last_epoch = entry.transaction.last_epoch;
            entry.history.note(&transaction);
            entry.transaction = TransactionMetadata { last_epoch, ..transaction };
            (entry.offset, entry.marking) = (offset, marking);
            self.held_bytes += entry.held_bytes(&id);
        } else {
            let (history, waiting) = (CommitHistory::begin(&transaction), Vec::new());
            let entry =
                TransactionEntry { transaction, offset, history, marking, waiting, timer: None };
            self.held_bytes += entry.held_bytes(&id);
            self.entries.insert(id.clone(), entry);
        }
        if self.is_loaded {
            self.set_timer_by_state(&id, self.now.wall);
        }
    }

    fn replay_marker(&mut self, _producer: ProducerIdentity, _is_commit: bool) {
        // No transaction writes to this topic.
    }

    /// The lost records may have begun a transaction of any id that has no later record, and the
    /// producer's next commit would publish it. So the id gets an open transaction that has timed
    /// out in the last epoch, whose abort retires the producer id.
    ///
    /// A commit of version 2 is completed first. The markers of version 1 could commit the next
    /// transaction too, so only the partitions that already have one keep the commit.
    fn replay_loss(&mut self, offset: Offset) {
        self.lost_at = offset;
        for entry in self.entries.values_mut().filter(|entry| entry.offset < offset) {
            let transaction = &mut entry.transaction;
            if transaction.state != TransactionState::PrepareCommit
                || transaction.client_version < RAISES_EPOCH
            {
                transaction.state = TransactionState::Ongoing;
                transaction.started_at = Timestamp(0);
                transaction.producer.epoch = LAST_EPOCH;
                transaction.next_producer_id = ProducerId::NONE;
                entry.marking = None;
            }
        }
    }

    fn on_loaded(&mut self, now: ClockReading, outputs: &mut TransactionOutputs) {
        self.begin(now);
        self.is_loaded = true;
        let mut step = StepOutputs::default();
        // Open transactions block consumers, so they time out even if no time is certain yet.
        let is_known = self.expiry_limit.0 > 0;
        let reached = if is_known { now.wall.min(self.expiry_limit) } else { now.wall };
        let first_expiry = now.instant.plus(FIRST_EXPIRY.min(self.settings.id_expiration));
        let ids: Vec<Text> = self.entries.keys().cloned().collect();
        for id in ids {
            if self.entries[&id].marking.is_none() {
                self.set_timer_by_state(&id, reached);
                let entry = &self.entries[&id];
                if entry.transaction.state.is_idle() && entry.timer < Some(first_expiry) {
                    self.set_timer(&id, first_expiry);
                }
            } else if R::resumes() {
                self.resume(&id, &mut step);
            }
        }
        step.finish(outputs);
    }

    fn check_invariants(&self) {
        let mut timers = 0;
        let mut waits = 0;
        for (id, entry) in &self.entries {
            let transaction = &entry.transaction;
            let is_decided = transaction.state.decision().is_some();
            assert_eq!(
                entry.marking.is_some(),
                is_decided,
                "{id}: a decision without markers, or markers without a decision"
            );
            if let Some(marking) = &entry.marking {
                assert!(marking.remaining.is_subset(&transaction.partitions), "{id}");
                marking.check_invariants();
            }
            let has_partitions = !transaction.partitions.is_empty();
            assert!(
                !has_partitions || !transaction.state.is_idle(),
                "{id}: partitions without an open transaction"
            );
            assert!(entry.timer.is_some() || !self.is_loaded, "{id} has no timer");
            timers += usize::from(entry.timer.is_some());
            waits += entry.waiting.len();
            assert!(entry.waiting.len() <= MAX_WAITING, "{id}: too many waiting requests");
            let is_timed = |at: MonotonicTime| self.timers.contains(&(at, id.clone()));
            assert!(entry.timer.is_none_or(is_timed), "{id}: its timer is missing from the list");
        }
        let bytes: usize = self.entries.iter().map(|(id, entry)| entry.held_bytes(id)).sum();
        assert_eq!(self.held_bytes, bytes, "the counted bytes differ from the entries'");
        assert_eq!(self.timers.len(), timers, "timers without an entry");
        assert_eq!(self.waits.len(), waits, "timeouts without a waiting request");
    }
}
