//! Transactions, against a real broker process over a raw socket.

use bytes::Bytes;
use milena_harness::group_client::{KnownProducer, init_producer, init_with_timeout};
use milena_harness::process::broker::{
    Broker, batch_with, fetch_committed, produce_in_transaction, records_of, transactional_options,
    until,
};
use milena_harness::process::cluster::topic;
use milena_protocol::api::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use milena_protocol::api::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsTransaction,
};
use milena_protocol::api::end_txn::{EndTxnRequest, EndTxnResponse};
use milena_protocol::api::fetch::FetchPartitionResponse;
use milena_protocol::api::list_transactions::ListTransactionsRequest;
use milena_protocol::api::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use milena_protocol::api::write_txn_markers::{
    WriteTxnMarkersMarker, WriteTxnMarkersRequest, WriteTxnMarkersTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Uuid};

const ID: &str = "txn-1";

/// Starts a broker with the topic `t`, and initialises the producer.
fn start() -> (Broker, KnownProducer) {
    let mut broker = Broker::with_topic(&[]);
    let producer = init_producer(&mut broker.connection, ID);
    (broker, producer)
}

fn batch_of((id, epoch): KnownProducer, sequence: i32) -> Bytes {
    batch_with(transactional_options(id.0, epoch.0, sequence), &[1])
}

/// Writes one record in the producer's transaction.
fn write(broker: &mut Broker, producer: KnownProducer, sequence: i32, version: i16) -> ErrorCode {
    produce_in_transaction(&mut broker.connection, (ID, "t"), batch_of(producer, sequence), version)
}

fn end(
    broker: &mut Broker,
    producer: KnownProducer,
    committed: bool,
    version: i16,
) -> EndTxnResponse {
    let (transactional_id, (producer_id, producer_epoch)) = (ID.into(), producer);
    let request = EndTxnRequest { transactional_id, producer_id, producer_epoch, committed };
    broker.connection.ask(&request, version)
}

/// Ends a transaction under `transaction.version=2`. Returns the identity for the next one.
fn ended(broker: &mut Broker, producer: KnownProducer, committed: bool) -> KnownProducer {
    let response = end(broker, producer, committed, 5);
    assert_eq!(response.error_code, ErrorCode::NONE);
    (response.producer_id, response.producer_epoch)
}

fn add(broker: &mut Broker, producer: KnownProducer) -> ErrorCode {
    add_to(broker, "t", producer)
}

fn add_to(broker: &mut Broker, topic: &str, producer: KnownProducer) -> ErrorCode {
    let topic = AddPartitionsToTxnTopic { name: topic.into(), partitions: vec![PartitionIndex(0)] };
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: ID.into(),
        v3_and_below_producer_id: producer.0,
        v3_and_below_producer_epoch: producer.1,
        v3_and_below_topics: vec![topic],
        ..Default::default()
    };
    let response = broker.connection.ask(&request, 3);
    response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
}

/// Returns the response to a read-committed fetch from the beginning.
fn committed(broker: &mut Broker) -> FetchPartitionResponse {
    fetch_committed(&mut broker.connection, "t", 0)
}

fn stable(broker: &mut Broker) -> i64 {
    committed(broker).last_stable_offset.0
}

fn describe(broker: &mut Broker) -> DescribeTransactionsTransaction {
    let request = DescribeTransactionsRequest { transactional_ids: vec![ID.into()] };
    broker.connection.ask(&request, 0).transaction_states.remove(0)
}

/// Records are invisible until their commit, and aborted ones are listed as such.
#[test]
fn what_is_committed_is_seen_and_what_is_aborted_is_named() {
    let (mut broker, first) = start();
    assert_eq!(write(&mut broker, first, 0, 12), ErrorCode::NONE);
    assert_eq!(write(&mut broker, first, 1, 12), ErrorCode::NONE);
    let open = committed(&mut broker);
    assert_eq!((open.last_stable_offset, open.high_watermark), (Offset(0), Offset(2)));
    assert!(records_of(&open).is_empty());
    assert_eq!(describe(&mut broker).transaction_state, "Ongoing");
    let second = ended(&mut broker, first, true);
    assert_eq!(second, (first.0, ProducerEpoch(first.1.0 + 1)));
    // The next transaction waits for the marker of the previous one.
    assert_eq!(write(&mut broker, second, 0, 12), ErrorCode::NONE);
    assert_eq!(stable(&mut broker), 3);
    let third = ended(&mut broker, second, false);
    until("the marker is written", || stable(&mut broker) == 5);
    // A response names the aborted transactions of its records, and ends with a segment.
    let response = fetch_committed(&mut broker.connection, "t", 3);
    let aborted = response.aborted_transactions.unwrap_or_default();
    assert_eq!(aborted.len(), 1);
    assert_eq!((aborted[0].producer_id, aborted[0].first_offset), (first.0, Offset(3)));
    assert_eq!(write(&mut broker, second, 1, 12), ErrorCode::INVALID_PRODUCER_EPOCH);
    assert_eq!(write(&mut broker, third, 0, 12), ErrorCode::NONE);
}

/// Clients without KIP-890 can use transactions, but cannot write to partitions that would get no
/// marker.
#[test]
fn older_clients_add_their_partitions_first() {
    let (mut broker, producer) = start();
    assert_eq!(write(&mut broker, producer, 0, 11), ErrorCode::TRANSACTION_ABORTABLE);
    assert_eq!(write(&mut broker, producer, 0, 10), ErrorCode::INVALID_TXN_STATE);
    assert_eq!(add(&mut broker, producer), ErrorCode::NONE);
    assert_eq!(write(&mut broker, producer, 0, 11), ErrorCode::NONE);
    assert_eq!(end(&mut broker, producer, true, 4).error_code, ErrorCode::NONE);
    assert_eq!(end(&mut broker, producer, true, 4).error_code, ErrorCode::NONE);
    until("the marker is written", || stable(&mut broker) == 2);
    assert_eq!(write(&mut broker, producer, 1, 11), ErrorCode::TRANSACTION_ABORTABLE);
    assert_eq!(add(&mut broker, producer), ErrorCode::NONE);
    assert_eq!(write(&mut broker, producer, 1, 11), ErrorCode::NONE);
}

/// A transaction's first batch must not be rejected if the previous one's marker arrives during
/// verification with the coordinator.
#[test]
fn transactions_follow_each_other_without_a_pause() {
    let (mut broker, mut producer) = start();
    for round in 0..50 {
        assert_eq!(write(&mut broker, producer, 0, 12), ErrorCode::NONE, "{round}");
        producer = ended(&mut broker, producer, round % 3 > 0);
    }
    for round in 0..50 {
        assert_eq!(add(&mut broker, producer), ErrorCode::NONE, "{round}");
        assert_eq!(write(&mut broker, producer, round, 11), ErrorCode::NONE, "{round}");
        let response = end(&mut broker, producer, round % 3 > 0, 4);
        assert_eq!(response.error_code, ErrorCode::NONE);
    }
    until("the markers are written", || stable(&mut broker) == 200);
}

#[test]
fn a_kill_changes_no_decision() {
    let (mut broker, first) = start();
    assert_eq!(write(&mut broker, first, 0, 12), ErrorCode::NONE);
    let second = ended(&mut broker, first, true);
    let mut broker = broker.restart(&[]);
    // No client contacts the coordinator: it continues on its own.
    until("the marker is written", || stable(&mut broker) >= 2);
    assert!(committed(&mut broker).aborted_transactions.unwrap_or_default().is_empty());
    assert_eq!(ended(&mut broker, first, true), second);
    let end = stable(&mut broker);
    assert_eq!(write(&mut broker, second, 0, 12), ErrorCode::NONE);
    let mut broker = broker.restart(&[]);
    assert_eq!(write(&mut broker, second, 1, 12), ErrorCode::NONE);
    assert_eq!(stable(&mut broker), end);
    assert_eq!(describe(&mut broker).transaction_state, "Ongoing");
    ended(&mut broker, second, true);
    until("the marker is written", || stable(&mut broker) == end + 3);
}

/// Two producers with one transactional id must not both write.
#[test]
fn the_next_producer_aborts_and_fences_the_one_before() {
    let (mut broker, first) = start();
    assert_eq!(write(&mut broker, first, 0, 12), ErrorCode::NONE);
    // The response comes once the previous transaction is aborted, without CONCURRENT_TRANSACTIONS.
    let next = init_producer(&mut broker.connection, ID);
    assert_eq!(next, (first.0, ProducerEpoch(first.1.0 + 2)));
    assert_eq!(stable(&mut broker), 2);
    assert_eq!(write(&mut broker, first, 1, 12), ErrorCode::INVALID_PRODUCER_EPOCH);
    assert_eq!(end(&mut broker, first, true, 5).error_code, ErrorCode::PRODUCER_FENCED);
    assert_eq!(write(&mut broker, next, 0, 12), ErrorCode::NONE);
}

/// A dead producer must not block read-committed consumers.
#[test]
fn a_transaction_that_takes_too_long_is_aborted() {
    let mut broker = Broker::with_topic(&[]);
    // The time runs from before the first append, which must still succeed.
    let producer = init_with_timeout(&mut broker.connection, ID, 3_000);
    assert_eq!(write(&mut broker, producer, 0, 12), ErrorCode::NONE);
    until("it is aborted", || stable(&mut broker) == 2);
    assert_eq!(committed(&mut broker).aborted_transactions.unwrap_or_default().len(), 1);
    assert_eq!(write(&mut broker, producer, 1, 12), ErrorCode::INVALID_PRODUCER_EPOCH);
}

#[test]
fn a_transaction_can_be_found_and_ended_from_outside() {
    let (mut broker, producer) = start();
    assert_eq!(write(&mut broker, producer, 0, 12), ErrorCode::NONE);
    let request = ListTransactionsRequest {
        state_filters: vec!["Ongoing".into()],
        transactional_id_pattern: Some("txn-.".into()),
        ..Default::default()
    };
    let listed = broker.connection.ask(&request, 2);
    assert_eq!(listed.error_code, ErrorCode::NONE);
    assert_eq!(listed.transaction_states[0].transactional_id, ID);
    let marker = WriteTxnMarkersMarker {
        producer_id: producer.0,
        producer_epoch: producer.1,
        transaction_result: false,
        topics: vec![WriteTxnMarkersTopic {
            name: "t".into(),
            partition_indexes: vec![PartitionIndex(0), PartitionIndex(1)],
        }],
        ..Default::default()
    };
    let response = broker.connection.ask(&WriteTxnMarkersRequest { markers: vec![marker] }, 1);
    let codes = response.markers[0].topics[0].partitions.iter().map(|it| it.error_code);
    assert_eq!(Vec::from_iter(codes), [ErrorCode::NONE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]);
    assert_eq!(stable(&mut broker), 2);
}

/// A transactional batch outside a transaction must be rejected, because no marker would ever end
/// it.
#[test]
fn a_batch_in_a_transaction_needs_one() {
    let (mut broker, producer) = start();
    let rejected = broker.produce("t", batch_of(producer, 0));
    assert_eq!(rejected.error_code, ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    let outsider = (ProducerId(producer.0.0 + 1), producer.1);
    let rejected = write(&mut broker, outsider, 0, 12);
    assert_eq!(rejected, ErrorCode::INVALID_PRODUCER_ID_MAPPING);
    assert_eq!(stable(&mut broker), 0);
}

/// Under `transaction.version=2`, a batch that overtakes the first one is rejected, since it would
/// leave a gap. From older clients, such a batch may follow records that retention has deleted, so
/// it is accepted.
#[test]
fn under_version_2_an_unknown_producer_begins_at_zero() {
    let (mut broker, producer) = start();
    assert_eq!(write(&mut broker, producer, 3, 12), ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_eq!(write(&mut broker, producer, 0, 12), ErrorCode::NONE);
    let producer = ended(&mut broker, producer, true);
    broker.create("other", &[]);
    assert_eq!(add_to(&mut broker, "other", producer), ErrorCode::NONE);
    let batch = batch_of(producer, 3);
    assert!(produce_in_transaction(&mut broker.connection, (ID, "other"), batch, 11).is_none());
}

/// As in Kafka, a fenced producer gets an error that makes it abort, not a fatal one.
#[test]
fn offsets_under_an_old_epoch_are_rejected_as_such() {
    let (mut broker, first) = start();
    init_producer(&mut broker.connection, ID);
    let topic_id = topic(&mut broker.connection, "t").topic_id;
    for version in [2, 4, 5, 6] {
        let request = TxnOffsetCommitRequest {
            transactional_id: ID.into(),
            group_id: "g".into(),
            producer_id: first.0,
            producer_epoch: first.1,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: "t".into(),
                topic_id,
                partitions: vec![TxnOffsetCommitRequestPartition::default()],
            }],
            ..Default::default()
        };
        let response = broker.connection.ask(&request, version);
        let code = response.topics[0].partitions[0].error_code;
        assert_eq!(code, ErrorCode::INVALID_PRODUCER_EPOCH, "version {version}");
    }
}

/// A Kafka 4.4 producer must not commit offsets for a recreated topic, and learns why the commit is
/// rejected.
#[test]
fn offsets_of_a_transaction_are_committed_by_topic_id() {
    let mut broker = Broker::with_topic(&[]);
    let id = topic(&mut broker.connection, "t").topic_id;
    let (producer_id, producer_epoch) = init_producer(&mut broker.connection, ID);
    let mut commit = |topic_id, group: &str, generation_id, version| {
        let partition = |index| TxnOffsetCommitRequestPartition {
            partition_index: PartitionIndex(index),
            committed_offset: Offset(7),
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            transactional_id: ID.into(),
            group_id: group.into(),
            producer_id,
            producer_epoch,
            generation_id,
            member_id: if generation_id < 0 { "".into() } else { "member".into() },
            topics: vec![TxnOffsetCommitRequestTopic {
                name: if topic_id == id { "t".into() } else { "another".into() },
                topic_id,
                partitions: vec![partition(0), partition(9)],
            }],
            ..Default::default()
        };
        let response = broker.connection.ask(&request, version);
        let topic = &response.topics[0];
        assert_eq!(topic.topic_id == topic_id, version >= 6);
        topic.partitions.iter().map(|it| it.error_code).collect::<Vec<_>>()
    };
    let unknown = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    assert_eq!(commit(id, "g", -1, 6), [ErrorCode::NONE, unknown]);
    let other = Uuid([9; 16]);
    assert_eq!(commit(other, "g", -1, 6), [ErrorCode::UNKNOWN_TOPIC_ID; 2]);
    assert_eq!(commit(other, "g", -1, 5), [unknown; 2]);
    assert_eq!(commit(id, "absent", 3, 6), [ErrorCode::GROUP_ID_NOT_FOUND, unknown]);
    assert_eq!(commit(id, "absent", 3, 5), [ErrorCode::ILLEGAL_GENERATION, unknown]);
}

/// Even without any transaction, an invalid pattern must not look like one without a match.
#[test]
fn a_filter_is_checked_before_there_is_a_coordinator() {
    let mut broker = Broker::start(&[]);
    let request = ListTransactionsRequest {
        transactional_id_pattern: Some("(".into()),
        ..Default::default()
    };
    let listed = broker.connection.ask(&request, 2);
    assert_eq!(listed.error_code, ErrorCode::INVALID_REGULAR_EXPRESSION);
    let state_filters = vec!["Sideways".into()];
    let request = ListTransactionsRequest { state_filters, ..Default::default() };
    let listed = broker.connection.ask(&request, 2);
    assert_eq!(listed.unknown_state_filters, ["Sideways"]);
}
