//! Compacted topics over Kafka's protocol, against a real broker process.

#[path = "../../../storage/tests/support/refusal.rs"]
mod refusal;

use milena_harness::process::broker::{
    Broker, batch, idempotent_options, in_parallel, keyed, keyed_with, now_ms, records_of, unkeyed,
    until,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;
use milena_protocol::record::batch::Batch;
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;
use refusal::{optional_calls_of_a_process, rejected};

const FAST: [&str; 2] = ["log.cleaner.backoff.ms=20", "log.retention.check.interval.ms=20"];

const COMPACTED: [(&str, &str); 6] = [
    ("cleanup.policy", "compact"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("segment.bytes", "1048576"),
    ("segment.ms", "100"),
    ("max.compaction.lag.ms", "100"),
    ("file.delete.delay.ms", "0"),
];

fn text(bytes: Option<&[u8]>) -> String {
    String::from_utf8(bytes.unwrap().to_vec()).unwrap()
}

/// Reads every record of a topic from the beginning, as a consumer does.
fn consume(broker: &mut Broker, topic: &str) -> Vec<(i64, String, String)> {
    let end = broker.list(topic, -1).offset;
    let (mut found, mut at) = (Vec::new(), Offset(0));
    while at < end {
        let response = broker.fetch(topic, at.0);
        assert!(response.error_code.is_none());
        let records = records_of(&response);
        for batch in Batches::new(&records) {
            batch.verify_crc().unwrap();
            collect(&batch, &mut found);
            at = at.max(batch.next_offset());
        }
    }
    found
}

fn collect(batch: &Batch<'_>, found: &mut Vec<(i64, String, String)>) {
    for record in Records::new(batch.records_bytes(), batch.record_count()) {
        let record = record.unwrap();
        let offset = batch.base_offset().plus(i64::from(record.offset_delta));
        found.push((offset.0, text(record.key), text(record.value)));
    }
}

/// Compaction keeps each key's last value at its offset, and is not repeated after each restart.
#[test]
fn a_compacted_topic_converges_to_one_value_per_key() {
    write_compact_and_recover();
}

/// On an old kernel, a network file system or in a sandbox, some system calls fail. Reads and
/// compaction must still work, and the directory must stay online.
#[test]
fn a_broker_that_is_rejected_calls_keeps_its_records() {
    in_parallel(optional_calls_of_a_process(), |(name, rejections)| {
        rejected(&rejections, write_compact_and_recover);
        println!("passed without {name}");
    });
}

fn write_compact_and_recover() {
    let mut broker = Broker::start(&FAST);
    assert!(broker.create("table", &COMPACTED).is_none());
    for round in 0..20 {
        let records = Vec::from_iter((0..10).map(|key| format!("k{key}={round}-{key}")));
        broker.produce("table", keyed(&records));
    }
    let expected =
        Vec::from_iter((0..10).map(|key| (190 + key, format!("k{key}"), format!("19-{key}"))));
    until("one value per key", || consume(&mut broker, "table").len() == expected.len());
    assert_eq!(consume(&mut broker, "table"), expected);
    assert_eq!(broker.list("table", -1).offset, Offset(200));
    let mut broker = broker.restart(&FAST);
    assert_eq!(consume(&mut broker, "table"), expected);
    assert_eq!(broker.list("table", -2).offset, Offset(0), "retention by age deletes nothing");
}

/// Reads every record of a topic like a consumer that continues after the offset of its last
/// record.
fn consume_by_records(broker: &mut Broker, topic: &str) -> Vec<(i64, String, String)> {
    let end = broker.list(topic, -1).offset.0;
    let (mut found, mut at) = (Vec::new(), 0);
    while at < end {
        let mut given = Vec::new();
        for batch in Batches::new(&records_of(&broker.fetch(topic, at))) {
            collect(&batch, &mut given);
        }
        given.retain(|(offset, ..)| *offset >= at);
        let last = given.last().map(|(offset, ..)| *offset);
        at = 1 + last.unwrap_or_else(|| panic!("no record from {at} on, of {end}"));
        found.append(&mut given);
    }
    found
}

/// Clients that continue after the offset of their last record (kafka-go, kafkajs) must not request
/// the same offset for ever if compaction has emptied its segment.
#[test]
fn a_consumer_that_counts_records_gets_through_a_compacted_topic() {
    let mut broker = Broker::start(&FAST);
    assert!(broker.create("table", &COMPACTED).is_none());
    // Each batch is the last one of a producer, so compaction has to keep it.
    let write = |broker: &mut Broker, producer: i64, records: usize, value: &str| {
        let records = Vec::from_iter((0..records).map(|index| format!("k{}={value}", index % 10)));
        let batch = keyed_with(idempotent_options(producer, 0, 0), now_ms(), &records);
        assert!(broker.produce("table", batch).error_code.is_none());
    };
    for producer in 0..40 {
        write(&mut broker, 1000 + producer, 100, &"v".repeat(1000));
    }
    write(&mut broker, 2000, 10, "last");
    let expected: Vec<(i64, String, String)> =
        (0..10).map(|key| (4000 + key, format!("k{key}"), "last".to_owned())).collect();
    until("one value per key", || consume_by_records(&mut broker, "table") == expected);
    let mut broker = broker.restart(&FAST);
    assert_eq!(consume_by_records(&mut broker, "table"), expected);
}

/// Records without a key are rejected, and retention does not delete records of a `compact`-only
/// topic.
#[test]
fn a_compacted_topic_rejects_what_it_cannot_keep() {
    let mut broker = Broker::start(&FAST);
    assert!(broker.create("table", &[("cleanup.policy", "compact")]).is_none());
    let rejected = broker.produce("table", unkeyed(now_ms(), b"v"));
    assert_eq!(rejected.error_code, ErrorCode::INVALID_RECORD);
    assert!(broker.produce("table", batch(&[now_ms()])).error_code.is_none());
    assert_eq!(broker.delete_records("table", -1).error_code, ErrorCode::POLICY_VIOLATION);
}
