//! Verifies that a producer may write in its transaction (KIP-890).
//!
//! If the producer already has an open transaction in the partition, the write proceeds. Otherwise
//! the transaction coordinator is called before anything is appended: from Produce version 12 it
//! adds the partition to the transaction, and for older clients it verifies that they have added
//! it. Its result is valid until the next marker.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use milena_cluster::configs::broker_keys;
use milena_cluster::coordinator::ProducerIdentity;
use milena_coordinators::transaction::verification::{InitialSequence, VerificationGuard};
use milena_protocol::api::add_partitions_to_txn::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;
use milena_protocol::record::Batch;
use milena_replication::replicas::partition::Partition;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};
use milena_runtime::telemetry::otlp::stages;

use super::batches::{FIRST_BY_ID, PartitionBatch, PartitionSlot, ProducedBatches};
use crate::broker::Broker;
use crate::request_steps::resolve::{self, TopicKey};
use crate::request_steps::transactions;

/// The first version of Produce that comes without AddPartitionsToTxn.
const FIRST_IMPLICIT: i16 = 12;
/// The first version of Produce that knows TRANSACTION_ABORTABLE.
const FIRST_ABORTABLE: i16 = 11;

/// The coordinator's result for each partition; partitions whose transaction is already open are
/// omitted.
pub type VerificationResults = BTreeMap<PartitionSlot, Result<VerificationGuard, ErrorCode>>;

/// Whether a request needs verification before it is appended.
pub enum VerificationStatus {
    /// No further verification is needed.
    Cleared(VerificationResults),
    /// The coordinator must be called.
    Required(VerificationRequest),
    /// The whole request is rejected.
    Rejected(ErrorCode),
}

/// The maximum number of coordinator calls if a marker overtakes every response.
const MAX_VERIFY_ATTEMPTS: usize = 3;

pub struct VerificationRequest {
    transaction: AddPartitionsToTxnTransaction,
    producer: ProducerIdentity,
    places: Vec<UnverifiedPartition>,
}

/// A partition in which a producer has no transaction open.
struct UnverifiedPartition {
    at: PartitionSlot,
    topic: Text,
    partition: Arc<Partition>,
    guard: VerificationGuard,
}

pub fn producer_in_transaction(batch: &Batch<'_>) -> Option<ProducerIdentity> {
    let producer = ProducerIdentity { id: batch.producer_id(), epoch: batch.producer_epoch() };
    batch.attributes().is_transactional().then_some(producer)
}

fn transactional_producer(partition: &PartitionBatch) -> Option<ProducerIdentity> {
    producer_in_transaction(&partition.batch.as_ref().ok()?.view())
}

/// Whether older clients' transactions are verified: `transaction.partition.verification.enable`.
fn is_verification_enabled(broker: &Broker) -> bool {
    let image = broker.metadata.image_owned();
    broker.resolver(&image).broker(broker_keys::TRANSACTION_PARTITION_VERIFICATION_ENABLE)
}

/// Determines whether the coordinator must be called.
///
/// Whether a request is part of a transaction follows from its batches, not from its transactional
/// id, which a client could leave out.
#[inline]
pub fn status(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: &ProducedBatches,
) -> VerificationStatus {
    match request.partitions().find_map(transactional_producer) {
        None => VerificationStatus::Cleared(VerificationResults::new()),
        Some(producer) => status_in_transaction(broker, context, request, producer),
    }
}

#[inline(never)]
fn status_in_transaction(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: &ProducedBatches,
    producer: ProducerIdentity,
) -> VerificationStatus {
    let may_write = |id: &&Text| {
        let resource = AclResource::TransactionalId(id);
        broker.allows(context, AclOperation::Write, resource)
    };
    let Some(id) = request.transactional_id.as_ref().filter(may_write) else {
        return VerificationStatus::Rejected(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    };
    if request.partitions().filter_map(transactional_producer).any(|other| other != producer) {
        return VerificationStatus::Rejected(ErrorCode::INVALID_PRODUCER_ID_MAPPING);
    }
    let places = unopened(broker, context, request, producer);
    let is_implicit = context.version >= FIRST_IMPLICIT;
    if places.is_empty() {
        return VerificationStatus::Cleared(VerificationResults::new());
    }
    if !is_implicit && !is_verification_enabled(broker) {
        return VerificationStatus::Cleared(
            places.into_iter().map(|one| (one.at, Ok(one.guard))).collect(),
        );
    }
    let mut by_topic: BTreeMap<Text, Vec<PartitionIndex>> = BTreeMap::new();
    for UnverifiedPartition { topic, partition, .. } in &places {
        by_topic.entry(topic.clone()).or_default().push(partition.index());
    }
    let topic = |(name, partitions)| AddPartitionsToTxnTopic { name, partitions };
    let topics = by_topic.into_iter().map(topic).collect();
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: id.clone(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        verify_only: !is_implicit,
        topics,
    };
    VerificationStatus::Required(VerificationRequest { transaction, producer, places })
}

/// Returns the partitions in which the producer has no open transaction. Unwritable ones are
/// omitted: the append reports their error.
fn unopened(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: &ProducedBatches,
    producer: ProducerIdentity,
) -> Vec<UnverifiedPartition> {
    let mut unopened = Vec::new();
    for (topic_at, topic) in request.topics.iter().enumerate() {
        let key = TopicKey::new(context.version >= FIRST_BY_ID, &topic.name, topic.topic_id);
        let found = resolve::existing_topic(broker, key).ok().filter(|found| !found.is_internal);
        let Some(found) = found else { continue };
        let may_write = LazyCell::new(|| {
            resolve::check(broker, context, AclOperation::Write, &found.name).is_ok()
        });
        for (partition_at, produced) in topic.partitions.iter().enumerate() {
            if transactional_producer(produced).is_none() {
                continue;
            }
            let Ok(partition) = broker.replicas.leading(&found.id, produced.index) else {
                continue;
            };
            if partition.producer_states().has_open_transaction(producer) || !*may_write {
                continue;
            }
            let Some(guard) = partition.producer_states().begin_verification(producer) else {
                continue;
            };
            let at = PartitionSlot { topic: topic_at, partition: partition_at };
            unopened.push(UnverifiedPartition { at, topic: found.name.clone(), partition, guard });
        }
    }
    unopened
}

/// Returns the sequence with which a producer may start in a partition that does not know it.
pub fn start_of(context: &RequestContext) -> InitialSequence {
    if context.version >= FIRST_IMPLICIT { InitialSequence::Zero } else { InitialSequence::Any }
}

impl VerificationRequest {
    /// Calls the coordinator, and repeats the call for partitions where a marker overtook the
    /// response: the response may have waited for that marker and still be correct.
    pub async fn verify(self, broker: &Broker, context: &RequestContext) -> VerificationResults {
        let Self { transaction, producer, mut places } = self;
        let _stage = stages::begin("verify the transaction");
        for _ in 1..MAX_VERIFY_ATTEMPTS {
            let verified = verify_once(broker, context, &transaction, &places).await;
            let is_overtaken = |place: &UnverifiedPartition| {
                let is_confirmed = verified.get(&place.at).is_some_and(Result::is_ok);
                is_confirmed
                    && !place.partition.producer_states().is_verified(producer, place.guard)
            };
            if !places.iter().any(is_overtaken) {
                return verified;
            }
            for place in &mut places {
                place.guard = place
                    .partition
                    .producer_states()
                    .begin_verification(producer)
                    .unwrap_or(place.guard);
            }
        }
        verify_once(broker, context, &transaction, &places).await
    }
}

async fn verify_once(
    broker: &Broker,
    context: &RequestContext,
    transaction: &AddPartitionsToTxnTransaction,
    places: &[UnverifiedPartition],
) -> VerificationResults {
    let result = transactions::verify_partitions(broker, transaction.clone()).await;
    let codes = result.topic_results.iter().flat_map(|topic| {
        let results = topic.results_by_partition.iter();
        results.map(|it| ((&topic.name, it.partition_index), it.partition_error_code))
    });
    let codes: BTreeMap<(&Text, PartitionIndex), ErrorCode> = codes.collect();
    let producer =
        ProducerIdentity { id: transaction.producer_id, epoch: transaction.producer_epoch };
    let verify = |place: &UnverifiedPartition| {
        let code = codes.get(&(&place.topic, place.partition.index())).copied();
        let code = code.unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR);
        let verified =
            if code.is_none() { Ok(place.guard) } else { Err(producer_error_code(code, context)) };
        // After a retriable error, another request may still rely on the guard.
        if verified.is_err_and(|code| !code.is_retriable()) {
            place.partition.producer_states().deny_verification(producer, place.guard);
        }
        (place.at, verified)
    };
    places.iter().map(verify).collect()
}

/// Maps the coordinator's error code to the producer's. If the coordinator is unavailable, the
/// producer must retry.
fn producer_error_code(code: ErrorCode, context: &RequestContext) -> ErrorCode {
    match code {
        ErrorCode::PRODUCER_FENCED => ErrorCode::INVALID_PRODUCER_EPOCH,
        ErrorCode::TRANSACTION_ABORTABLE if context.version < FIRST_ABORTABLE => {
            ErrorCode::INVALID_TXN_STATE
        }
        ErrorCode::CONCURRENT_TRANSACTIONS if context.version >= FIRST_IMPLICIT => code,
        ErrorCode::CONCURRENT_TRANSACTIONS
        | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::NETWORK_EXCEPTION
        | ErrorCode::NOT_COORDINATOR => ErrorCode::NOT_ENOUGH_REPLICAS,
        code => code,
    }
}
