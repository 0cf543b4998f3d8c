//! DescribeTransactions and ListTransactions (KIP-664, KIP-994, KIP-1152).

use std::collections::BTreeSet;

use milena_protocol::api::describe_transactions::{
    DescribeTransactionsTopic, DescribeTransactionsTransaction,
};
use milena_protocol::api::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse, ListTransactionsTransaction,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Timestamp;
use milena_protocol::partition::TopicPartition;

use super::metadata::TransactionMetadata;
use super::request::TransactionResponse;
use super::state::TransactionState;

pub(super) fn describe(
    id: &Text,
    known: Option<(&TransactionMetadata, &BTreeSet<TopicPartition>)>,
) -> TransactionResponse {
    let reject = |error_code| DescribeTransactionsTransaction {
        error_code,
        transactional_id: id.clone(),
        ..Default::default()
    };
    if id.is_empty() {
        return TransactionResponse::Describe(reject(ErrorCode::INVALID_REQUEST));
    }
    let Some((transaction, partitions)) = known else {
        return TransactionResponse::Describe(reject(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND));
    };
    TransactionResponse::Describe(DescribeTransactionsTransaction {
        error_code: ErrorCode::NONE,
        transactional_id: id.clone(),
        transaction_state: Text::from_static(transaction.state.name()),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_start_time_ms: transaction.started_at,
        producer_id: transaction.producer.id,
        producer_epoch: transaction.producer.epoch,
        topics: topics(partitions),
    })
}

fn topics(partitions: &BTreeSet<TopicPartition>) -> Vec<DescribeTransactionsTopic> {
    let mut topics: Vec<DescribeTransactionsTopic> = Vec::new();
    for TopicPartition { topic, partition } in partitions {
        match topics.last_mut() {
            Some(last) if last.topic == *topic => last.partitions.push(*partition),
            _ => topics.push(DescribeTransactionsTopic {
                topic: topic.clone(),
                partitions: vec![*partition],
            }),
        }
    }
    topics
}

/// Returns the response before any coordinator is queried, which lists only the unknown state
/// filters.
pub fn empty_list_response(request: &ListTransactionsRequest) -> ListTransactionsResponse {
    list(request, Timestamp::NONE, std::iter::empty())
}

/// Lists the transactions that match the filters by state and duration. The others are applied by
/// `TransactionIdFilter`.
pub(super) fn list<'a>(
    request: &ListTransactionsRequest,
    now: Timestamp,
    all: impl Iterator<Item = (&'a Text, &'a TransactionMetadata)>,
) -> ListTransactionsResponse {
    let mut wanted = BTreeSet::new();
    let mut unknown = Vec::new();
    for name in &request.state_filters {
        match TransactionState::from_name(name) {
            Ok(state) => wanted.extend(state),
            Err(_) => unknown.push(name.clone()),
        }
    }
    let is_wanted = |transaction: &TransactionMetadata| {
        let open_for = now.0.saturating_sub(transaction.started_at.0);
        (request.state_filters.is_empty() || wanted.contains(&transaction.state))
            && (request.duration_filter < 0 || open_for > request.duration_filter)
    };
    let listed = all.filter(|(_, transaction)| is_wanted(transaction));
    ListTransactionsResponse {
        unknown_state_filters: unknown,
        transaction_states: listed
            .map(|(id, transaction)| ListTransactionsTransaction {
                transactional_id: id.clone(),
                producer_id: transaction.producer.id,
                transaction_state: Text::from_static(transaction.state.name()),
            })
            .collect(),
        ..Default::default()
    }
}
