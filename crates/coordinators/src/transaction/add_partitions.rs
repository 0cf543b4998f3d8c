//! AddPartitionsToTxn and AddOffsetsToTxn, which add partitions to a transaction before records are
//! written to them (KIP-890).
//!
//! Clients with transaction version 2 do not send them: the broker that receives their records
//! does, with version 4 or later of the API. For older clients the broker only verifies that the
//! partitions were added.

use std::collections::BTreeSet;

use milena_cluster::coordinator::ProducerIdentity;
use milena_protocol::api::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use milena_protocol::api::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
    AddPartitionsToTxnTransaction,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;
use milena_protocol::partition::TopicPartition;

use super::decision::{TransactionContext, TransactionDecision, check_holder, for_version};
use super::metadata::TransactionMetadata;
use super::request::TransactionResponse;
use super::state::TransactionState;

const OFFSETS_TOPIC: Text = Text::from_static("__consumer_offsets");
/// The first version that brokers send instead of clients.
const FIRST_OF_BROKERS: i16 = 4;
/// The transaction version at which brokers add the partitions.
const IMPLICIT: i16 = 2;

enum PartitionAddition {
    There,
    Added(TransactionMetadata),
    Wait,
    Refused(ErrorCode),
}

fn add(
    case: &TransactionContext<'_>,
    id: &Text,
    producer: ProducerIdentity,
    partitions: BTreeSet<TopicPartition>,
    client_version: i16,
) -> PartitionAddition {
    let known = match checked(case, id, producer) {
        Ok(known) => known,
        Err(code) => return PartitionAddition::Refused(code),
    };
    if known.state.decision().is_some() {
        return PartitionAddition::Wait;
    }
    if known.state == TransactionState::Ongoing && partitions.is_subset(&known.partitions) {
        return PartitionAddition::There;
    }
    PartitionAddition::Added(known.with_partitions(partitions, client_version, case.now))
}

fn checked<'a>(
    case: &TransactionContext<'a>,
    id: &Text,
    producer: ProducerIdentity,
) -> Result<&'a TransactionMetadata, ErrorCode> {
    if id.is_empty() {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let known = case.known.ok_or(ErrorCode::INVALID_PRODUCER_ID_MAPPING)?;
    check_holder(known, producer)?;
    Ok(known)
}

pub(super) fn decide(
    case: &TransactionContext<'_>,
    request: &AddPartitionsToTxnTransaction,
) -> TransactionDecision {
    let producer = ProducerIdentity { id: request.producer_id, epoch: request.producer_epoch };
    if request.verify_only {
        return verify(case, request, producer);
    }
    let client_version = if case.version >= FIRST_OF_BROKERS { IMPLICIT } else { 0 };
    let partitions = partitions(request).collect();
    let response = |code| result(case.version, request, |_| code);
    match add(case, &request.transactional_id, producer, partitions, client_version) {
        PartitionAddition::There => TransactionDecision::Reply(response(ErrorCode::NONE)),
        PartitionAddition::Added(next) => {
            TransactionDecision::Become(next, response(ErrorCode::NONE))
        }
        PartitionAddition::Wait => TransactionDecision::Wait,
        PartitionAddition::Refused(code) => TransactionDecision::Reply(response(code)),
    }
}

/// Reports which partitions are in the transaction, without changing it. The requesting broker
/// translates the error for its client.
fn verify(
    case: &TransactionContext<'_>,
    request: &AddPartitionsToTxnTransaction,
    producer: ProducerIdentity,
) -> TransactionDecision {
    let known = match checked(case, &request.transactional_id, producer) {
        Ok(known) => known,
        Err(code) => return TransactionDecision::Reply(result(case.version, request, |_| code)),
    };
    if known.state.decision().is_some() {
        return TransactionDecision::Wait;
    }
    TransactionDecision::Reply(result(case.version, request, |partition| {
        match known.partitions.contains(partition) {
            true => ErrorCode::NONE,
            false => ErrorCode::TRANSACTION_ABORTABLE,
        }
    }))
}

fn partitions(
    request: &AddPartitionsToTxnTransaction,
) -> impl Iterator<Item = TopicPartition> + '_ {
    request.topics.iter().flat_map(|topic| {
        let name = topic.name.detach();
        let with = move |partition: &PartitionIndex| TopicPartition {
            topic: name.clone(),
            partition: *partition,
        };
        topic.partitions.iter().map(with)
    })
}

fn result(
    version: i16,
    request: &AddPartitionsToTxnTransaction,
    code: impl Fn(&TopicPartition) -> ErrorCode,
) -> TransactionResponse {
    let topics = request.topics.iter().map(|topic| {
        let results = topic.partitions.iter().map(|partition| {
            let at = TopicPartition { topic: topic.name.clone(), partition: *partition };
            AddPartitionsToTxnPartitionResult {
                partition_index: *partition,
                partition_error_code: for_version(code(&at), version, 2),
            }
        });
        AddPartitionsToTxnTopicResult {
            name: topic.name.clone(),
            results_by_partition: results.collect(),
        }
    });
    TransactionResponse::AddPartitions(AddPartitionsToTxnResult {
        transactional_id: request.transactional_id.clone(),
        topic_results: topics.collect(),
    })
}

pub(super) fn decide_offsets(
    case: &TransactionContext<'_>,
    request: &AddOffsetsToTxnRequest,
    offsets_partition: PartitionIndex,
) -> TransactionDecision {
    let producer = ProducerIdentity { id: request.producer_id, epoch: request.producer_epoch };
    let partition = TopicPartition { topic: OFFSETS_TOPIC, partition: offsets_partition };
    let response = |code| add_offsets_response(case.version, code);
    let partitions = [partition].into_iter().collect();
    match add(case, &request.transactional_id, producer, partitions, 0) {
        PartitionAddition::There => TransactionDecision::Reply(response(ErrorCode::NONE)),
        PartitionAddition::Added(next) => {
            TransactionDecision::Become(next, response(ErrorCode::NONE))
        }
        PartitionAddition::Wait => TransactionDecision::Wait,
        PartitionAddition::Refused(code) => TransactionDecision::Reply(response(code)),
    }
}

pub(super) fn rejected(
    version: i16,
    request: &AddPartitionsToTxnTransaction,
    code: ErrorCode,
) -> TransactionResponse {
    result(version, request, |_| code)
}

pub(super) fn add_offsets_response(version: i16, code: ErrorCode) -> TransactionResponse {
    let error_code = for_version(code, version, 2);
    TransactionResponse::AddOffsets(AddOffsetsToTxnResponse { error_code, ..Default::default() })
}
