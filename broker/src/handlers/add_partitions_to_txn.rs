//! AddPartitionsToTxn (24), versions 0–5: adds partitions to a transaction.
//!
//! Clients send versions 0–3, for one transaction. Brokers send versions 4–5, which add or verify
//! the partitions of several transactions. If one partition is rejected, none of that transaction's
//! partitions is added: the others get OPERATION_NOT_ATTEMPTED.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use milena_cluster::metadata::image::INTERNAL_TOPICS;
use milena_protocol::api::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnResult,
    AddPartitionsToTxnTransaction,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;
use crate::request_steps::{resolve, transactions};

/// The first version that brokers send instead of clients.
const FIRST_OF_BROKERS: i16 = 4;

pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    if context.version < FIRST_OF_BROKERS {
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            verify_only: false,
            topics: request.v3_and_below_topics,
        };
        let result = add(&broker, &context, transaction).await;
        return AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: result.topic_results,
            ..Default::default()
        };
    }
    if !broker.allows(&context, AclOperation::ClusterAction, AclResource::Cluster) {
        let error_code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
        return AddPartitionsToTxnResponse { error_code, ..Default::default() };
    }
    // Run them concurrently, so that the response takes only as long as the slowest transaction.
    let add_partitions = |transaction| {
        transactions::request_txn_partitions_for_broker(&broker, context.version, transaction)
    };
    let results = join_all(request.transactions.into_iter().map(add_partitions)).await;
    AddPartitionsToTxnResponse { results_by_transaction: results, ..Default::default() }
}

async fn add(
    broker: &Broker,
    context: &RequestContext,
    transaction: AddPartitionsToTxnTransaction,
) -> AddPartitionsToTxnResult {
    let all = |code| AddPartitionsToTxnResult {
        transactional_id: transaction.transactional_id.clone(),
        topic_results: transactions::results(&transaction.topics, |_, _| code),
    };
    let resource = AclResource::TransactionalId(&transaction.transactional_id);
    if !broker.allows(context, AclOperation::Write, resource) {
        return all(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    }
    let is_denied = |topic: &&str| {
        // Clients may not write to internal topics.
        INTERNAL_TOPICS.contains(topic)
            || resolve::check(broker, context, AclOperation::Write, topic).is_err()
    };
    let denied: BTreeSet<&str> =
        transaction.topics.iter().map(|topic| &*topic.name).filter(is_denied).collect();
    let image = broker.metadata.image_owned();
    let check = |topic: &str, partition: PartitionIndex| {
        if denied.contains(topic) {
            return ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        }
        match image.topic(topic).and_then(|topic| topic.partition(partition)) {
            Some(_) => ErrorCode::NONE,
            None => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        }
    };
    let is_bad = transaction.topics.iter().any(|topic| {
        topic.partitions.iter().any(|partition| !check(&topic.name, *partition).is_none())
    });
    if !is_bad {
        return transactions::request_txn_partitions(broker, context.version, transaction).await;
    }
    let code = |topic: &str, partition| match check(topic, partition) {
        ErrorCode::NONE => ErrorCode::OPERATION_NOT_ATTEMPTED,
        code => code,
    };
    let topic_results = transactions::results(&transaction.topics, code);
    AddPartitionsToTxnResult { transactional_id: transaction.transactional_id, topic_results }
}
