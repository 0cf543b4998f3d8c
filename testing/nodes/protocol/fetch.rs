//! What Fetch returns and when, against a real broker process over a raw socket.

use std::time::{Duration, Instant};

use milena_harness::process::Connection;
use milena_harness::process::broker::{
    Broker, batch, batch_with, create, fetch, fetch_partition, fetch_request, large, now_ms,
    produce_in_transaction, produce_request, records_of, transactional_options, write_abort_marker,
};
use milena_protocol::api::fetch::{FetchPartition, FetchRequest, FetchResponse};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, Uuid};
use milena_protocol::record::run::Batches;

/// Far beyond the timeout of the connection, so a fetch that waits this long fails its test.
const LONG_MS: i32 = 3_600_000;

/// Also checks that a fetch at the end of the log succeeds.
#[test]
fn a_fetch_begins_with_the_batch_that_holds_the_offset() {
    let mut broker = Broker::with_topic(&[]);
    broker.produce("t", batch(&[1, 2, 3]));
    broker.produce("t", batch(&[4]));
    let middle = broker.fetch("t", 1);
    assert_eq!(middle.high_watermark, Offset(4));
    let records = middle.records.unwrap().0;
    let bases: Vec<i64> = Batches::new(&records).map(|batch| batch.base_offset().0).collect();
    assert_eq!(bases, [0, 3]);
    let end = broker.fetch("t", 4);
    assert!(end.error_code.is_none() && end.records.unwrap().0.is_empty());
    assert_eq!(broker.fetch("t", 5).error_code, ErrorCode::OFFSET_OUT_OF_RANGE);
    assert_eq!(broker.fetch("none", 0).error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
}

/// Otherwise, a batch that exceeds every limit could never be consumed.
#[test]
fn the_first_batch_is_returned_whole_whatever_the_limits() {
    let mut broker = Broker::with_topic(&[]);
    let large = batch(&[1; 100]);
    broker.produce("t", large.clone());
    let mut request = fetch_request("t", 0, 0);
    request.max_bytes = 1;
    request.topics[0].partitions[0].partition_max_bytes = 1;
    assert_eq!(records_of(&fetch(&mut broker.connection, &request)).len(), large.len());
}

#[test]
fn a_waiting_fetch_is_woken_by_an_append() {
    let mut broker = Broker::with_topic(&[]);
    let mut consumer = broker.process.connect();
    consumer.send(&fetch_request("t", 0, LONG_MS), 12);
    // The response can only be triggered by the append, long before the wait is over.
    assert!(broker.produce("t", batch(&[1])).error_code.is_none());
    let response: FetchResponse = consumer.receive::<FetchRequest>(12);
    assert!(!response.responses[0].partitions[0].records.clone().unwrap().0.is_empty());
}

/// A client with stale metadata must not read from the wrong leader or topic.
#[test]
fn epochs_and_topic_ids_of_a_fetch_are_checked() {
    let mut broker = Broker::with_topic(&[]);
    let mut request = fetch_request("t", 0, 0);
    request.topics[0].partitions[0].current_leader_epoch = LeaderEpoch(9);
    assert_eq!(fetch(&mut broker.connection, &request).error_code, ErrorCode::UNKNOWN_LEADER_EPOCH);
    let mut request = fetch_request("", 0, 0);
    request.topics[0].topic_id = Uuid::from_u128(4242);
    let response = broker.connection.ask(&request, 13);
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::UNKNOWN_TOPIC_ID);
}

fn fetch_of(partitions: Vec<FetchPartition>) -> FetchRequest {
    let mut request = fetch_request("t", 0, 0);
    request.topics[0].partitions = partitions;
    request
}

/// Covers fetches without a wait time, without partitions, and with an error to report.
#[test]
fn a_fetch_with_a_reason_to_respond_does_not_wait() {
    let mut broker = Broker::with_topic(&[]);
    broker.produce("t", batch(&[1]));
    let connection = &mut broker.connection;
    let waits = |offset| fetch_request("t", offset, LONG_MS);
    // The request has no wait time.
    connection.ask(&fetch_request("t", 1, 0), 12);
    connection.ask(&fetch_request("t", 1, -5), 12);
    // The request has no partitions.
    connection.ask(&FetchRequest { topics: vec![], ..waits(1) }, 12);
    // There are enough bytes, and with `min_bytes=0` none are enough.
    assert!(!records_of(&connection.ask(&waits(0), 12).responses[0].partitions[0]).is_empty());
    connection.ask(&FetchRequest { min_bytes: 0, ..waits(1) }, 12);
    // One partition has an error, the others have no records.
    let mut request = waits(1);
    request.topics.extend(fetch_request("none", 0, 0).topics);
    let response = connection.ask(&request, 12);
    let wrong = response.responses.iter().find(|topic| &*topic.topic == "none").unwrap();
    assert_eq!(wrong.partitions[0].error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    // The client's log has diverged.
    let mut request = waits(1);
    request.topics[0].partitions[0].fetch_offset = Offset(9);
    request.topics[0].partitions[0].last_fetched_epoch = LeaderEpoch(0);
    let response = connection.ask(&request, 12);
    let diverging = &response.responses[0].partitions[0];
    assert!(diverging.error_code.is_none() && records_of(diverging).is_empty());
    assert_eq!(diverging.diverging_epoch.end_offset, Offset(1));
}

#[test]
fn a_fetch_waits_for_its_bytes_and_then_takes_what_there_is() {
    let mut broker = Broker::with_topic(&[]);
    let bytes = batch(&[1]).len();
    let mut consumer = broker.process.connect();
    let request = |wait, batches: usize| FetchRequest {
        min_bytes: (batches * bytes) as i32,
        ..fetch_request("t", 0, wait)
    };
    consumer.send(&request(LONG_MS, 3), 12);
    for _ in 0..3 {
        assert!(broker.produce("t", batch(&[1])).error_code.is_none());
    }
    let response = consumer.receive::<FetchRequest>(12);
    assert_eq!(records_of(&response.responses[0].partitions[0]).len(), 3 * bytes);
    // There are never enough bytes, so the response comes at the end of the wait with what is
    // available.
    let began = Instant::now();
    let response = consumer.ask(&request(300, 9), 12);
    assert!(began.elapsed() >= Duration::from_millis(300));
    assert_eq!(records_of(&response.responses[0].partitions[0]).len(), 3 * bytes);
}

#[test]
fn a_fetch_does_not_wait_for_bytes_that_it_cannot_return() {
    let mut broker = Broker::with_topic(&[("segment.bytes", "1048576")]);
    for _ in 0..3 {
        assert!(broker.produce("t", large(400_000)).error_code.is_none());
    }
    // The read ends at the partition's limit, and then at the end of the first segment.
    for limit in [1, 500_000, i32::MAX] {
        let mut request = fetch_request("t", 0, LONG_MS);
        (request.min_bytes, request.max_bytes) = (2_000_000, i32::MAX);
        request.topics[0].partitions[0].partition_max_bytes = limit;
        assert!(!records_of(&fetch(&mut broker.connection, &request)).is_empty(), "{limit}");
    }
}

/// Sends a fetch for the first partitions of `t` that waits for `min_bytes`.
fn await_bytes(broker: &Broker, partition_count: i32, min_bytes: usize) -> Connection {
    let partitions = (0..partition_count).map(|partition| fetch_partition(partition, 0)).collect();
    let (min_bytes, max_bytes) = (min_bytes as i32, i32::MAX);
    let mut consumer = broker.process.connect();
    consumer.send(
        &FetchRequest { min_bytes, max_bytes, max_wait_ms: LONG_MS, ..fetch_of(partitions) },
        12,
    );
    consumer
}

fn received_bytes(consumer: &mut Connection) -> usize {
    let response = consumer.receive::<FetchRequest>(12);
    response.responses[0].partitions.iter().map(|it| records_of(it).len()).sum()
}

#[test]
fn a_waiting_fetch_adds_up_the_bytes_of_its_partitions() {
    let mut broker = Broker::start(&[]);
    create(&mut broker.connection, "t", 5, &[]);
    let min_bytes = 40 * batch(&[1]).len();
    let mut consumer = await_bytes(&broker, 5, min_bytes);
    for index in 0..40 {
        let mut request = produce_request("t", batch(&[1]), -1);
        request.topic_data[0].partition_data[0].index.0 = index % 5;
        broker.connection.ask(&request, 12);
    }
    assert_eq!(received_bytes(&mut consumer), min_bytes);
}

#[test]
fn a_wait_for_bytes_ends_at_the_limit_of_a_partition_and_at_the_end_of_a_segment() {
    for (segment_bytes, expected) in [("104857600", 1 << 20), ("1048576", 2 * large(400_000).len())]
    {
        let mut broker = Broker::with_topic(&[("segment.bytes", segment_bytes)]);
        let mut consumer = await_bytes(&broker, 1, 2_000_000);
        for _ in 0..3 {
            assert!(broker.produce("t", large(400_000)).error_code.is_none());
        }
        assert_eq!(received_bytes(&mut consumer), expected, "segment.bytes={segment_bytes}");
    }
}

#[test]
fn a_wait_for_bytes_ends_when_the_counted_records_are_deleted() {
    let mut broker = Broker::with_topic(&[]);
    for (topic_stays, expected) in
        [(true, ErrorCode::OFFSET_OUT_OF_RANGE), (false, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)]
    {
        let offset = i64::from(!topic_stays);
        let mut consumer = broker.process.connect();
        consumer
            .send(&FetchRequest { min_bytes: 1 << 19, ..fetch_request("t", offset, LONG_MS) }, 12);
        assert!(broker.produce("t", batch(&[1])).error_code.is_none());
        let code = if topic_stays {
            broker.delete_records("t", 1).error_code
        } else {
            broker.delete_topic("t")
        };
        assert!(code.is_none());
        let response = consumer.receive::<FetchRequest>(12);
        assert_eq!(response.responses[0].partitions[0].error_code, expected);
    }
}

#[test]
fn a_reader_of_committed_records_counts_a_transaction_when_it_ends() {
    let mut broker = Broker::start(&["transaction.partition.verification.enable=false"]);
    broker.create("t", &[]);
    let records = batch_with(transactional_options(7, 0, 0), &[now_ms(); 20]);
    let mut consumer = broker.process.connect();
    let min_bytes = records.len() as i32;
    consumer.send(
        &FetchRequest { min_bytes, isolation_level: 1, ..fetch_request("t", 0, LONG_MS) },
        12,
    );
    assert!(produce_in_transaction(&mut broker.connection, ("id", "t"), records, 11).is_none());
    assert!(write_abort_marker(&mut broker.connection, "t", 7, 0).is_none());
    let response = consumer.receive::<FetchRequest>(12);
    let partition = &response.responses[0].partitions[0];
    assert_eq!(Batches::new(&records_of(partition)).count(), 2);
    assert_eq!(partition.aborted_transactions.as_ref().map(Vec::len), Some(1));
}

/// One large batch must not block a partition, and many must not fill the client's memory.
#[test]
fn only_the_first_partition_with_records_may_exceed_the_limits() {
    let mut broker = Broker::start(&[]);
    create(&mut broker.connection, "t", 4, &[]);
    let stored = batch(&[1; 100]);
    for partition in 1..4 {
        let mut request = produce_request("t", stored.clone(), -1);
        request.topic_data[0].partition_data[0].index.0 = partition;
        broker.connection.ask(&request, 12);
    }
    let sizes = |broker: &mut Broker, request: &FetchRequest| {
        let response = broker.connection.ask(request, 12);
        let partitions = &response.responses[0].partitions;
        let sizes = partitions.iter().map(|p| (p.partition_index.0, records_of(p).len()));
        sizes.collect::<Vec<_>>()
    };
    let all: Vec<FetchPartition> = (0..4).map(|partition| fetch_partition(partition, 0)).collect();
    // Partition 0 is empty, so 1 is the first with records, and it uses up the response's limit.
    let tight = FetchRequest { max_bytes: 10, ..fetch_of(all.clone()) };
    assert_eq!(sizes(&mut broker, &tight), [(0, 0), (1, stored.len()), (2, 0), (3, 0)]);
    // Only the first partition may exceed its own limit.
    let small = |mut partition: FetchPartition| {
        partition.partition_max_bytes = 10;
        partition
    };
    let each = sizes(&mut broker, &fetch_of(all.into_iter().map(small).collect()));
    assert_eq!(each[1].1, stored.len());
    assert!(each[2].1 <= 10 && each[3].1 <= 10, "{each:?}");
    // In the order of the request.
    let backwards: Vec<_> = [3, 1].map(|partition| fetch_partition(partition, 0)).into();
    let backwards = FetchRequest { max_bytes: 10, ..fetch_of(backwards) };
    assert_eq!(sizes(&mut broker, &backwards), [(3, stored.len()), (1, 0)]);
}

/// Read-committed consumers always expect the list, and other consumers do not.
#[test]
fn aborted_transactions_are_a_list_for_readers_of_committed_records_only() {
    let mut broker = Broker::with_topic(&[]);
    broker.produce("t", batch(&[1, 2]));
    for version in [4, 11, 12] {
        let all = broker.connection.ask(&fetch_request("t", 0, 0), version);
        let committed = FetchRequest { isolation_level: 1, ..fetch_request("t", 0, 0) };
        let committed = broker.connection.ask(&committed, version);
        let (all, committed) =
            (&all.responses[0].partitions[0], &committed.responses[0].partitions[0]);
        assert_eq!(all.aborted_transactions, None);
        assert_eq!(committed.aborted_transactions, Some(vec![]));
        assert_eq!(committed.last_stable_offset, Offset(2));
        assert_eq!(records_of(all), records_of(committed));
    }
}

/// Such records are sent from their files, between parts of the response that are not.
#[test]
fn large_records_of_several_partitions_arrive_intact() {
    let mut broker = Broker::start(&[]);
    let topics = [("a", 900_000), ("b", 1_000), ("c", 200_000), ("d", 900_000)];
    let mut request = FetchRequest { max_bytes: 64 << 20, ..fetch_request("a", 0, 0) };
    request.topics.clear();
    for (topic, value_bytes) in topics {
        broker.create(topic, &[]);
        for _ in 0..8 {
            assert!(broker.produce(topic, large(value_bytes)).error_code.is_none());
        }
        let mut wanted = fetch_request(topic, 1, 0).topics.remove(0);
        wanted.partitions[0].partition_max_bytes = 16 << 20;
        request.topics.push(wanted);
    }
    // The response exceeds the socket's buffer.
    for version in [11, 12] {
        let response = broker.connection.ask(&request, version);
        assert_eq!(response.responses.len(), topics.len());
        for topic in response.responses {
            let records = records_of(&topic.partitions[0]);
            let batches = Batches::new(&records).inspect(|batch| batch.verify_crc().unwrap());
            let bases: Vec<i64> = batches.map(|batch| batch.base_offset().0).collect();
            assert_eq!(bases, [1, 2, 3, 4, 5, 6, 7], "{}", topic.topic);
        }
    }
}
