//! EndTxn: how a producer ends a transaction.

use milena_cluster::coordinator::ProducerIdentity;
use milena_coordinators::transaction::TransactionState;
use milena_protocol::error_code::ErrorCode;

use crate::transaction::node::{
    FIRST, ProducerResult, TransactionFixture, add, end, init, producer,
};

const DONE_V1: ProducerResult = Ok(ProducerIdentity {
    id: milena_protocol::ids::ProducerId(FIRST),
    epoch: milena_protocol::ids::ProducerEpoch(0),
});
const WRONG_STATE: ProducerResult = Err(ErrorCode::INVALID_TXN_STATE);
const FENCED: ProducerResult = Err(ErrorCode::PRODUCER_FENCED);

/// A producer gets its response once the decision is in the log, without waiting for the markers.
#[test]
fn the_response_follows_the_decision_and_precedes_the_markers() {
    let (mut node, holder) = TransactionFixture::opened();
    assert_eq!(node.immediate_response(5, end(holder, true)), Ok(producer(FIRST, 1)));
    assert_eq!(node.state(), TransactionState::PrepareCommit);
    assert_eq!(node.markers.len(), 1);
    let markers = &node.markers[0];
    assert!(markers.is_commit);
    assert_eq!(markers.producer, producer(FIRST, 1));
    assert_eq!((markers.transaction_version, markers.attempt.coordinator_epoch.0), (2, node.epoch));
    node.write_markers();
    assert_eq!(node.state(), TransactionState::CompleteCommit);
    assert!(node.known().partitions.is_empty());
}

/// An older client cannot learn of an epoch change, and its retry must succeed.
#[test]
fn version_1_keeps_the_epoch_and_repeats_the_response() {
    let (mut node, holder) = TransactionFixture::initialized();
    assert_eq!(node.immediate_response(4, end(holder, true)), WRONG_STATE);
    assert_eq!(node.immediate_response(4, end(holder, false)), WRONG_STATE);
    assert_eq!(node.immediate_response(3, add(holder, &[0])), Err(ErrorCode::NONE));
    assert_eq!(node.immediate_response(4, end(holder, true)), DONE_V1);
    assert_eq!(node.markers[0].producer, holder);
    assert_eq!(node.markers[0].transaction_version, 0);
    // While the markers are written, and afterwards.
    for _ in 0..2 {
        assert_eq!(node.immediate_response(4, end(holder, true)), DONE_V1);
        assert_eq!(node.immediate_response(4, end(holder, false)), WRONG_STATE);
        node.write_markers();
    }
    assert_eq!(node.state(), TransactionState::CompleteCommit);
    assert_eq!(node.immediate_response(3, add(holder, &[0])), Err(ErrorCode::NONE));
    assert_eq!(node.immediate_response(4, end(holder, false)), DONE_V1);
    node.write_markers();
    assert_eq!(node.immediate_response(4, end(holder, false)), DONE_V1);
    assert_eq!(node.immediate_response(4, end(holder, true)), WRONG_STATE);
    let other = end(producer(FIRST, 7), false);
    assert_eq!(node.immediate_response(4, other.clone()), FENCED);
    assert_eq!(node.immediate_response(1, other), Err(ErrorCode::INVALID_PRODUCER_EPOCH));
    let outsider = node.immediate_response(4, end(producer(9, 0), true));
    assert_eq!(outsider, Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING));
}

/// Builds a node whose producer (epoch 5) has just ended a transaction, or has had none.
fn ended(is_commit: Option<bool>) -> TransactionFixture {
    let mut node = TransactionFixture::new();
    let holder = node.begin_at(4);
    match is_commit {
        None => {
            node.begin();
        }
        Some(is_commit) => {
            node.open(holder, 0);
            assert_eq!(node.immediate_response(5, end(holder, is_commit)), Ok(producer(FIRST, 5)));
            node.write_markers();
        }
    }
    node
}

/// A retry must not end the next transaction, nor the next EndTxn count as a retry.
#[test]
fn version_2_distinguishes_a_retry_from_the_next_end_by_the_epoch() {
    let (retry, current) = (producer(FIRST, 4), producer(FIRST, 5));
    let (same, raised) = (Ok(producer(FIRST, 5)), Ok(producer(FIRST, 6)));
    let table = [
        (None, [FENCED, raised, FENCED, WRONG_STATE]),
        (Some(false), [same, raised, WRONG_STATE, WRONG_STATE]),
        (Some(true), [WRONG_STATE, raised, same, WRONG_STATE]),
    ];
    for (before, responses) in table {
        let asks = [end(retry, false), end(current, false), end(retry, true), end(current, true)];
        for (ask, response) in asks.into_iter().zip(responses) {
            let mut node = ended(before);
            assert_eq!(node.immediate_response(5, ask.clone()), response, "{before:?} {ask:?}");
            let is_empty_abort = response == raised;
            let state = before.map_or(TransactionState::Empty, TransactionState::complete);
            let after = if is_empty_abort { TransactionState::CompleteAbort } else { state };
            assert_eq!(node.state(), after);
            assert!(node.markers.is_empty());
        }
    }
}

/// A client that missed the response to its commit learns its epoch without waiting for the
/// markers.
#[test]
fn a_retry_gets_the_decision_at_once() {
    let (mut node, holder) = TransactionFixture::opened();
    assert_eq!(node.immediate_response(5, end(holder, true)), Ok(producer(FIRST, 1)));
    assert_eq!(node.immediate_response(5, end(holder, true)), Ok(producer(FIRST, 1)));
    assert_eq!(node.immediate_response(5, end(holder, false)), WRONG_STATE);
    node.restart();
    assert_eq!(node.immediate_response(5, end(holder, true)), Ok(producer(FIRST, 1)));
    assert_eq!(node.markers.len(), 1);
}

/// A producer whose epochs are exhausted must be able to continue without reusing one.
#[test]
fn the_last_epochs_transaction_ends_with_another_id() {
    let mut node = TransactionFixture::new();
    let holder = node.begin_at(i16::MAX - 1);
    node.open(holder, 0);
    let next = producer(FIRST + 1, 0);
    assert_eq!(node.immediate_response(5, end(holder, true)), Ok(next));
    assert_eq!(node.markers[0].producer, producer(FIRST, i16::MAX));
    assert_eq!(node.immediate_response(5, end(holder, true)), Ok(next));
    let early = node.ask(5, add(next, &[1]));
    assert_eq!(node.on_response(early), None);
    assert_eq!(node.immediate_response(5, add(holder, &[1])), FENCED);
    node.restart();
    assert_eq!(node.markers[0].producer, producer(FIRST, i16::MAX));
    node.write_markers();
    assert_eq!(node.known().producer, next);
    assert_eq!(node.immediate_response(5, end(holder, true)), Ok(next));
    node.open(next, 1);
    assert_eq!(node.immediate_response(5, end(holder, true)), FENCED_BY_ID);
}

const FENCED_BY_ID: ProducerResult = Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING);

/// Also checks that the abort bumps the epoch.
#[test]
fn an_empty_abort_completes_at_once() {
    let (mut node, holder) = TransactionFixture::initialized();
    let (appends, records) = (node.appends, node.log.len());
    assert_eq!(node.immediate_response(5, end(holder, false)), Ok(producer(FIRST, 1)));
    assert_eq!(node.state(), TransactionState::CompleteAbort);
    assert_eq!((node.appends, node.log.len()), (appends + 1, records + 2));
    assert!(node.known().started_at.0 > 0);
    node.restart();
    assert!(node.markers.is_empty());
    assert_eq!(node.immediate_response(5, init(None)), Ok(producer(FIRST, 2)));
}

/// Kafka gives a producer that an older client fenced that client's epoch. Milena must not.
#[test]
fn a_fenced_producer_does_not_get_the_epoch_of_an_older_client() {
    let (mut node, fenced) = TransactionFixture::initialized();
    let holder = node.begin();
    node.immediate_response(3, add(holder, &[0])).unwrap_err();
    assert_eq!(node.immediate_response(4, end(holder, false)), Ok(holder));
    for _ in 0..2 {
        assert_eq!(node.immediate_response(5, end(fenced, false)), FENCED);
        node.write_markers();
    }
    assert_eq!(node.state(), TransactionState::CompleteAbort);
}
