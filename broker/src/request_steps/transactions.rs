//! Shared by the transaction handlers: sends requests to the coordinator of a transactional id.
//!
//! Clients send their requests to the coordinator's broker, so a local coordinator handles them.
//! Only requests about a transaction's partitions also go to other brokers: a partition leader
//! sends them before it appends (KIP-890).

use std::time::Duration;

use milena_coordinators::transaction::{
    DeferrableRequest, ProducerRequest, TransactionRequest, TransactionResponse,
};
use milena_protocol::api::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopic,
    AddPartitionsToTxnTopicResult, AddPartitionsToTxnTransaction,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_replication::peers::MissingResponse;
use milena_runtime::limits::state_budget::Origin;
use milena_runtime::request::RequestContext;
use tokio::time::Instant;

use crate::broker::Broker;

/// How long a request waits for the previous transaction's markers before it gets a retriable
/// error. Clients' default request timeout is 30 seconds.
const MARKERS_TIMEOUT: Duration = Duration::from_secs(10);

/// The same for a request of another broker. It may be about several transactions, none of which
/// should wait for the markers of the others.
const MARKERS_TIMEOUT_FOR_BROKERS: Duration = Duration::from_millis(50);
/// The retry interval while a transaction's markers are being written.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);
/// The version of AddPartitionsToTxn that brokers send.
const BROKERS_VERSION: i16 = 5;

/// Sends a request to the coordinator of a transactional id, and repeats it with a producer id if
/// one is needed.
///
/// # Errors
/// Why the coordinator is unavailable or no producer id could be allocated.
pub async fn call_coordinator(
    broker: &Broker,
    id: &str,
    context: &RequestContext,
    ask: ProducerRequest,
) -> Result<TransactionResponse, ErrorCode> {
    let origin = Some(Origin::of(context));
    call_coordinator_within(broker, origin, id, context.version, ask, MARKERS_TIMEOUT).await
}

async fn call_coordinator_within(
    broker: &Broker,
    origin: Option<Origin<'_>>,
    id: &str,
    version: i16,
    ask: ProducerRequest,
    timeout: Duration,
) -> Result<TransactionResponse, ErrorCode> {
    let coordinator = broker.coordinators.transactions.of_key(id).await?;
    let mut requested =
        DeferrableRequest { version, max_wait: timeout, fresh_producer_id: None, ask };
    let response = coordinator.call(TransactionRequest::Producer(requested.clone())).await?;
    if response != TransactionResponse::NeedsProducerId {
        return Ok(response);
    }
    requested.fresh_producer_id = Some(
        broker.coordinators.producer_ids.next(&broker.metadata, &broker.controllers.active).await?,
    );
    coordinator.call_from(origin, TransactionRequest::Producer(requested)).await
}

/// Sends a client's request about one transaction's partitions to the local coordinator.
pub async fn request_txn_partitions(
    broker: &Broker,
    version: i16,
    transaction: AddPartitionsToTxnTransaction,
) -> AddPartitionsToTxnResult {
    request_txn_partitions_within(broker, version, transaction, MARKERS_TIMEOUT).await
}

/// Sends another broker's request about one transaction's partitions to the local coordinator.
pub async fn request_txn_partitions_for_broker(
    broker: &Broker,
    version: i16,
    transaction: AddPartitionsToTxnTransaction,
) -> AddPartitionsToTxnResult {
    request_txn_partitions_within(broker, version, transaction, MARKERS_TIMEOUT_FOR_BROKERS).await
}

/// Calls the local coordinator. If it is unavailable, every partition gets its error.
async fn request_txn_partitions_within(
    broker: &Broker,
    version: i16,
    transaction: AddPartitionsToTxnTransaction,
    timeout: Duration,
) -> AddPartitionsToTxnResult {
    let id = transaction.transactional_id.clone();
    let topics = transaction.topics.clone();
    let operation = ProducerRequest::AddPartitions(transaction);
    match call_coordinator_within(broker, None, &id, version, operation, timeout).await {
        Ok(TransactionResponse::AddPartitions(result)) => result,
        Ok(other) => unreachable!("unexpected coordinator response: {other:?}"),
        Err(code) => AddPartitionsToTxnResult {
            transactional_id: id,
            topic_results: results(&topics, |_, _| code),
        },
    }
}

/// Adds partitions to a transaction, or verifies that they are in it, before records are appended.
/// The coordinator may be on another broker.
pub async fn verify_partitions(
    broker: &Broker,
    transaction: AddPartitionsToTxnTransaction,
) -> AddPartitionsToTxnResult {
    let deadline = Instant::now() + MARKERS_TIMEOUT;
    loop {
        let id = &transaction.transactional_id;
        let Some(leader) =
            broker.coordinators.transactions.leader_of(id).filter(|it| *it != broker.node_id)
        else {
            return request_txn_partitions(broker, BROKERS_VERSION, transaction).await;
        };
        let result = match call_remote_coordinator(broker, leader, &transaction).await {
            Ok(result) => result,
            Err(code) => AddPartitionsToTxnResult {
                transactional_id: id.clone(),
                topic_results: results(&transaction.topics, |_, _| code),
            },
        };
        if !is_being_ended(&result) || Instant::now() >= deadline {
            return result;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Calls the coordinator on another broker, for as long as that broker remains the coordinator.
async fn call_remote_coordinator(
    broker: &Broker,
    leader: NodeId,
    transaction: &AddPartitionsToTxnTransaction,
) -> Result<AddPartitionsToTxnResult, ErrorCode> {
    if leader == NodeId::NONE {
        return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
    }
    let id = &transaction.transactional_id;
    let moved = broker
        .metadata
        .until(|image| broker.coordinators.transactions.leader_in(image, id) != Some(leader));
    tokio::select! {
        response = broker.coordinators.txn_partitions.send(leader, transaction.clone()) => {
            response.map_err(|silence| match silence {
                MissingResponse::NotSent => ErrorCode::COORDINATOR_NOT_AVAILABLE,
                MissingResponse::NoResponse => ErrorCode::NETWORK_EXCEPTION,
            })
        }
        () = moved => Err(ErrorCode::NOT_COORDINATOR),
    }
}

/// Whether markers of the previous transaction are still being written.
fn is_being_ended(result: &AddPartitionsToTxnResult) -> bool {
    let mut results = result.topic_results.iter().flat_map(|topic| &topic.results_by_partition);
    results.any(|result| result.partition_error_code == ErrorCode::CONCURRENT_TRANSACTIONS)
}

pub fn results(
    topics: &[AddPartitionsToTxnTopic],
    code: impl Fn(&str, PartitionIndex) -> ErrorCode,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let of_topic = |topic: &AddPartitionsToTxnTopic| {
        let results = topic.partitions.iter().map(|partition| AddPartitionsToTxnPartitionResult {
            partition_index: *partition,
            partition_error_code: code(&topic.name, *partition),
        });
        AddPartitionsToTxnTopicResult {
            name: topic.name.clone(),
            results_by_partition: results.collect(),
        }
    };
    topics.iter().map(of_topic).collect()
}
