//! Adding partitions to a transaction.

use milena_cluster::coordinator::CoordinatorMachine;
use milena_coordinators::transaction::{DeferrableRequest, TransactionRequest, TransactionState};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;

use crate::transaction::node::{
    FIRST, TIMEOUT, TransactionFixture, add, add_offsets, end, partition, producer, verify,
};

/// The current producer can add partitions, and a fenced one cannot.
#[test]
fn only_the_holder_adds_partitions() {
    let mut node = TransactionFixture::new();
    let unknown = node.immediate_response(3, add(producer(9, 0), &[0]));
    assert_eq!(unknown, Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING));
    node.begin();
    let holder = node.begin();
    let outsider = node.immediate_response(3, add(producer(9, 1), &[0]));
    assert_eq!(outsider, Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING));
    for epoch in [0, 2, i16::MAX] {
        let other = add(producer(FIRST, epoch), &[0]);
        assert_eq!(node.immediate_response(2, other.clone()), Err(ErrorCode::PRODUCER_FENCED));
        assert_eq!(node.immediate_response(1, other), Err(ErrorCode::INVALID_PRODUCER_EPOCH));
    }
    assert_eq!(node.state(), TransactionState::Empty);
    assert_eq!(node.immediate_response(3, add(holder, &[0, 1])), Err(ErrorCode::NONE));
    assert_eq!(node.state(), TransactionState::Ongoing);
    assert_eq!(node.known().partitions, [partition("t", 0), partition("t", 1)].into());
    assert_eq!(node.known().client_version, 0);
}

/// Avoids one coordinator record per batch of a transaction.
#[test]
fn known_partitions_cause_no_record() {
    let (mut node, holder) = TransactionFixture::opened();
    let appends = node.appends;
    node.open(holder, 0);
    assert_eq!(node.appends, appends);
    node.open(holder, 1);
    assert_eq!(node.appends, appends + 1);
    assert_eq!(node.known().client_version, 2);
}

/// The timeout starts with the first partition, not the last.
#[test]
fn a_transaction_begins_with_its_first_partition() {
    let (mut node, holder) = TransactionFixture::opened();
    let began = node.known().started_at;
    node.now += 500;
    node.open(holder, 1);
    assert_eq!(node.known().started_at, began);
    assert_eq!(node.known().updated_at.0, began.0 + 500);
}

#[test]
fn a_groups_offsets_are_a_partition_of_the_transaction() {
    let (mut node, holder) = TransactionFixture::initialized();
    assert_eq!(node.immediate_response(3, add_offsets(holder, 7)), Err(ErrorCode::NONE));
    assert_eq!(node.known().partitions, [partition("__consumer_offsets", 7)].into());
    let other = add_offsets(producer(FIRST, 9), 7);
    assert_eq!(node.immediate_response(3, other.clone()), Err(ErrorCode::PRODUCER_FENCED));
    assert_eq!(node.immediate_response(1, other), Err(ErrorCode::INVALID_PRODUCER_EPOCH));
}

/// Records must not be written to a partition that gets no marker.
#[test]
fn verification_checks_partitions_and_adds_none() {
    let (mut node, holder) = TransactionFixture::initialized();
    let outside = node.immediate_response(5, verify(holder, &[0]));
    assert_eq!(outside, Err(ErrorCode::TRANSACTION_ABORTABLE));
    assert_eq!(node.state(), TransactionState::Empty);
    node.open(holder, 0);
    assert_eq!(node.immediate_response(5, verify(holder, &[0])), Err(ErrorCode::NONE));
    let outside = node.immediate_response(5, verify(holder, &[1]));
    assert_eq!(outside, Err(ErrorCode::TRANSACTION_ABORTABLE));
    let outside = node.immediate_response(4, verify(holder, &[1]));
    assert_eq!(outside, Err(ErrorCode::TRANSACTION_ABORTABLE));
    assert_eq!(node.known().partitions, [partition("t", 0)].into());
    let fenced = node.immediate_response(5, verify(producer(FIRST, 9), &[0]));
    assert_eq!(fenced, Err(ErrorCode::PRODUCER_FENCED));
}

/// Delayed records of an ended transaction must not enter the next one.
#[test]
fn an_ended_transaction_accepts_no_partitions() {
    let (mut node, holder) = TransactionFixture::opened();
    let next = node.immediate_response(5, end(holder, true)).unwrap();
    assert_eq!(node.immediate_response(5, add(holder, &[1])), Err(ErrorCode::PRODUCER_FENCED));
    node.write_markers();
    assert_eq!(node.immediate_response(5, add(holder, &[1])), Err(ErrorCode::PRODUCER_FENCED));
    node.open(next, 1);
    assert_eq!(node.known().partitions, [partition("t", 1)].into());
}

#[test]
fn a_verification_rests_on_the_last_record_of_its_id() {
    let (node, holder) = TransactionFixture::opened();
    let request = TransactionRequest::Producer(DeferrableRequest {
        version: 5,
        max_wait: TIMEOUT,
        fresh_producer_id: None,
        ask: verify(holder, &[0]),
    });
    assert_eq!(node.machine.relied_end(&request), Some(Offset(node.log.len() as i64)));
    // The id's tombstone may be any record.
    assert_eq!(TransactionFixture::new().machine.relied_end(&request), None);
}
