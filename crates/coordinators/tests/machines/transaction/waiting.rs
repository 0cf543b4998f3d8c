//! Requests that arrive while markers are being written wait for them instead of being rejected.

use std::time::Duration;

use milena_coordinators::transaction::{MarkerOutcome, TransactionState};
use milena_protocol::error_code::ErrorCode;

use crate::transaction::node::{
    FIRST, TransactionFixture, add, add_offsets, end, init, partition, producer, verify,
};

const CONCURRENT: Option<crate::transaction::node::ProducerResult> =
    Some(Err(ErrorCode::CONCURRENT_TRANSACTIONS));

/// Waiting is faster than a client retry, whose backoff is longer than the markers take.
#[test]
fn the_next_transaction_starts_after_the_markers() {
    let (mut node, holder) = TransactionFixture::opened();
    let next = node.immediate_response(5, end(holder, true)).unwrap();
    let added = node.ask(5, add(next, &[1]));
    let offsets = node.ask(4, add_offsets(next, 3));
    assert_eq!((node.on_response(added), node.on_response(offsets)), (None, None));
    let appends = node.appends;
    node.write_markers();
    assert_eq!(node.on_response(added), Some(Err(ErrorCode::NONE)));
    assert_eq!(node.on_response(offsets), Some(Err(ErrorCode::NONE)));
    assert_eq!(node.state(), TransactionState::Ongoing);
    let both = [partition("t", 1), partition("__consumer_offsets", 3)];
    assert_eq!(node.known().partitions, both.into());
    // The end of one transaction and the start of the next are one append.
    assert_eq!(node.appends, appends + 1);
    assert_eq!(node.machine.waiting_count(), 0);
}

/// Older clients keep their epoch, so their requests during the markers belong to the next
/// transaction.
#[test]
fn version_1_waits_as_well() {
    let (mut node, holder) = TransactionFixture::initialized();
    node.decide_with_version_1(holder, false);
    let added = node.ask(3, add(holder, &[1]));
    let seen = node.ask(5, verify(holder, &[1]));
    assert_eq!((node.on_response(added), node.on_response(seen)), (None, None));
    node.write_markers();
    assert_eq!(node.on_response(added), Some(Err(ErrorCode::NONE)));
    assert_eq!(node.on_response(seen), Some(Err(ErrorCode::NONE)));
}

/// A request must not hang for as long as a partition has no leader.
#[test]
fn a_request_waits_no_longer_than_its_limit() {
    let (mut node, holder) = TransactionFixture::opened();
    let next = node.immediate_response(5, end(holder, true)).unwrap();
    let first = [
        node.ask(5, add(next, &[1])),
        node.ask(4, add_offsets(next, 3)),
        node.ask(5, init(None)),
        node.ask(5, end(next, false)),
    ];
    node.pass(Duration::from_millis(100));
    let last = node.ask(5, add(next, &[2]));
    node.pass(Duration::from_millis(4_899));
    assert!(first.iter().all(|ticket| node.on_response(*ticket).is_none()));
    node.pass(Duration::from_millis(1));
    assert!(first.iter().all(|ticket| node.on_response(*ticket) == CONCURRENT));
    assert_eq!(node.on_response(last), None);
    node.write_markers();
    assert_eq!(node.on_response(last), Some(Err(ErrorCode::NONE)));
    assert_eq!(node.known().partitions, [partition("t", 2)].into());
}

/// The limit applies per transactional id.
#[test]
fn the_number_of_waiting_requests_is_limited() {
    let (mut node, holder) = TransactionFixture::opened();
    let next = node.immediate_response(5, end(holder, true)).unwrap();
    let waiting: Vec<_> = (0..100).map(|_| node.ask(5, add(next, &[1]))).collect();
    let rejected = node.ask(5, add(next, &[1]));
    assert_eq!(node.on_response(rejected), CONCURRENT);
    node.write_markers();
    assert!(waiting.iter().all(|ticket| node.on_response(*ticket) == Some(Err(ErrorCode::NONE))));
}

/// Two producers that wait to initialize must not both end up holding the transactional id.
#[test]
fn waiting_requests_are_decided_on_the_new_state() {
    let (mut node, first) = TransactionFixture::opened();
    let second = node.ask(5, init(None));
    let third = node.ask(5, init(None));
    let own = node.ask(5, init(Some(first)));
    node.write_markers();
    assert_eq!(node.on_response(second), Some(Ok(producer(FIRST, 2))));
    assert_eq!(node.on_response(third), Some(Ok(producer(FIRST, 3))));
    assert_eq!(node.on_response(own), Some(Err(ErrorCode::PRODUCER_FENCED)));
}

/// In Kafka, ending the next transaction here looks like a request from a fenced producer.
#[test]
fn an_empty_abort_waits_for_the_previous_transaction() {
    let (mut node, holder) = TransactionFixture::opened();
    let next = node.immediate_response(5, end(holder, true)).unwrap();
    let abort = node.ask(5, end(next, false));
    assert_eq!(node.on_response(abort), None);
    node.write_markers();
    assert_eq!(node.on_response(abort), Some(Ok(producer(FIRST, 2))));
    assert_eq!(node.state(), TransactionState::CompleteAbort);
}

/// Waiting requests must get a response after a rejected append.
#[test]
fn a_completion_that_is_rejected_is_tried_again() {
    let (mut node, holder) = TransactionFixture::opened();
    let next = node.immediate_response(5, end(holder, true)).unwrap();
    let rejected = node.ask(5, add(next, &[1]));
    node.is_read_only = true;
    node.write_markers();
    // The driver responds with the log's error.
    assert_eq!(node.on_response(rejected), None);
    assert_eq!((node.state(), node.machine.waiting_count()), (TransactionState::PrepareCommit, 0));
    let later = node.ask(5, add(next, &[1]));
    node.is_read_only = false;
    node.pass(Duration::from_secs(1));
    assert_eq!(node.state(), TransactionState::Ongoing);
    assert_eq!(node.on_response(later), Some(Err(ErrorCode::NONE)));
}

/// The next transaction must not start before a slow partition has the previous one's marker.
#[test]
fn all_markers_are_needed() {
    let (mut node, holder) = TransactionFixture::initialized();
    node.immediate_response(5, add(holder, &[0, 1])).unwrap_err();
    let next = node.immediate_response(5, end(holder, true)).unwrap();
    let added = node.ask(5, add(next, &[1]));
    let mut markers = node.markers[0].clone();
    markers.partitions.remove(&partition("t", 1));
    node.report(&markers, MarkerOutcome::Written);
    assert_eq!(node.on_response(added), None);
    assert_eq!(node.state(), TransactionState::PrepareCommit);
    node.write_markers();
    assert_eq!(node.on_response(added), Some(Err(ErrorCode::NONE)));
}
