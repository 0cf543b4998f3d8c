//! Idempotent producers that have several batches in flight when one of them is temporarily
//! rejected.

use milena_harness::process::Connection;
use milena_harness::process::broker::{
    BROKER, Broker, alter, batch_with, idempotent, produce, produce_in_transaction,
    transactional_options, until, write_abort_marker,
};
use milena_harness::strict_topic::{STRICT, cluster_with_one_live_replica, require_min_insync};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;

/// A producer must not mistake the gap for a fault and start a new epoch, but one that has given up
/// on the rejected batch must learn of the gap.
#[test]
fn batches_after_a_rejected_one_get_its_error_once() {
    let (_cluster, mut connection) = cluster_with_one_live_replica();
    let send = |connection: &mut Connection, sequence| {
        produce(connection, STRICT, idempotent(7, 0, sequence), -1).error_code
    };
    assert_eq!(send(&mut connection, 0), ErrorCode::NONE);
    require_min_insync(&mut connection, "2", ErrorCode::NOT_ENOUGH_REPLICAS);
    assert_eq!(send(&mut connection, 1), ErrorCode::NOT_ENOUGH_REPLICAS);
    require_min_insync(&mut connection, "1", ErrorCode::NONE);
    for sequence in [2, 3] {
        assert_eq!(send(&mut connection, sequence), ErrorCode::NOT_ENOUGH_REPLICAS);
    }
    assert_eq!(send(&mut connection, 2), ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    for sequence in 1..=4 {
        assert_eq!(send(&mut connection, sequence), ErrorCode::NONE, "sequence {sequence}");
    }
}

/// If a new producer's second batch were stored first, its first batch would be rejected
/// permanently.
#[test]
fn a_second_batch_does_not_pass_a_rejected_first_one() {
    let mut broker = Broker::start(&[]);
    let unknown = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    assert_eq!(broker.produce("t", idempotent(7, 0, 0)).error_code, unknown);
    assert!(broker.create("t", &[]).is_none());
    assert_eq!(broker.produce("t", idempotent(7, 0, 1)).error_code, unknown);
    for sequence in [0, 1] {
        let response = broker.produce("t", idempotent(7, 0, sequence));
        assert_eq!(response.base_offset, Offset(sequence.into()));
    }
}

/// librdkafka reuses the sequence of an aborted batch, and takes the acknowledgement of the next
/// batch for one of both.
#[test]
fn a_second_batch_does_not_begin_a_transaction_whose_first_was_rejected() {
    let (_cluster, mut connection) = cluster_with_one_live_replica();
    let send = |connection: &mut Connection, sequence| {
        let batch = batch_with(transactional_options(7, 0, sequence), &[1]);
        produce_in_transaction(connection, ("writer", STRICT), batch, 11)
    };
    let unverified = [("transaction.partition.verification.enable", "false")];
    assert_eq!(alter(&mut connection, BROKER, "", &unverified), ErrorCode::NONE);
    until("a write without a coordinator", || send(&mut connection, 0).is_none());
    assert_eq!(write_abort_marker(&mut connection, STRICT, 7, 0), ErrorCode::NONE);
    require_min_insync(&mut connection, "2", ErrorCode::NOT_ENOUGH_REPLICAS);
    assert_eq!(send(&mut connection, 0), ErrorCode::NOT_ENOUGH_REPLICAS);
    require_min_insync(&mut connection, "1", ErrorCode::NONE);
    assert_eq!(send(&mut connection, 1), ErrorCode::NOT_ENOUGH_REPLICAS);
    assert_eq!(send(&mut connection, 0), ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_eq!(send(&mut connection, 1), ErrorCode::UNKNOWN_PRODUCER_ID, "after a final error");
}
