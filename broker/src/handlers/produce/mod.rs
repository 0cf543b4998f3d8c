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

pub mod batches;
mod blocked_partitions;
mod client_recovery;
mod schema_checks;
pub mod transaction_verification;

use std::sync::Arc;
use std::time::Duration;

use batches::{
    FIRST_BY_ID, PartitionBatch, PartitionSlot, ProducedBatches, SMALL_BATCH_BYTES, TopicBatches,
};
use client_recovery::{adapt_to_client, is_offset_conflict};
use milena_cluster::replica::rejected_batches::{BatchSequences, NamedPartition};
use milena_protocol::api::produce::{
    ProduceBatchError, ProduceCurrentLeader, ProduceNodeEndpoint, ProducePartitionResponse,
    ProduceRequest, ProduceResponse, ProduceTopicResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::record::expansion::ExpansionBudget;
use milena_protocol::record::{Batch, Compression, SharedBatch};
use milena_replication::replicas::error_codes::{AppendFault, append_fault};
use milena_replication::replicas::partition::{
    AckRequirement, AppendReceipt, NotAcknowledged, Partition, ProduceError,
};
use milena_runtime::request::{ConnectionPeer, RequestContext};
use milena_runtime::security::AclOperation;
use milena_runtime::system::blocking::{run_blocking_in_place, run_in_place_if};
use milena_runtime::system::task_timer;
use milena_runtime::telemetry::stages;
use milena_storage::{AppendError, ContentCheck, StorageError};
use schema_checks::{SchemaChecks, SchemaVerdict};
use tokio::time::Instant;
use transaction_verification::{
    VerificationRequest, VerificationResults, VerificationStatus, producer_in_transaction,
};

use crate::broker::Broker;
use crate::broker::advertised_endpoints::AdvertisedEndpoint;
use crate::request_steps::leader_hint::LeaderHints;
use crate::request_steps::resolve::{self, ResolvedTopic, TopicKey};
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
    Requesting(UnverifiedProduce),
    /// Nothing is appended yet: a disk does not respond.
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
                Self::Waiting(waiting) => return waiting.acknowledged().await,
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

/// A request that waits for a disk.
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
    batch: BatchInRequest,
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
    if blocked_partitions::any(broker, context, &request) {
        let (broker, context) = (broker.clone(), context.clone());
        return ProduceOutcome::Blocked(Box::new(BlockedProduce { broker, context, request }));
    }
    append_if_verified(broker, context, request)
}

impl BlockedProduce {
    async fn wait_and_append(self: Box<Self>) -> ProduceOutcome {
        let Self { broker, context, mut request } = *self;
        blocked_partitions::wait(&broker, &context, &mut request).await;
        append_if_verified(&broker, &context, request)
    }
}

#[inline]
fn append_if_verified(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: ProducedBatches,
) -> ProduceOutcome {
    match transaction_verification::status(broker, context, &request) {
        VerificationStatus::Cleared(verified) => append(broker, context, request, verified, None),
        VerificationStatus::Rejected(code) => {
            append(broker, context, request, VerificationResults::new(), Some(code))
        }
        VerificationStatus::Required(verification) => {
            let (broker, context) = (broker.clone(), context.clone());
            ProduceOutcome::Requesting(UnverifiedProduce { broker, context, verification, request })
        }
    }
}

impl UnverifiedProduce {
    async fn verify_and_append(self) -> ProduceOutcome {
        let Self { broker, context, verification, request } = self;
        let verified = verification.verify(&broker, &context).await;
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
        appends: Vec::new(),
        deferred: Vec::new(),
        delay: Duration::ZERO,
    };
    let mut run = ProduceAppender::new(broker, context, progress, RegistryView::Local);
    let topics = request.topics.into_iter().enumerate();
    let responses = run_in_place_if(is_costly, || {
        topics.map(|(topic_at, topic)| run.topic(topic_at, topic, rejected)).collect()
    });
    run.finish(ProduceResponse { responses, ..Default::default() })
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
    /// Waits for all acknowledgements, up to the request's timeout.
    pub async fn acknowledged(self) -> ProduceResponse {
        let Self { broker, peer, version, mut response, appends, deadline } = self;
        let mut hints = LeaderHints::new(&broker, &peer);
        let _stage = stages::begin("wait for replicas");
        for append in appends {
            // Usually the wait for the first partition has covered the others.
            if append.partition.counts(&append.acknowledgement) {
                continue;
            }
            let acknowledged = append.partition.acknowledged(append.acknowledgement);
            let error_code = match task_timer::timeout_at(deadline, acknowledged).await {
                Some(Ok(())) => continue,
                Some(Err(NotAcknowledged::Storage(error))) => {
                    if !error.is_offline() {
                        error!(partition = %append.partition, %error, "sync failed");
                    }
                    ErrorCode::KAFKA_STORAGE_ERROR
                }
                Some(Err(NotAcknowledged::Rejected(code))) => code,
                // The records may still be replicated and committed.
                None => ErrorCode::REQUEST_TIMED_OUT,
            };
            let BatchInRequest { at, index, sequences, .. } = append.batch;
            let Some(topic) = response.responses.get_mut(at.topic) else { continue };
            if let Some(sequences) = sequences {
                let named = NamedPartition { topic: &topic.name, topic_id: topic.topic_id, index };
                peer.rejected_batches.note(named, sequences, error_code);
            }
            if let Some(reply) = topic.partition_responses.get_mut(at.partition) {
                *reply = failed(index, error_code, None);
                hint(&mut hints, version, append.partition.topic_id(), reply);
            }
        }
        add_endpoints(&mut response, hints.endpoints());
        response
    }
}

struct ProduceAppender<'a> {
    broker: &'a Arc<Broker>,
    context: &'a RequestContext,
    now: Timestamp,
    progress: AppendProgress,
    schemas: SchemaChecks,
    expansion: ExpansionBudget,
    hints: LeaderHints<'a>,
}

impl<'a> ProduceAppender<'a> {
    fn new(
        broker: &'a Arc<Broker>,
        context: &'a RequestContext,
        progress: AppendProgress,
        view: RegistryView,
    ) -> Self {
        Self {
            broker,
            context,
            now: broker.clock.now(),
            progress,
            schemas: SchemaChecks::new(view),
            expansion: ExpansionBudget::default(),
            hints: LeaderHints::new(broker, &context.peer),
        }
    }

    fn finish(self, mut response: ProduceResponse) -> ProduceOutcome {
        let Self { broker, context, progress, hints, .. } = self;
        add_endpoints(&mut response, hints.endpoints());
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
        let rejections = &self.context.peer.rejected_batches;
        let partition_responses = topic
            .partitions
            .into_iter()
            .enumerate()
            .map(|(partition_at, produced)| {
                let index = produced.index;
                let hosted = found
                    .as_ref()
                    .map_err(|code| *code)
                    .and_then(|topic| self.broker.replicas.leading(&topic.id, index));
                let at = PartitionSlot { topic: topic_at, partition: partition_at };
                let named = NamedPartition { topic: &topic.name, topic_id: topic.topic_id, index };
                let sequences = produced.sequences();
                let error_before = sequences.and_then(|it| rejections.take_error_before(named, it));
                let batch = BatchInRequest { at, index, sequences, error_before };
                let response = match hosted {
                    Ok(partition) => self.append(partition, produced, batch),
                    Err(code) => Some(failed(index, code, None)),
                };
                let Some(mut response) = response else { return failed(index, UNDECIDED, None) };
                if let Some(sequences) = sequences.filter(|_| !response.error_code.is_none()) {
                    rejections.note(named, sequences, response.error_code);
                }
                if let Ok(topic) = &found {
                    hint(&mut self.hints, self.context.version, topic.id, &mut response);
                }
                response
            })
            .collect();
        ProduceTopicResponse { name: topic.name, topic_id: topic.topic_id, partition_responses }
    }

    /// The topic, if the client may write to it.
    fn find(&self, key: TopicKey<'_>) -> Result<ResolvedTopic, ErrorCode> {
        let topic = resolve::topic(self.broker, self.context, AclOperation::Write, key)?;
        if !matches!(self.progress.acks, -1..=1) {
            return Err(ErrorCode::INVALID_REQUIRED_ACKS);
        }
        if topic.is_internal && self.context.client_id != ADMIN_CLIENT_ID {
            return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
        }
        Ok(topic)
    }

    /// Appends a batch. Returns `None` if it is deferred.
    fn append(
        &mut self,
        partition: Arc<Partition>,
        produced: PartitionBatch,
        batch: BatchInRequest,
    ) -> Option<ProducePartitionResponse> {
        let records = produced.batch.map_err(|fault| *fault);
        let records = records.and_then(|records| charge_expansion(&mut self.expansion, records));
        let records = match records {
            Ok(records) => records,
            Err(fault) => return Some(self.rejected(&partition, batch.index, fault)),
        };
        // No batch overtakes a deferred one, which may be for the same partition.
        if self.progress.deferred.is_empty() {
            let stored = self.store_in_sequence(&partition, &records, batch);
            let verdict = self.schemas.take_verdict();
            if verdict != Some(SchemaVerdict::Deferred) {
                return Some(self.respond(partition, &records, batch, (stored, verdict)));
            }
        }
        self.progress.deferred.push(DeferredBatch { partition, records, batch });
        None
    }

    /// Appends a deferred batch, and replaces its part of the response.
    fn resume(&mut self, deferred: DeferredBatch, response: &mut ProduceResponse) {
        let DeferredBatch { partition, records, batch } = deferred;
        let (topic_id, BatchInRequest { at, index, sequences, .. }) = (partition.topic_id(), batch);
        let Some(topic) = response.responses.get_mut(at.topic) else { return };
        let Some(reply) = topic.partition_responses.get_mut(at.partition) else { return };
        let stored = self.store_in_sequence(&partition, &records, batch);
        let verdict = self.schemas.take_verdict();
        *reply = self.respond(partition, &records, batch, (stored, verdict));
        if let Some(sequences) = sequences.filter(|_| !reply.error_code.is_none()) {
            let named = NamedPartition { topic: &topic.name, topic_id: topic.topic_id, index };
            self.context.peer.rejected_batches.note(named, sequences, reply.error_code);
        }
        hint(&mut self.hints, self.context.version, topic_id, reply);
    }

    fn respond(
        &mut self,
        partition: Arc<Partition>,
        records: &SharedBatch,
        batch: BatchInRequest,
        (stored, verdict): (Result<AppendReceipt, AppendFault>, Option<SchemaVerdict>),
    ) -> ProducePartitionResponse {
        let records = records.view();
        match stored {
            Ok(receipt) => {
                let now = || Instant::now().into_std();
                let delay = partition.reader().pace(records.total_bytes(), now);
                self.progress.delay = self.progress.delay.max(delay);
                self.appended(partition, &receipt, batch)
            }
            Err(mut fault) => {
                if verdict == Some(SchemaVerdict::Rejected) || is_offset_conflict(&fault) {
                    let client = self.context.peer.software();
                    fault = adapt_to_client(client, &partition, &records, fault);
                }
                self.rejected(&partition, batch.index, fault)
            }
        }
    }

    fn store_in_sequence(
        &mut self,
        partition: &Partition,
        records: &SharedBatch,
        batch: BatchInRequest,
    ) -> Result<AppendReceipt, AppendFault> {
        match batch.error_before {
            Some(code) => self.store_after_rejection(partition, records, batch.at, code),
            None => self.store(partition, records, batch.at),
        }
    }

    /// Stores a batch if its rejected predecessor has since reached the log. Otherwise it gets the
    /// same error.
    fn store_after_rejection(
        &mut self,
        partition: &Partition,
        batch: &SharedBatch,
        at: PartitionSlot,
        error_before: ErrorCode,
    ) -> Result<AppendReceipt, AppendFault> {
        let wait = || AppendFault::explained(error_before, FOLLOWS_REJECTED);
        // The log would accept it as the producer's first batch, and permanently reject its
        // predecessor.
        if !partition.knows_producer(batch.view().producer_id()) {
            return Err(wait());
        }
        self.store(partition, batch, at).map_err(|fault| match fault.code {
            ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER => wait(),
            _ => fault,
        })
    }

    fn store(
        &mut self,
        partition: &Partition,
        batch: &SharedBatch,
        at: PartitionSlot,
    ) -> Result<AppendReceipt, AppendFault> {
        let batch = batch.view();
        let verified = self.progress.verified.get(&at).copied().transpose();
        let guard = verified.map_err(|code| AppendFault::explained(code, NO_TRANSACTION))?;
        let (acks, now, context) = (self.progress.acks, self.now, self.context);
        let append = |check: Option<ContentCheck<'_>>| match producer_in_transaction(&batch) {
            Some(producer) => {
                let begins = (producer, transaction_verification::start_of(context));
                partition.append_in_transaction(batch, acks, now, begins, guard, check)
            }
            None => partition.append_as_leader(batch, acks, now, check),
        };
        let validate_and_append = || match partition.schema_validation() {
            None => append(None),
            Some(rules) => {
                self.schemas.append(self.broker.started_registry(), &rules, &batch, append)
            }
        };
        let appended = run_in_place_if(is_costly(partition, &batch), validate_and_append);
        let receipt = appended.map_err(|error| match error {
            ProduceError::Rejected(ErrorCode::POLICY_VIOLATION) => {
                write_rejection(&self.broker.metadata.image(), partition)
            }
            ProduceError::Rejected(code) => AppendFault::from(code),
            ProduceError::Append(error) => self.log_fault(partition, &error),
        })?;
        let metrics = &self.broker.metrics;
        metrics.produced(partition.counters(metrics), receipt.records, batch.total_bytes());
        Ok(receipt)
    }

    fn log_fault(&self, partition: &Partition, error: &AppendError) -> AppendFault {
        debug!(%partition, %error, client = %self.context.client_id, "produce rejected");
        if let AppendError::Storage(error @ StorageError::Exhausted { .. }) = error {
            self.broker.replicas.note_exhausted(error);
        }
        append_fault(error)
    }

    fn appended(
        &mut self,
        partition: Arc<Partition>,
        receipt: &AppendReceipt,
        batch: BatchInRequest,
    ) -> ProducePartitionResponse {
        let acknowledgement = receipt.acknowledgement;
        let counts = partition.counts(&acknowledgement);
        if !counts && acknowledgement.must_flush {
            // Consumers see the records once they are on stable storage, even if the producer does
            // not wait for that.
            partition.begin_sync(acknowledgement.end);
        }
        if self.progress.acks == -1 && !counts {
            self.progress.appends.push(PendingAppend { partition, acknowledgement, batch });
        }
        ProducePartitionResponse {
            index: batch.index,
            base_offset: receipt.appended.base_offset,
            log_append_time_ms: receipt.appended.log_append_time.unwrap_or(Timestamp::NONE),
            log_start_offset: receipt.appended.log_start_offset,
            ..Default::default()
        }
    }

    /// Counts a rejected batch and builds its response. Unknown topics are not counted, because
    /// clients could fill the metrics with invented names.
    fn rejected(
        &self,
        partition: &Partition,
        index: PartitionIndex,
        fault: AppendFault,
    ) -> ProducePartitionResponse {
        self.broker.metrics.failed_produce(partition.counters(&self.broker.metrics));
        let AppendFault { code, message, records } = fault;
        ProducePartitionResponse {
            record_errors: records
                .into_iter()
                .map(|(batch_index, message)| ProduceBatchError {
                    batch_index,
                    batch_index_error_message: message.map(Into::into),
                })
                .collect(),
            ..failed(index, code, message)
        }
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

fn add_endpoints(
    response: &mut ProduceResponse,
    endpoints: impl Iterator<Item = AdvertisedEndpoint>,
) {
    for AdvertisedEndpoint { node_id, host, port, rack } in endpoints {
        if response.node_endpoints.iter().all(|named| named.node_id != node_id) {
            response.node_endpoints.push(ProduceNodeEndpoint { node_id, host, port, rack });
        }
    }
}

/// Whether a batch may take long for a reason that [`ProducedBatches::is_costly`] does not cover:
/// it expands far, or it is compressed again.
fn is_costly(partition: &Partition, batch: &Batch<'_>) -> bool {
    let codec = batch.attributes().codec().unwrap_or_default();
    codec != Compression::None
        && (ExpansionBudget::must_measure(batch)
            || (batch.total_bytes() >= SMALL_BATCH_BYTES && partition.reader().recompresses(codec)))
}

/// Rejects a batch that decompresses to more than its request has left.
fn charge_expansion(
    budget: &mut ExpansionBudget,
    batch: SharedBatch,
) -> Result<SharedBatch, AppendFault> {
    let view = batch.view();
    if ExpansionBudget::must_measure(&view) && !run_blocking_in_place(|| budget.charge(&view)) {
        return Err(AppendFault::explained(ErrorCode::MESSAGE_TOO_LARGE, EXPANDS_TOO_FAR));
    }
    Ok(batch)
}

const EXPANDS_TOO_FAR: &str = "the batches of a request may decompress to at most 1100 times their \
    size plus 256 MiB: send smaller requests";
const NO_TRANSACTION: &str = "the transaction coordinator rejected the batch";
const FOLLOWS_REJECTED: &str = "the previous batch was rejected: send both again";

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
