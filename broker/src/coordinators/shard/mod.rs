//! One coordinator: its state machine, its partition, and the requests that await a response.
//!
//! The coordinator's lock is held while the machine decides and its records are copied into the
//! log. The partition's lock is taken inside it, never the other way round.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use milena_cluster::coordinator::{
    AtomicAppend, CoordinatorMachine, CoordinatorOutput, CoordinatorOutputs, OnFailure,
    ProducerIdentity, ReplayedRecord, RequestTicket,
};
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, Sequence};
use milena_protocol::record::{BatchBuilder, BatchOptions, Compression};
use milena_replication::replicas::error_codes::produce_code;
use milena_replication::replicas::partition::{
    AckRequirement, AppendReceipt, NotAcknowledged, Partition,
};
use milena_runtime::limits::state_budget::{Origin, StateMeter};
use milena_runtime::metadata::MetadataCache;
use milena_runtime::system::blocking::run_in_place_if;
use milena_runtime::system::tasks;
use milena_runtime::system::yielding_lock::YieldingMutex;
use milena_runtime::telemetry::otlp::stages;
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;

use super::append_error::coordinator_code;
use super::growth::GrowthLimits;

/// Records that nothing waits for get one to two such periods to share the sync of later ones.
const UNAWAITED_SYNC_DELAY: Duration = Duration::from_millis(100);

/// Executes a coordinator's effects other than appends and responses. It must not block.
pub type EffectHandler<M> =
    Arc<dyn Fn(&Arc<CoordinatorShard<M>>, <M as CoordinatorMachine>::Effect) + Send + Sync>;

type ShardReplySender<A> = oneshot::Sender<Result<A, ErrorCode>>;

pub struct CoordinatorShard<M: CoordinatorMachine> {
    partition: Arc<Partition>,
    /// The leader epoch in which the partition was replayed.
    epoch: LeaderEpoch,
    state: YieldingMutex<ShardState<M>>,
    /// Signals that the next timeout has moved earlier, or that the coordinator has stopped.
    changed: Notify,
    /// Signals that the coordinator has stopped, which drops the effects that await a commit.
    stopped: Notify,
    /// Set under the lock. Readers need none, since its holder may wait for the disk.
    is_stopped: AtomicBool,
    is_sync_delayed: AtomicBool,
    /// One for each of the machine's kinds of state.
    meters: Vec<StateMeter>,
    context: ShardContext<M>,
}

/// What all coordinators of a kind have in common.
pub(super) struct ShardContext<M: CoordinatorMachine> {
    pub metadata: Arc<MetadataCache>,
    pub effects: EffectHandler<M>,
    pub growth: Arc<GrowthLimits>,
    /// The codec of the batches that are written.
    pub compression: Compression,
    /// How long a response may wait for its records to be committed.
    pub commit_timeout: Duration,
    /// The instant 0 of the machines' clock.
    pub started_at: tokio::time::Instant,
}

struct ShardState<M: CoordinatorMachine> {
    machine: M,
    waiting: BTreeMap<RequestTicket, ShardReplySender<M::Reply>>,
    next_ticket: u64,
    /// The condition under which the last append is committed. Responses wait for it.
    appended: AckRequirement,
    /// When the timer fires next.
    next_timer_at: Option<MonotonicTime>,
}

/// An output that waits until the records before it are committed.
enum DeferredOutput<M: CoordinatorMachine> {
    Reply(ShardReplySender<M::Reply>, Result<M::Reply, ErrorCode>),
    Effect(M::Effect),
}

impl<M: CoordinatorMachine> CoordinatorShard<M> {
    /// Starts a coordinator whose partition was replayed into `machine` in this leader epoch.
    pub(super) fn begin(
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
        machine: M,
        context: ShardContext<M>,
    ) -> Arc<Self> {
        let appended = partition.acknowledgement_of_all();
        let shard = Arc::new(Self {
            partition,
            epoch,
            state: YieldingMutex::new(ShardState {
                machine,
                waiting: BTreeMap::new(),
                next_ticket: 0,
                appended,
                next_timer_at: None,
            }),
            changed: Notify::new(),
            stopped: Notify::new(),
            is_stopped: AtomicBool::new(false),
            is_sync_delayed: AtomicBool::new(false),
            meters: M::STATES.iter().map(|it| context.growth.budget(*it).meter()).collect(),
            context,
        });
        shard.run(|machine, now, outputs| machine.on_loaded(now, outputs));
        M::STATES.iter().for_each(|state| shard.context.growth.note_loaded(*state));
        tasks::spawn(run_timers(Arc::clone(&shard)));
        shard
    }

    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    /// Whether this broker still leads the partition in the epoch in which it was replayed.
    /// Otherwise another leader may have written records that this coordinator does not know.
    pub fn is_current(&self) -> bool {
        self.partition.is_leading() && self.partition.leader_epoch() == self.epoch
    }

    pub fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::SeqCst)
    }

    /// Handles a request. Returns the response once its records are committed.
    ///
    /// # Errors
    /// NOT_COORDINATOR if the coordinator has stopped, else the reason why its records were not
    /// written.
    pub fn call(
        self: &Arc<Self>,
        request: M::Request,
    ) -> impl Future<Output = Result<M::Reply, ErrorCode>> {
        self.call_from(None, request)
    }

    /// As [`Self::call`], for a request whose growth is counted for a client.
    pub async fn call_from(
        self: &Arc<Self>,
        origin: Option<Origin<'_>>,
        request: M::Request,
    ) -> Result<M::Reply, ErrorCode> {
        // Without a limit, because callers leave a failed request to the next coordinator.
        let unblocked = self.partition.wait_for_disk(Partition::is_blocked, || Duration::MAX).await;
        unblocked.map_err(coordinator_code)?;
        let (sender, receiver) = oneshot::channel();
        let is_deferred = self.handle(origin, request, Some(sender))?;
        // A join waits for the other members, a transaction for the markers of the one before.
        let _stage = stages::begin(if is_deferred { "wait for the decision" } else { "commit" });
        receiver.await.unwrap_or(Err(ErrorCode::NOT_COORDINATOR))
    }

    /// Handles a request whose response is not needed, and so does not wait for the commit.
    ///
    /// # Errors
    /// NOT_COORDINATOR if the coordinator has stopped.
    pub fn notify(self: &Arc<Self>, request: M::Request) -> Result<(), ErrorCode> {
        self.handle(None, request, None).map(drop)
    }

    /// Returns whether the request is traced, and the machine has deferred its response.
    fn handle(
        self: &Arc<Self>,
        origin: Option<Origin<'_>>,
        request: M::Request,
        reply: Option<ShardReplySender<M::Reply>>,
    ) -> Result<bool, ErrorCode> {
        let _stage = stages::begin("decide");
        let mut state = self.state.lock();
        if self.is_stopped() {
            return Err(ErrorCode::NOT_COORDINATOR);
        }
        let ticket = RequestTicket(state.next_ticket);
        state.next_ticket += 1;
        state.waiting.extend(reply.map(|reply| (ticket, reply)));
        let mut outputs = Vec::new();
        state.machine.on_metadata_update(&self.context.metadata.image_owned());
        let now = self.now();
        run_in_place_if(state.machine.may_take_long(now, Some(&request)), || {
            let relied_end = state.machine.relied_end(&request);
            let gate = self.context.growth.gate(origin);
            state.machine.handle_within(now, ticket, request, &gate, &mut outputs);
            self.execute(&mut state, outputs, relied_end);
        });
        Ok(stages::is_recorded() && state.waiting.contains_key(&ticket))
    }

    /// Ends a producer's transaction in this partition: `append` appends the marker, and the
    /// machine replays it before it handles anything else.
    ///
    /// # Errors
    /// NOT_COORDINATOR if the coordinator has stopped, else the error of `append`.
    pub fn decide<E: From<ErrorCode>>(
        self: &Arc<Self>,
        producer: ProducerIdentity,
        is_commit: bool,
        append: impl FnOnce(&Partition) -> Result<AppendReceipt, E>,
    ) -> Result<AppendReceipt, E> {
        let mut state = self.state.lock();
        if self.is_stopped() || !self.is_current() {
            return Err(ErrorCode::NOT_COORDINATOR.into());
        }
        let placed = append(&self.partition)?;
        state.appended = placed.acknowledgement;
        state.machine.replay_marker(producer, is_commit);
        self.measure(&state.machine);
        Ok(placed)
    }

    fn measure(&self, machine: &M) {
        for (meter, state) in self.meters.iter().zip(M::STATES) {
            meter.set(machine.held_bytes(*state));
        }
    }

    /// Stops the coordinator. Pending requests fail with NOT_COORDINATOR.
    pub fn end(&self) {
        self.stop(&mut self.state.lock());
    }

    fn stop(&self, state: &mut ShardState<M>) {
        self.is_stopped.store(true, Ordering::SeqCst);
        // Dropping the senders fails the requests.
        state.waiting.clear();
        self.changed.notify_one();
        self.stopped.notify_waiters();
    }

    pub(super) async fn ended(&self) {
        let stopped = self.stopped.notified();
        if !self.is_stopped() {
            stopped.await;
        }
    }

    fn now(&self) -> ClockReading {
        let instant = MonotonicTime::default().plus(self.context.started_at.elapsed());
        ClockReading { instant, wall: self.context.metadata.clock().stamp() }
    }

    fn run(self: &Arc<Self>, step: impl FnOnce(&mut M, ClockReading, &mut CoordinatorOutputs<M>)) {
        let mut state = self.state.lock();
        if self.is_stopped() {
            return;
        }
        let mut outputs = Vec::new();
        state.machine.on_metadata_update(&self.context.metadata.image_owned());
        state.machine.limit_expiry(self.context.metadata.clock().expiry_time());
        let now = self.now();
        run_in_place_if(state.machine.may_take_long(now, None), || {
            step(&mut state.machine, now, &mut outputs);
            self.execute(&mut state, outputs, None);
        });
    }

    /// `relied_end` is the result of [`CoordinatorMachine::relied_end`].
    fn execute(
        self: &Arc<Self>,
        state: &mut ShardState<M>,
        outputs: CoordinatorOutputs<M>,
        mut relied_end: Option<Offset>,
    ) {
        assert!(!self.is_stopped(), "a stopped coordinator has outputs");
        let mut rejected = None;
        let mut releases = Vec::new();
        for output in outputs {
            match output {
                CoordinatorOutput::Append(append) => match self.append(state, &append) {
                    Ok(()) => relied_end = None,
                    Err(code) if append.on_failure == OnFailure::Reject => rejected = Some(code),
                    Err(code) => {
                        let partition = &self.partition;
                        warn!(%partition, %code, "reloading a coordinator");
                        self.stop(state);
                        return;
                    }
                },
                CoordinatorOutput::Reply(ticket, response) => {
                    assert!(ticket.0 < state.next_ticket, "a response without a request");
                    if let Some(reply) = state.waiting.remove(&ticket) {
                        let response = rejected.map_or(Ok(response), Err);
                        releases.push(DeferredOutput::Reply(reply, response));
                    }
                }
                // Effects of records that were not written are dropped.
                CoordinatorOutput::Effect(_) if rejected.is_some() => {}
                CoordinatorOutput::Effect(effect) => releases.push(DeferredOutput::Effect(effect)),
            }
        }
        self.measure(&state.machine);
        let mut required = state.appended;
        required.end = relied_end.map_or(required.end, |end| end.min(required.end));
        self.release(required, releases);
        let due = state.machine.deadline();
        if due.is_some_and(|due| state.next_timer_at.is_none_or(|at| due < at)) {
            self.changed.notify_one();
        }
    }

    fn append(&self, state: &mut ShardState<M>, append: &AtomicAppend) -> Result<(), ErrorCode> {
        let _stage = stages::begin("append");
        let now = self.context.metadata.clock().stamp();
        let mut options = BatchOptions {
            base_sequence: Sequence::NONE,
            compression: self.context.compression,
            ..Default::default()
        };
        if let Some(producer) = append.transaction {
            options.producer_id = producer.id;
            options.producer_epoch = producer.epoch;
            options.is_transactional = true;
        }
        let mut builder = BatchBuilder::new(options);
        for record in &append.records {
            builder.append(now, Some(&record.key), record.value.as_deref(), &[]);
        }
        let batch = builder.build().map_err(|_| ErrorCode::UNKNOWN_SERVER_ERROR)?;
        let placed = self.partition.append_as_coordinator(&batch, self.epoch, now);
        let placed = placed.map_err(|error| {
            let code = produce_code(&error);
            debug!(partition = %self.partition, %code, "a coordinator cannot append");
            coordinator_code(code)
        })?;
        assert_eq!(placed.records, append.records.len() as u64, "the replay would skip offsets");
        state.appended = placed.acknowledgement;
        for (index, record) in append.records.iter().enumerate() {
            let record = ReplayedRecord {
                offset: placed.appended.base_offset.plus(index as i64),
                transaction: append.transaction,
                key: &record.key,
                value: record.value.as_deref(),
            };
            state.machine.replay_with_timestamp(record, now);
        }
        Ok(())
    }

    /// Releases outputs at once if the records before them are committed, else as soon as they are.
    ///
    /// Responses time out, but effects wait indefinitely: the state machine relies on records that
    /// may still be committed, and does not repeat their effects. One task waits for all outputs of
    /// a step.
    fn release(self: &Arc<Self>, appended: AckRequirement, releases: Vec<DeferredOutput<M>>) {
        if releases.is_empty() {
            // The high watermark of a durable partition waits until a sync is requested.
            if appended.must_flush && !self.partition.counts(&appended) {
                self.sync_later(appended);
            }
            return;
        }
        if self.partition.counts(&appended) {
            releases.into_iter().for_each(|release| self.release_one(release));
            return;
        }
        let shard = Arc::clone(self);
        tasks::spawn(async move {
            let mut committed = pin!(shard.partition.acknowledged(appended));
            let limit = shard.context.commit_timeout;
            let (releases, outcome) = match timeout(limit, committed.as_mut()).await {
                Ok(committed) => (releases, committed),
                Err(_) => {
                    let effects = reject(releases, ErrorCode::COORDINATOR_NOT_AVAILABLE);
                    if effects.is_empty() {
                        return;
                    }
                    tokio::select! {
                        committed = committed => (effects, committed),
                        () = shard.ended() => return,
                    }
                }
            };
            match outcome.or_else(tolerate_isr_shrink) {
                Ok(()) => {
                    shard.partition.unblocked().await;
                    shard.release_all(releases);
                }
                Err(error) => {
                    let partition = &shard.partition;
                    warn!(%partition, %error, "a coordinator's records are not committed");
                    reject(releases, ErrorCode::NOT_COORDINATOR);
                }
            }
        });
    }

    /// Requests a sync of records after a delay, in which the next request usually syncs them. A
    /// needless sync would delay that request's.
    fn sync_later(self: &Arc<Self>, unawaited: AckRequirement) {
        if self.is_sync_delayed.swap(true, Ordering::AcqRel) {
            return;
        }
        let shard = Arc::downgrade(self);
        tasks::spawn(async move {
            tokio::time::sleep(UNAWAITED_SYNC_DELAY).await;
            let Some(shard) = shard.upgrade() else { return };
            shard.is_sync_delayed.store(false, Ordering::Release);
            let appended = shard.state.lock().appended;
            if !shard.partition.counts(&unawaited) {
                shard.partition.begin_sync(appended.end);
            } else if !shard.partition.counts(&appended) {
                shard.sync_later(appended);
            }
        });
    }

    /// Releases outputs whose records are committed. A coordinator that has stopped drops its
    /// effects, because the next one finds the records in the log and executes them.
    fn release_all(self: &Arc<Self>, releases: Vec<DeferredOutput<M>>) {
        let _state = self.state.lock();
        let counts = |release: &DeferredOutput<M>| {
            !self.is_stopped() || matches!(release, DeferredOutput::Reply(..))
        };
        releases.into_iter().filter(counts).for_each(|release| self.release_one(release));
    }

    fn release_one(self: &Arc<Self>, release: DeferredOutput<M>) {
        match release {
            DeferredOutput::Reply(reply, response) => {
                // The caller may have stopped waiting.
                let _ = reply.send(response);
            }
            DeferredOutput::Effect(effect) => (self.context.effects)(self, effect),
        }
    }
}

/// Accepts records that were committed although the ISR has shrunk below `min.insync.replicas`
/// since. Producers get an error then, as in Kafka; a coordinator has to act on what is committed.
fn tolerate_isr_shrink(why: NotAcknowledged) -> Result<(), NotAcknowledged> {
    match why {
        NotAcknowledged::Rejected(ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND) => Ok(()),
        why => Err(why),
    }
}

/// Fails all requests with an error and returns the effects.
fn reject<M: CoordinatorMachine>(
    releases: Vec<DeferredOutput<M>>,
    code: ErrorCode,
) -> Vec<DeferredOutput<M>> {
    let mut effects = Vec::new();
    for release in releases {
        match release {
            DeferredOutput::Reply(reply, _) => {
                // The caller may have stopped waiting.
                let _ = reply.send(Err(code));
            }
            effect @ DeferredOutput::Effect(_) => effects.push(effect),
        }
    }
    effects
}

/// Fires the state machine's timeouts until the coordinator stops.
async fn run_timers<M: CoordinatorMachine>(shard: Arc<CoordinatorShard<M>>) {
    loop {
        let next_at = {
            let mut state = shard.state.lock();
            if shard.is_stopped() {
                assert!(state.waiting.is_empty(), "a request waits for a stopped coordinator");
                return;
            }
            state.next_timer_at = state.machine.deadline();
            state.next_timer_at
        };
        match next_at {
            None => shard.changed.notified().await,
            Some(at) => {
                let at = shard.context.started_at + Duration::from_millis(at.0);
                tokio::select! {
                    () = tokio::time::sleep_until(at) => {
                        shard.run(|machine, now, outputs| machine.tick(now, outputs));
                    }
                    () = shard.changed.notified() => {}
                }
            }
        }
    }
}

impl<M: CoordinatorMachine> fmt::Debug for CoordinatorShard<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CoordinatorShard({:?})", self.partition)
    }
}

#[cfg(test)]
pub(super) mod tests;
