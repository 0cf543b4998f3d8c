//! Produce (0), versions 3–13.
//!
//! Topics are given by name up to version 12 and by id from 13. Each partition has one batch. A
//! transaction's first batch in a partition is verified with the coordinator; meanwhile the request
//! keeps its position in the connection's order. So it does while the schema registry catches up,
//! for a batch with a schema id that this node does not know, and while a partition's disk is
//! blocked.
//!
//! Unlike in Apache Kafka, a batch that follows one which this connection temporarily rejected does
//! not count as a sequence gap: see `milena_cluster::replica::rejected_batches`.

mod batch_cost;
pub mod batches;
mod blocked_partitions;
mod client_recovery;
mod decompression;
pub mod dry_run;
mod namespace_checks;
mod schema_checks;
pub mod transaction_verification;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use batch_cost::{charge_expansion, is_compressed, is_costly};
use batches::{
    FIRST_BY_ID, PartitionBatch, PartitionSlot, ProducedBatches, SMALL_BATCH_BYTES, TopicBatches,
};
use client_recovery::{adapt_to_client, may_overtake, successor_error};
use milena_cluster::replica::rejected_batches::{BatchSequences, NamedPartition};
use milena_protocol::api::produce::{
    ProduceBatchError, ProduceCurrentLeader, ProduceNodeEndpoint, ProducePartitionResponse,
    ProduceRequest, ProduceResponse, ProduceTopicResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_protocol::record::expansion::ExpansionBudget;
use milena_protocol::record::{Batch, SharedBatch};
use milena_replication::replicas::error_codes::{AppendFault, append_fault};
use milena_replication::replicas::partition::{
    AckRequirement, AppendReceipt, NO_PRODUCER_MEMORY, NotAcknowledged, Partition, ProduceError,
};
use milena_reports::teams::Direction;
use milena_runtime::limits::state_budget::Origin;
use milena_runtime::request::{ConnectionPeer, RequestContext};
use milena_runtime::security::AclOperation;
use milena_runtime::system::blocking::run_in_place_if;
use milena_runtime::system::task_timer;
use milena_runtime::telemetry::otlp::stages;
use milena_storage::{AppendError, ContentCheck, StorageError};
use namespace_checks::Restriction;
use schema_checks::SchemaChecks;
use tokio::time::Instant;
use transaction_verification::{
    VerificationRequest, VerificationResults, VerificationStatus, producer_in_transaction,
};

use crate::broker::advertised_endpoints::AdvertisedEndpoint;
use crate::broker::{Broker, Subsystems};
use crate::request_steps::leader_hint::LeaderHints;
use crate::request_steps::resolve::{self, TopicKey};
use crate::services::mirror::write_rejection;
use crate::services::registry::{RegistryView, UNDECIDED};

/// The client id that may write to Kafka's internal topics.
const ADMIN_CLIENT_ID: &str = "__admin_client";
/// The resolution of timers. Shorter delays add up, and a later request waits for them.
const MIN_DELAY: Duration = Duration::from_millis(1);

/// The state of a produce request after its first step.
pub enum ProduceOutcome {
    /// The response is ready.
    Done(ProduceResponse),
    /// The batches are appended and await acknowledgement.
    Waiting(PendingAppends),
    /// Nothing is appended yet: the transaction must first be verified with its coordinator.
    Requesting(Box<UnverifiedProduce>),
    /// Nothing is appended yet: a disk does not respond, or too many batches are decompressed.
    Blocked(Box<BlockedProduce>),
    /// Some batches are not appended yet: the schema registry must first catch up.
    Deferred(Box<DeferredProduce>),
    /// The batches are appended to a log whose disk has fallen behind. The connection's next
    /// request should wait for the response, which is delayed by this time.
    Congested(Duration, Box<Self>),
}

impl ProduceOutcome {
    /// Appends the deferred batches, so that the caller's next request cannot overtake them.
    pub async fn without_deferred(mut self) -> Self {
        if let Self::Blocked(blocked) = self {
            self = blocked.wait_and_append().await;
        }
        match self {
            Self::Deferred(deferred) => deferred.catch_up_and_append().await,
            outcome => outcome,
        }
    }

    /// Does the remaining steps.
    pub async fn response(mut self) -> ProduceResponse {
        loop {
            self = match self {
                Self::Done(response) => return response,
                Self::Waiting(mut waiting) => return waiting.acknowledged().await,
                Self::Blocked(blocked) => blocked.wait_and_append().await,
                Self::Requesting(unverified) => unverified.verify_and_append().await,
                Self::Deferred(deferred) => deferred.catch_up_and_append().await,
                Self::Congested(delay, outcome) => {
                    let _stage = stages::begin("wait for the disk");
                    tokio::time::sleep(delay).await;
                    *outcome
                }
            };
        }
    }
}

/// A request whose transaction must be verified with the coordinator.
pub struct UnverifiedProduce {
    broker: Arc<Broker>,
    context: RequestContext,
    verification: VerificationRequest,
    request: ProducedBatches,
}

/// A request that waits for a disk, or for a permit to decompress.
pub struct BlockedProduce {
    broker: Arc<Broker>,
    context: RequestContext,
    request: ProducedBatches,
}

/// A request with batches that wait for the schema registry.
pub struct DeferredProduce {
    broker: Arc<Broker>,
    context: RequestContext,
    progress: AppendProgress,
    response: ProduceResponse,
}

struct DeferredBatch {
    partition: Arc<Partition>,
    records: SharedBatch,
    batch: BatchInRequest,
}

/// The state of a request's appends that outlasts a wait for the schema registry.
struct AppendProgress {
    acks: i16,
    timeout: Duration,
    is_costly: bool,
    verified: VerificationResults,
    batch_count: usize,
    appends: Vec<PendingAppend>,
    deferred: Vec<DeferredBatch>,
    /// How long the response should wait for the disk.
    delay: Duration,
}

/// Appends that are not acknowledged yet.
pub struct PendingAppends {
    broker: Arc<Broker>,
    peer: Arc<ConnectionPeer>,
    version: i16,
    response: ProduceResponse,
    appends: Vec<PendingAppend>,
    deadline: Instant,
}

/// One append, and the position of its result in the response.
struct PendingAppend {
    partition: Arc<Partition>,
    acknowledgement: AckRequirement,
    at: PartitionSlot,
    sequences: Option<BatchSequences>,
}

/// A batch's details other than its records.
#[derive(Clone, Copy)]
struct BatchInRequest {
    at: PartitionSlot,
    index: PartitionIndex,
    /// None if its producer is not idempotent.
    sequences: Option<BatchSequences>,
    /// The error with which this connection rejected the producer's previous batch.
    error_before: Option<ErrorCode>,
}

/// Appends all batches, unless the transaction must be verified first. The response is ready unless
/// an append still awaits acknowledgement.
pub fn begin(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: ProduceRequest,
) -> ProduceOutcome {
    let request = ProducedBatches::parse(request, context.version);
    let permit =
        request.has_large_decompression.then(|| broker.limits.decompressions().try_acquire());
    if matches!(permit, Some(Err(_))) || blocked_partitions::any(broker, context, &request) {
        let (broker, context) = (broker.clone(), context.clone());
        return ProduceOutcome::Blocked(Box::new(BlockedProduce { broker, context, request }));
    }
    append_if_verified(broker, context, request)
}

impl BlockedProduce {
    async fn wait_and_append(self: Box<Self>) -> ProduceOutcome {
        let Self { broker, context, mut request } = *self;
        let _permit = loop {
            blocked_partitions::wait(&broker, &context, &mut request).await;
            if !request.has_large_decompression {
                break None;
            }
            let permit = decompression::wait(&broker, &request).await;
            if !blocked_partitions::any(&broker, &context, &request) {
                break permit;
            }
        };
        append_if_verified(&broker, &context, request)
    }
}

#[inline(always)]
fn append_if_verified(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: ProducedBatches,
) -> ProduceOutcome {
    let (verified, rejected) = match transaction_verification::status(broker, context, &request) {
        VerificationStatus::Cleared(verified) => (verified, None),
        VerificationStatus::Rejected(code) => (VerificationResults::new(), Some(code)),
        VerificationStatus::Required(verification) => {
            let (broker, context) = (broker.clone(), context.clone());
            let unverified = UnverifiedProduce { broker, context, verification, request };
            return ProduceOutcome::Requesting(Box::new(unverified));
        }
    };
    append(broker, context, request, verified, rejected)
}

impl UnverifiedProduce {
    async fn verify_and_append(self: Box<Self>) -> ProduceOutcome {
        let Self { broker, context, verification, request } = *self;
        let verified = verification.verify(&broker, &context).await;
        let _permit = decompression::wait(&broker, &request).await;
        append(&broker, &context, request, verified, None)
    }
}

fn append(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: ProducedBatches,
    verified: VerificationResults,
    rejected: Option<ErrorCode>,
) -> ProduceOutcome {
    let _stage = stages::begin("append");
    let is_costly = context.frame_bytes >= SMALL_BATCH_BYTES && request.is_costly();
    let progress = AppendProgress {
        acks: request.acks,
        timeout: request.timeout,
        is_costly,
        verified,
        batch_count: request.topics.iter().map(|topic| topic.partitions.len()).sum(),
        appends: Vec::new(),
        deferred: Vec::new(),
        delay: Duration::ZERO,
    };
    let mut run = ProduceAppender::new(broker, context, progress, RegistryView::Local);
    // The response's list reuses the memory of the request's.
    let topics = request.topics.into_iter().enumerate();
    let responses = run_in_place_if(is_costly, || {
        topics.map(|(topic_at, topic)| run.topic(topic_at, topic, rejected)).collect()
    });
    run.finish(ProduceResponse { responses, throttle_time_ms: 0, node_endpoints: Vec::new() })
}

impl DeferredProduce {
    async fn catch_up_and_append(self: Box<Self>) -> ProduceOutcome {
        let Self { broker, context, mut progress, mut response } = *self;
        let stage = stages::begin("wait for the schema registry");
        let view = broker.started_registry().final_view().await;
        drop(stage);
        let _stage = stages::begin("append");
        let (deferred, is_costly) = (std::mem::take(&mut progress.deferred), progress.is_costly);
        let mut run = ProduceAppender::new(&broker, &context, progress, view);
        run_in_place_if(is_costly, || {
            deferred.into_iter().for_each(|batch| run.resume(batch, &mut response));
        });
        run.finish(response)
    }
}

/// The error of the first partition that failed, or NONE.
pub fn first_error(response: &ProduceResponse) -> ErrorCode {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let mut errors = partitions.map(|partition| partition.error_code);
    errors.find(|error| !error.is_none()).unwrap_or(ErrorCode::NONE)
}

impl PendingAppends {
    pub(crate) fn broker(&self) -> &Broker {
        &self.broker
    }

    /// Waits for all acknowledgements, up to the request's timeout, and takes the response.
    pub(crate) async fn acknowledged(&mut self) -> ProduceResponse {
        let _stage = stages::begin("wait for replicas");
        let mut failures = Vec::new();
        for append in &self.appends {
            // Usually the wait for the first partition has covered the others.
            if append.partition.counts(&append.acknowledgement) {
                continue;
            }
            let acknowledged = pin!(append.partition.acknowledged(append.acknowledgement));
            match task_timer::timeout_at(self.deadline, acknowledged).await {
                Some(Ok(())) => {}
                Some(Err(error)) => failures.push(self.note_failure(append, error)),
                // The records may still be replicated and committed.
                None => {
                    let error = NotAcknowledged::Rejected(ErrorCode::REQUEST_TIMED_OUT);
                    failures.push(self.note_failure(append, error));
                }
            }
        }
        let mut response = std::mem::take(&mut self.response);
        if !failures.is_empty() {
            self.report(failures, &mut response);
        }
        response
    }

    /// Records the rejection at once, since the connection's later requests depend on it.
    #[cold]
    fn note_failure<'a>(
        &self,
        append: &'a PendingAppend,
        error: NotAcknowledged,
    ) -> (&'a PendingAppend, ErrorCode) {
        let code = match error {
            NotAcknowledged::Storage(error) => {
                if !error.is_offline() {
                    error!(partition = %append.partition, %error, "sync failed");
                }
                ErrorCode::KAFKA_STORAGE_ERROR
            }
            NotAcknowledged::Rejected(code) => code,
        };
        if let Some(sequences) = append.sequences
            && let Some(topic) = self.response.responses.get(append.at.topic)
        {
            let index = append.partition.index();
            let named = NamedPartition { topic: &topic.name, topic_id: topic.topic_id, index };
            self.peer.rejected_batches.note(named, sequences, code);
        }
        (append, code)
    }

    #[cold]
    fn report(&self, failures: Vec<(&PendingAppend, ErrorCode)>, response: &mut ProduceResponse) {
        let mut hints = LeaderHints::new(&self.broker, &self.peer);
        for (PendingAppend { partition, at, .. }, code) in failures {
            let Some(topic) = response.responses.get_mut(at.topic) else { continue };
            let Some(reply) = topic.partition_responses.get_mut(at.partition) else { continue };
            *reply = failed(partition.index(), code, None);
            hint(&mut hints, self.version, partition.topic_id(), reply);
        }
        add_endpoints(response, hints);
    }
}

struct ProduceAppender<'a> {
    broker: &'a Arc<Broker>,
    /// The broker, dereferenced once.
    node: &'a Subsystems,
    context: &'a RequestContext,
    now: Timestamp,
    progress: AppendProgress,
    schemas: SchemaChecks,
    expansion: ExpansionBudget,
    hints: LeaderHints<'a>,
    /// That of the topic whose batches are being appended.
    restriction: Option<Restriction>,
}

impl<'a> ProduceAppender<'a> {
    #[inline]
    fn new(
        broker: &'a Arc<Broker>,
        context: &'a RequestContext,
        progress: AppendProgress,
        view: RegistryView,
    ) -> Self {
        let node: &Subsystems = broker;
        Self {
            broker,
            node,
            context,
            now: node.metadata.clock().stamp(),
            progress,
            schemas: SchemaChecks::new(view),
            expansion: ExpansionBudget::default(),
            hints: LeaderHints::new(broker, &context.peer),
            restriction: None,
        }
    }

    #[inline(always)]
    fn finish(self, mut response: ProduceResponse) -> ProduceOutcome {
        let Self { broker, context, progress, hints, .. } = self;
        if !hints.is_empty() {
            add_endpoints(&mut response, hints);
        }
        if !progress.deferred.is_empty() {
            let (broker, context) = (broker.clone(), context.clone());
            let deferred = DeferredProduce { broker, context, progress, response };
            return ProduceOutcome::Deferred(Box::new(deferred));
        }
        let AppendProgress { acks, timeout, appends, delay, .. } = progress;
        let paced = |outcome| match delay >= MIN_DELAY {
            true => ProduceOutcome::Congested(delay, Box::new(outcome)),
            false => outcome,
        };
        if acks != -1 || appends.is_empty() {
            return paced(ProduceOutcome::Done(response));
        }
        // The timeout starts here, since earlier responses may delay this one.
        let deadline = Instant::now() + timeout;
        // The names are slices of the request's frame, which would stay in memory as long as they.
        for topic in &mut response.responses {
            topic.name = topic.name.detach();
        }
        paced(ProduceOutcome::Waiting(PendingAppends {
            broker: Arc::clone(broker),
            peer: Arc::clone(&context.peer),
            version: context.version,
            response,
            appends,
            deadline,
        }))
    }

    fn topic(
        &mut self,
        topic_at: usize,
        topic: TopicBatches,
        rejected: Option<ErrorCode>,
    ) -> ProduceTopicResponse {
        let by_id = self.context.version >= FIRST_BY_ID;
        let key = TopicKey::new(by_id, &topic.name, topic.topic_id);
        let found = rejected.map_or_else(|| self.find(key), Err);
        let replicas = &self.node.replicas;
        let hosted = found.ok().and_then(|id| replicas.hosted_topic(&id));
        let rejections = &self.context.peer.rejected_batches;
        let mut replies = Vec::with_capacity(topic.partitions.len());
        for (partition_at, produced) in topic.partitions.iter().enumerate() {
            let index = produced.index;
            let at = PartitionSlot { topic: topic_at, partition: partition_at };
            let named = NamedPartition { topic: &topic.name, topic_id: topic.topic_id, index };
            let sequences = produced.sequences();
            let error_before = sequences.and_then(|it| rejections.take_error_before(named, it));
            let batch = BatchInRequest { at, index, sequences, error_before };
            let leading = hosted.as_ref().and_then(|it| it.get(index)).filter(|it| it.is_leading());
            let reply = replies.push_mut(ProducePartitionResponse { index, ..Default::default() });
            match (leading, found) {
                (Some(partition), _) => self.append(partition, produced, &batch, reply),
                (None, Ok(id)) => {
                    *reply = failed(index, replicas.missing_partition_error(&id, index), None);
                }
                (None, Err(code)) => *reply = failed(index, code, None),
            }
            if !reply.error_code.is_none() {
                let records = produced.batch.as_ref().ok();
                self.note_rejection(named, found.ok(), (&batch, records), reply);
            }
        }
        ProduceTopicResponse {
            name: topic.name,
            topic_id: topic.topic_id,
            partition_responses: replies,
        }
    }

    /// The topic's id, if the client may write to it. Sets the restriction.
    fn find(&mut self, key: TopicKey<'_>) -> Result<Uuid, ErrorCode> {
        let image = self.node.metadata.image();
        let topic = resolve::topic_in(&image, self.broker, self.context, AclOperation::Write, key)?;
        if !matches!(self.progress.acks, -1..=1) {
            return Err(ErrorCode::INVALID_REQUIRED_ACKS);
        }
        if topic.is_internal() && self.context.client_id != ADMIN_CLIENT_ID {
            return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
        }
        self.restriction = Restriction::of(&image, self.broker, self.context, topic.name());
        Ok(topic.id())
    }

    /// Appends, defers or rejects a batch, and fills in its part of the response.
    fn append(
        &mut self,
        partition: &Arc<Partition>,
        produced: &PartitionBatch,
        batch: &BatchInRequest,
        reply: &mut ProducePartitionResponse,
    ) {
        let records = match &produced.batch {
            Ok(records) => records,
            Err(fault) => return self.reject(partition, AppendFault::clone(fault), reply),
        };
        let view = records.view();
        if is_compressed(&view)
            && let Err(fault) = charge_expansion(&mut self.expansion, &view)
        {
            return self.reject(partition, fault, reply);
        }
        // No batch overtakes a deferred one, which may be for the same partition.
        if !self.progress.deferred.is_empty() || !self.try_append(partition, view, batch, reply) {
            self.defer(partition, records, batch, reply);
        }
    }

    #[cold]
    fn defer(
        &mut self,
        partition: &Arc<Partition>,
        records: &SharedBatch,
        batch: &BatchInRequest,
        reply: &mut ProducePartitionResponse,
    ) {
        let (partition, records) = (Arc::clone(partition), records.clone());
        self.progress.deferred.push(DeferredBatch { partition, records, batch: *batch });
        *reply = failed(batch.index, UNDECIDED, None);
    }

    /// Appends a deferred batch, and replaces its part of the response.
    fn resume(&mut self, deferred: DeferredBatch, response: &mut ProduceResponse) {
        let DeferredBatch { partition, records, batch } = deferred;
        let BatchInRequest { at, index, .. } = batch;
        let Some(topic) = response.responses.get_mut(at.topic) else { return };
        let Some(reply) = topic.partition_responses.get_mut(at.partition) else { return };
        let image = self.node.metadata.image_owned();
        self.restriction = Restriction::of(&image, self.broker, self.context, partition.topic());
        self.try_append(&partition, records.view(), &batch, reply);
        if !reply.error_code.is_none() {
            let named = NamedPartition { topic: &topic.name, topic_id: topic.topic_id, index };
            self.note_rejection(named, Some(partition.topic_id()), (&batch, Some(&records)), reply);
        }
    }

    /// Remembers a batch's error for its successors, and names the leader if that helps.
    #[cold]
    fn note_rejection(
        &mut self,
        named: NamedPartition<'_>,
        topic_id: Option<Uuid>,
        (batch, records): (&BatchInRequest, Option<&SharedBatch>),
        reply: &mut ProducePartitionResponse,
    ) {
        if self.progress.deferred.last().is_some_and(|deferred| deferred.batch.at == batch.at) {
            return;
        }
        if let Some((sequences, records)) = batch.sequences.zip(records) {
            let key =
                topic_id.map(|topic_id| TopicIdPartition { topic_id, partition: batch.index });
            let partition = key.and_then(|key| self.node.replicas.find(key));
            let code = successor_error(partition.as_deref(), &records.view(), reply.error_code);
            self.context.peer.rejected_batches.note(named, sequences, code);
        }
        if let Some(topic_id) = topic_id {
            hint(&mut self.hints, self.context.version, topic_id, reply);
        }
    }

    /// Appends or rejects a batch. Returns false if the schema registry must first catch up.
    #[inline(always)]
    fn try_append(
        &mut self,
        partition: &Arc<Partition>,
        records: Batch<'_>,
        batch: &BatchInRequest,
        reply: &mut ProducePartitionResponse,
    ) -> bool {
        let fault = match self.store(partition, records, batch) {
            Ok(receipt) => {
                self.appended(partition, &receipt, batch, records.total_bytes());
                reply.error_code = ErrorCode::NONE;
                reply.base_offset = receipt.appended.base_offset;
                reply.log_append_time_ms =
                    receipt.appended.log_append_time.unwrap_or(Timestamp::NONE);
                reply.log_start_offset = receipt.appended.log_start_offset;
                return true;
            }
            Err(fault) => fault,
        };
        if self.schemas.take_deferral() {
            return false;
        }
        let fault = adapt_to_client(self.context.peer.software(), partition, &records, fault);
        self.reject(partition, fault, reply);
        true
    }

    /// Stores a batch. If its rejected predecessor has not reached the log since, it gets the same
    /// error.
    #[inline(always)]
    fn store(
        &mut self,
        partition: &Partition,
        records: Batch<'_>,
        batch: &BatchInRequest,
    ) -> Result<AppendReceipt, AppendFault> {
        if let Some(code) = batch.error_before
            && may_overtake(partition, &records)
        {
            return Err(AppendFault::explained(code, FOLLOWS_REJECTED).of_one_producer());
        }
        let producer = producer_in_transaction(&records);
        let verified = producer.and_then(|_| self.progress.verified.get(&batch.at).copied());
        let guard =
            verified.transpose().map_err(|it| AppendFault::explained(it, NO_TRANSACTION))?;
        if batch.sequences.is_some() && partition.needs_admission(&records) {
            admit_producer(self.context, partition, &records)?;
        }
        let (acks, now, context) = (self.progress.acks, self.now, self.context);
        let store = |check: Option<ContentCheck<'_>>| match producer {
            Some(producer) => {
                let begins = (producer, transaction_verification::start_of(context));
                partition.append_in_transaction(records, acks, now, begins, guard, check)
            }
            None => partition.append_as_leader(records, acks, now, check),
        };
        let (broker, restriction) = (self.broker, &self.restriction);
        let append = |check: Option<ContentCheck<'_>>| match restriction {
            None => store(check),
            Some(restriction) => restriction.append(broker, context, partition, check, store),
        };
        let is_costly = is_compressed(&records) && is_costly(partition, &records);
        let appended = match partition.schema_validation() {
            None => run_in_place_if(is_costly, || append(None)),
            Some(rules) => run_in_place_if(is_costly, || {
                self.schemas.append(self.broker.started_registry(), &rules, &records, append)
            }),
        };
        appended.map_err(|error| self.fault_of(partition, batch, error))
    }

    #[cold]
    fn fault_of(
        &self,
        partition: &Partition,
        batch: &BatchInRequest,
        error: ProduceError,
    ) -> AppendFault {
        let fault = match error {
            ProduceError::Rejected(ErrorCode::POLICY_VIOLATION) => {
                write_rejection(&self.node.metadata.image(), partition)
            }
            ProduceError::Rejected(code) => AppendFault::from(code),
            ProduceError::Append(error) => {
                debug!(%partition, %error, client = %self.context.client_id, "produce rejected");
                if let AppendError::Storage(error @ StorageError::Exhausted { .. }) = &error {
                    self.node.replicas.note_exhausted(error);
                }
                // A namespace's limit is no fault of the partition.
                let fault = append_fault(&error);
                if fault.code == ErrorCode::POLICY_VIOLATION {
                    fault.of_one_producer()
                } else {
                    fault
                }
            }
        };
        match (batch.error_before, fault.code) {
            (Some(code), ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER) => {
                AppendFault::explained(code, FOLLOWS_REJECTED).of_one_producer()
            }
            _ => fault,
        }
    }

    /// Counts a stored batch, and notes what the response must wait for.
    #[inline(always)]
    fn appended(
        &mut self,
        partition: &Arc<Partition>,
        receipt: &AppendReceipt,
        batch: &BatchInRequest,
        bytes: usize,
    ) {
        let (metrics, progress) = (&self.node.metrics, &mut self.progress);
        let counters = partition.counters(metrics);
        metrics.produced(counters, receipt.records, bytes);
        metrics.used(counters, self.context, Direction::Write, bytes);
        let delay = partition.reader().pace(bytes, || Instant::now().into_std());
        progress.delay = progress.delay.max(delay);
        let acknowledgement = receipt.acknowledgement;
        if partition.counts(&acknowledgement) {
            return;
        }
        if acknowledgement.must_flush {
            // Consumers see the records once they are on stable storage, even if the producer does
            // not wait for that.
            partition.begin_sync(acknowledgement.end);
        }
        if progress.acks == -1 {
            if progress.appends.is_empty() {
                progress.appends = Vec::with_capacity(progress.batch_count);
            }
            let (partition, BatchInRequest { at, sequences, .. }) = (Arc::clone(partition), *batch);
            progress.appends.push(PendingAppend { partition, acknowledgement, at, sequences });
        }
    }

    /// Counts a rejected batch and builds its response. Unknown topics are not counted, because
    /// clients could fill the metrics with invented names.
    #[cold]
    fn reject(
        &self,
        partition: &Partition,
        fault: AppendFault,
        reply: &mut ProducePartitionResponse,
    ) {
        self.node.metrics.failed_produce(partition.counters(&self.node.metrics));
        let AppendFault { code, message, records, is_of_one_producer } = fault;
        if !is_of_one_producer {
            partition.last_rejection().note(code);
        }
        *reply = ProducePartitionResponse {
            record_errors: records
                .into_iter()
                .map(|(batch_index, message)| ProduceBatchError {
                    batch_index,
                    batch_index_error_message: message.map(Into::into),
                })
                .collect(),
            ..failed(reply.index, code, message)
        };
    }
}

/// Provides the leader to a client that produced to another broker, so that it retries there
/// without a Metadata request. Requires version 10 (KIP-951).
fn hint(
    hints: &mut LeaderHints<'_>,
    version: i16,
    topic_id: Uuid,
    response: &mut ProducePartitionResponse,
) {
    if response.error_code != ErrorCode::NOT_LEADER_OR_FOLLOWER || version < 10 {
        return;
    }
    if let Some((leader_id, leader_epoch)) = hints.leader(topic_id, response.index) {
        response.current_leader = ProduceCurrentLeader { leader_id, leader_epoch };
    }
}

#[cold]
fn add_endpoints(response: &mut ProduceResponse, hints: LeaderHints<'_>) {
    for AdvertisedEndpoint { node_id, host, port, rack } in hints.endpoints() {
        if response.node_endpoints.iter().all(|named| named.node_id != node_id) {
            response.node_endpoints.push(ProduceNodeEndpoint { node_id, host, port, rack });
        }
    }
}

/// Rejects a producer's first batch in a partition if there is no memory for its state.
#[cold]
fn admit_producer(
    context: &RequestContext,
    partition: &Partition,
    batch: &Batch<'_>,
) -> Result<(), AppendFault> {
    partition.admit_producers(&Origin::of(context), &[batch.producer_id()]).map_err(|refusal| {
        let message = Some(refusal.to_string());
        AppendFault { message, ..AppendFault::from(NO_PRODUCER_MEMORY) }.of_one_producer()
    })
}

const NO_TRANSACTION: &str = "the transaction coordinator rejected the batch";
const FOLLOWS_REJECTED: &str = "the previous batch was rejected: send both again";

#[cold]
fn failed(
    index: PartitionIndex,
    error_code: ErrorCode,
    message: Option<String>,
) -> ProducePartitionResponse {
    ProducePartitionResponse {
        index,
        error_code,
        base_offset: Offset::NONE,
        log_append_time_ms: Timestamp::NONE,
        log_start_offset: Offset::NONE,
        error_message: message.map(Into::into),
        ..Default::default()
    }
}
