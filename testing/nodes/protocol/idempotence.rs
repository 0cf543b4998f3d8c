//! Idempotent producers, against a real broker process over a raw socket.

use bytes::Bytes;
use milena_harness::process::broker::{
    BROKER, Broker, batch, batch_with, idempotent, idempotent_options, now_ms, produce_request,
    until, write_abort_marker,
};
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;

/// A retry is not stored twice, and a sequence gap is detected.
#[test]
fn idempotent_sequences_are_kept() {
    let mut broker = Broker::with_topic(&[]);
    let init = broker.connection.ask(&InitProducerIdRequest::default(), 4);
    assert!(init.error_code.is_none());
    let id = init.producer_id.0;
    for sequence in 0..7 {
        let response = broker.produce("t", idempotent(id, 0, sequence));
        assert_eq!(response.base_offset, Offset(i64::from(sequence)));
    }
    // The last five batches are recognised as duplicates, and get their first offset.
    assert_eq!(broker.produce("t", idempotent(id, 0, 2)).base_offset, Offset(2));
    let gap = broker.produce("t", idempotent(id, 0, 9));
    assert_eq!(gap.error_code, ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_eq!(broker.produce("t", idempotent(id, 1, 0)).base_offset, Offset(7));
    let fenced = broker.produce("t", idempotent(id, 0, 7));
    assert_eq!(fenced.error_code, ErrorCode::INVALID_PRODUCER_EPOCH);
    // An unknown producer may start with any sequence.
    assert!(broker.produce("t", idempotent(id + 1, 0, 77)).error_code.is_none());
    assert_eq!(broker.list("t", -1).offset, Offset(9));
}

/// After a broker kill, a retry is not stored twice and a gap is not mistaken for a retry.
#[test]
fn a_retry_across_a_kill_is_recognised_before_its_sequence_is_judged() {
    let mut broker = Broker::with_topic(&[]);
    for sequence in 0..3 {
        broker.produce("t", idempotent(9, 0, sequence));
    }
    let mut broker = broker.restart(&[]);
    // If it were taken for a new batch, its sequence would be out of order.
    let again = broker.produce("t", idempotent(9, 0, 2));
    assert_eq!((again.error_code, again.base_offset), (ErrorCode::NONE, Offset(2)));
    let gap = broker.produce("t", idempotent(9, 0, 5));
    assert_eq!(gap.error_code, ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_eq!(broker.produce("t", idempotent(9, 0, 3)).base_offset, Offset(3));
    assert_eq!(broker.list("t", -1).offset, Offset(4));
}

/// A producer whose records were all deleted must be able to continue.
#[test]
fn a_producer_that_is_not_known_may_begin_anywhere() {
    let mut broker = Broker::with_topic(&[]);
    assert_eq!(broker.produce("t", idempotent(3, 4, 1234)).base_offset, Offset(0));
    assert_eq!(broker.produce("t", idempotent(3, 4, 1235)).base_offset, Offset(1));
    // A new epoch of a known producer starts at sequence 0.
    let skipped = broker.produce("t", idempotent(3, 5, 1));
    assert_eq!(skipped.error_code, ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_eq!(broker.produce("t", idempotent(3, 5, 0)).base_offset, Offset(2));
}

/// Leaves producers the memory for 400 entries.
const SMALL: &str = "milena.client.state.max.bytes=76800";
/// The 300th entry would begin the last quarter.
const ADMITTED: i64 = 299;
const REJECTED: ErrorCode = ErrorCode::NOT_ENOUGH_REPLICAS;

fn recent(id: i64, sequence: i32) -> Bytes {
    batch_with(idempotent_options(id, 0, sequence), &[now_ms()])
}

fn send(broker: &mut Broker, client: &str, batch: Bytes) -> ErrorCode {
    let response = broker.connection.ask_as(client, &produce_request("t", batch, -1), 9);
    response.responses[0].partition_responses[0].error_code
}

/// Returns a broker on which the client `jobs` has used up its part of the memory for producers.
fn filled() -> Broker {
    let mut broker = Broker::start(&[SMALL]);
    assert_eq!(broker.create("t", &[]), ErrorCode::NONE);
    for id in 0..ADMITTED {
        assert_eq!(send(&mut broker, "jobs", recent(id, 0)), ErrorCode::NONE, "producer {id}");
    }
    broker
}

#[test]
fn only_new_producers_of_the_client_that_has_filled_the_memory_are_rejected() {
    let mut broker = filled();
    assert_eq!(send(&mut broker, "jobs", recent(1000, 0)), REJECTED);
    assert_eq!(send(&mut broker, "jobs", recent(1, 1)), ErrorCode::NONE);
    assert_eq!(send(&mut broker, "jobs", recent(1001, 77)), REJECTED);
    assert_eq!(broker.produce("t", recent(5, 0)).base_offset, Offset(5), "a retry");
    assert_eq!(send(&mut broker, "jobs", batch(&[1])), ErrorCode::NONE);
    assert_eq!(send(&mut broker, "shop", recent(2000, 0)), ErrorCode::NONE);
    assert_eq!(broker.list("t", -1).offset, Offset(ADMITTED + 3));
}

#[test]
fn a_shorter_expiry_frees_memory_at_once_and_no_batch_overtakes_the_rejected_one() {
    let mut broker = filled();
    assert_eq!(send(&mut broker, "jobs", recent(1000, 0)), REJECTED);
    assert_eq!(broker.alter(BROKER, "", &[("producer.id.expiration.ms", "1")]), ErrorCode::NONE);
    until("memory for a producer", || send(&mut broker, "jobs", recent(1001, 0)).is_none());
    assert_eq!(send(&mut broker, "jobs", recent(1000, 1)), REJECTED);
    for sequence in [0, 1] {
        assert_eq!(send(&mut broker, "jobs", recent(1000, sequence)), ErrorCode::NONE);
    }
}

#[test]
fn a_node_starts_on_more_state_than_its_limit_and_applies_a_shorter_expiry_while_it_loads() {
    let tiny = "milena.client.state.max.bytes=20000";
    let mut broker = filled().restart(&[tiny]);
    assert_eq!(broker.produce("t", recent(5, 0)).base_offset, Offset(5), "a retry");
    let codes = [1010, 1011, 1012, 1013].map(|id| send(&mut broker, "shop", recent(id, 0)));
    assert_eq!((codes[0], codes[3]), (ErrorCode::NONE, REJECTED), "only a little passes");
    assert_eq!(write_abort_marker(&mut broker.connection, "t", 6, 0), ErrorCode::NONE);
    assert_eq!(write_abort_marker(&mut broker.connection, "t", 1001, 0), REJECTED);

    let mut broker = broker.restart(&[tiny, "producer.id.expiration.ms=1"]);
    assert_eq!(send(&mut broker, "shop", recent(1000, 0)), ErrorCode::NONE);
}
