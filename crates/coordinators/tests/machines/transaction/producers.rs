//! InitProducerId with a transactional id.

use milena_coordinators::transaction::{
    DeferrableRequest, TransactionRequest, TransactionResponse, TransactionState,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::ProducerId;

use crate::transaction::node::{
    FIRST, ID, TIMEOUT, TransactionFixture, add, end, init, init_with, producer,
};

#[test]
fn every_producer_has_an_epoch_of_its_own() {
    let mut node = TransactionFixture::new();
    assert_eq!(node.immediate_response(5, init(None)), Ok(producer(FIRST, 0)));
    assert_eq!(node.immediate_response(5, init(None)), Ok(producer(FIRST, 1)));
    assert_eq!(node.immediate_response(0, init(None)), Ok(producer(FIRST, 2)));
    assert_eq!(node.state(), TransactionState::Empty);
    node.restart();
    assert_eq!(node.immediate_response(5, init(None)), Ok(producer(FIRST, 3)));
    let fenced = node.immediate_response(5, add(producer(FIRST, 2), &[0]));
    assert_eq!(fenced, Err(ErrorCode::PRODUCER_FENCED));
}

#[test]
fn a_producer_id_is_requested_only_if_needed() {
    let mut node = TransactionFixture::new();
    let requested = |fresh: Option<i64>| DeferrableRequest {
        version: 5,
        max_wait: TIMEOUT,
        fresh_producer_id: fresh.map(ProducerId),
        ask: init(None),
    };
    let ticket = node.request(TransactionRequest::Producer(requested(None)));
    assert_eq!(node.responses[&ticket], TransactionResponse::NeedsProducerId);
    assert!(node.machine.transaction(ID).is_none() && node.log.is_empty());
    let ticket = node.request(TransactionRequest::Producer(requested(Some(77))));
    assert_eq!(node.on_response(ticket), Some(Ok(producer(77, 0))));
    let ticket = node.request(TransactionRequest::Producer(requested(Some(78))));
    assert_eq!(node.on_response(ticket), Some(Ok(producer(77, 1))));
}

/// Includes timeouts that would let a transaction stay open for ever.
#[test]
fn invalid_requests_are_rejected() {
    let mut node = TransactionFixture::new();
    let timeout = Err(ErrorCode::INVALID_TRANSACTION_TIMEOUT);
    assert_eq!(node.immediate_response(5, init_with(None, 0)), timeout);
    assert_eq!(node.immediate_response(5, init_with(None, -1)), timeout);
    assert_eq!(node.immediate_response(5, init_with(None, 900_001)), timeout);
    assert!(node.immediate_response(5, init_with(None, 900_000)).is_ok());
    let invalid = Err(ErrorCode::INVALID_REQUEST);
    assert_eq!(node.immediate_response(5, init(Some(producer(FIRST, -1)))), invalid);
    assert_eq!(node.immediate_response(5, init(Some(producer(-1, 0)))), invalid);
}

/// A producer can continue after an error, but a fenced one cannot.
#[test]
fn a_producer_continues_only_with_its_own_epoch() {
    let (mut node, first) = TransactionFixture::initialized();
    let other_id = init(Some(producer(9, 0)));
    assert_eq!(node.immediate_response(5, other_id.clone()), Err(ErrorCode::PRODUCER_FENCED));
    assert_eq!(node.immediate_response(3, other_id), Err(ErrorCode::INVALID_PRODUCER_EPOCH));
    assert_eq!(node.immediate_response(5, init(Some(first))), Ok(producer(FIRST, 1)));
    // The response was lost: the same request gets the same response.
    assert_eq!(node.immediate_response(5, init(Some(first))), Ok(producer(FIRST, 1)));
    assert_eq!(node.immediate_response(5, init(Some(producer(FIRST, 1)))), Ok(producer(FIRST, 2)));
    assert_eq!(node.immediate_response(5, init(Some(first))), Err(ErrorCode::PRODUCER_FENCED));
}

/// A producer and its successor must not write with the same epoch.
#[test]
fn an_epoch_of_another_producer_is_not_repeated() {
    let (mut node, first) = TransactionFixture::initialized();
    assert_eq!(node.immediate_response(5, init(None)), Ok(producer(FIRST, 1)));
    assert_eq!(node.immediate_response(5, init(Some(first))), Err(ErrorCode::PRODUCER_FENCED));
}

/// A transactional id whose epochs are exhausted must neither reuse them nor get stuck.
#[test]
fn an_id_without_epochs_left_is_replaced() {
    let mut node = TransactionFixture::new();
    let mut last = node.begin();
    while last.epoch.0 < i16::MAX - 1 {
        last = node.begin();
    }
    assert_eq!(last, producer(FIRST, 32766));
    assert_eq!(node.immediate_response(5, init(Some(last))), Ok(producer(FIRST + 1, 0)));
    // The response was lost.
    assert_eq!(node.immediate_response(5, init(Some(last))), Ok(producer(FIRST + 1, 0)));
    assert_eq!(node.immediate_response(5, init(None)), Ok(producer(FIRST + 1, 1)));
    assert_eq!(node.immediate_response(5, init(Some(last))), Err(ErrorCode::PRODUCER_FENCED));
}

#[test]
fn an_open_transaction_is_aborted_before_the_next_producer_starts() {
    let (mut node, first) = TransactionFixture::opened();
    let second = node.ask(5, init(None));
    assert_eq!(node.on_response(second), None);
    assert_eq!(node.state(), TransactionState::PrepareAbort);
    assert_eq!(node.markers.len(), 1);
    let markers = node.markers[0].clone();
    assert!(!markers.is_commit);
    assert_eq!(markers.producer, producer(FIRST, 1));
    let late = node.immediate_response(5, add(first, &[1]));
    assert_eq!(late, Err(ErrorCode::PRODUCER_FENCED));
    node.write_markers();
    assert_eq!(node.on_response(second), Some(Ok(producer(FIRST, 2))));
    assert_eq!(node.state(), TransactionState::Empty);
    assert_eq!(node.immediate_response(5, end(first, true)), Err(ErrorCode::PRODUCER_FENCED));
}

/// The producer must not be fenced by its own request.
#[test]
fn a_producer_may_abort_its_transaction_by_initializing_again() {
    let (mut node, first) = TransactionFixture::opened();
    let again = node.ask(5, init(Some(first)));
    assert_eq!(node.on_response(again), None);
    node.write_markers();
    let next = node.on_response(again).unwrap().unwrap();
    assert_eq!(next, producer(FIRST, 1));
    node.open(next, 0);
}

/// A delayed request from before the transaction must not abort it.
#[test]
fn a_late_request_aborts_nothing() {
    let (mut node, first) = TransactionFixture::initialized();
    let second = node.immediate_response(5, init(Some(first))).unwrap();
    node.open(second, 0);
    assert_eq!(node.immediate_response(5, init(Some(first))), Ok(second));
    assert_eq!(node.state(), TransactionState::Ongoing);
    let older = init(Some(producer(FIRST, -7)));
    assert_eq!(node.immediate_response(5, older), Err(ErrorCode::PRODUCER_FENCED));
    assert_eq!(node.state(), TransactionState::Ongoing);
}
