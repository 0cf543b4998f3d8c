//! DescribeTransactions and ListTransactions (KIP-664).

use milena_coordinators::transaction::{
    TransactionIdFilter, TransactionRequest, TransactionResponse,
};
use milena_protocol::api::describe_transactions::DescribeTransactionsTransaction;
use milena_protocol::api::list_transactions::{ListTransactionsRequest, ListTransactionsResponse};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::ProducerId;

use crate::transaction::node::{BEGIN, FIRST, ID, TIMEOUT_MS, TransactionFixture, add, end};

fn describe(node: &mut TransactionFixture, id: &str) -> DescribeTransactionsTransaction {
    let ticket = node.request(TransactionRequest::Describe(id.into()));
    match node.responses.remove(&ticket) {
        Some(TransactionResponse::Describe(response)) => response,
        other => panic!("{other:?}"),
    }
}

fn list(
    node: &mut TransactionFixture,
    mut request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let filter = TransactionIdFilter::take_from(&mut request);
    let ticket = node.request(TransactionRequest::List(request));
    match node.responses.remove(&ticket) {
        Some(TransactionResponse::List(response)) => {
            match filter.apply(response.transaction_states) {
                Ok(transaction_states) => {
                    ListTransactionsResponse { transaction_states, ..response }
                }
                Err(error_code) => ListTransactionsResponse { error_code, ..Default::default() },
            }
        }
        other => panic!("{other:?}"),
    }
}

/// Operators need this to see why a transaction hangs.
#[test]
fn a_transaction_shows_its_state_and_its_partitions() {
    let mut node = TransactionFixture::new();
    assert_eq!(describe(&mut node, ID).error_code, ErrorCode::TRANSACTIONAL_ID_NOT_FOUND);
    assert_eq!(describe(&mut node, "").error_code, ErrorCode::INVALID_REQUEST);
    let holder = node.begin();
    let displayed = describe(&mut node, ID);
    assert_eq!(
        (&*displayed.transaction_state, displayed.transaction_start_time_ms.0),
        ("Empty", -1)
    );
    node.now += 5;
    node.immediate_response(5, add(holder, &[0, 2])).unwrap_err();
    let displayed = describe(&mut node, ID);
    assert_eq!(&*displayed.transaction_state, "Ongoing");
    assert_eq!(displayed.transaction_start_time_ms.0, (BEGIN + 5) as i64);
    assert_eq!(displayed.transaction_timeout_ms, TIMEOUT_MS);
    assert_eq!((displayed.producer_id, displayed.producer_epoch), (holder.id, holder.epoch));
    assert_eq!(displayed.topics.len(), 1);
    assert_eq!(displayed.topics[0].partitions.len(), 2);
    node.immediate_response(5, end(holder, false)).unwrap();
    let mut one = node.markers[0].clone();
    one.partitions.pop_first();
    node.report(&one, milena_coordinators::transaction::MarkerOutcome::Written);
    let displayed = describe(&mut node, ID);
    assert_eq!(&*displayed.transaction_state, "PrepareAbort");
    assert_eq!(displayed.topics[0].partitions.len(), 1);
}

/// Also checks that unknown filters are reported.
#[test]
fn a_list_is_filtered() {
    let (mut node, _) = TransactionFixture::opened();
    node.now += 1000;
    let filters = |states: &[&str], producers: &[i64], duration_filter| ListTransactionsRequest {
        state_filters: states.iter().map(|state| (*state).into()).collect(),
        producer_id_filters: producers.iter().map(|id| ProducerId(*id)).collect(),
        duration_filter,
        ..Default::default()
    };
    let mut count = |request| list(&mut node, request).transaction_states.len();
    assert_eq!(count(filters(&[], &[], -1)), 1);
    assert_eq!(count(filters(&["Ongoing", "Empty"], &[FIRST], 999)), 1);
    assert_eq!(count(filters(&["Empty"], &[], -1)), 0);
    assert_eq!(count(filters(&["Dead"], &[], -1)), 0);
    assert_eq!(count(filters(&[], &[FIRST + 1], -1)), 0);
    assert_eq!(count(filters(&[], &[], 1000)), 0);
    let mut matching = |pattern: &str| {
        let transactional_id_pattern = Some(pattern.into());
        list(
            &mut node,
            ListTransactionsRequest { transactional_id_pattern, ..filters(&[], &[], -1) },
        )
    };
    assert_eq!(matching("txn-[0-9]").transaction_states.len(), 1);
    assert_eq!(matching("").transaction_states.len(), 1);
    assert_eq!(matching("txn").transaction_states.len(), 0);
    assert_eq!(matching("a|txn-1").transaction_states.len(), 1);
    assert_eq!(matching("(").error_code, ErrorCode::INVALID_REGULAR_EXPRESSION);
    assert_eq!(matching("txn-1)|(.*").error_code, ErrorCode::INVALID_REGULAR_EXPRESSION);
    let response = list(&mut node, filters(&["Open", "Ongoing"], &[], -1));
    assert_eq!(response.unknown_state_filters, ["Open"]);
    assert_eq!(response.transaction_states[0].transaction_state, "Ongoing");
    assert_eq!(response.transaction_states[0].transactional_id, *ID);
}
