//! What Produce stores, rejects and acknowledges, against a real broker process over a raw socket.

use bytes::Bytes;
use milena_harness::process::broker::{
    Broker, batch, batch_with, corrupted, fetch_request, large, now_ms, produce, produce_request,
    unkeyed,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, ProducerId, Sequence, Timestamp};
use milena_protocol::record::batch::{HEADER_BYTES, patch};
use milena_protocol::record::compression::compress;
use milena_protocol::record::run::Batches;
use milena_protocol::record::{Batch, BatchBuilder, BatchOptions, Compression};

/// With acks=0 there is no response, so closing the connection is how the producer learns of a
/// failure.
#[test]
fn acks_0_says_nothing_and_closes_on_failure() {
    let mut broker = Broker::with_topic(&[]);
    broker.connection.send(&produce_request("t", batch(&[1]), 0), 12);
    assert_eq!(broker.list("t", -1).offset, Offset(1));
    broker.connection.send(&produce_request("t", corrupted(&batch(&[1])), 0), 12);
    assert_eq!(broker.connection.frame(), None);
}

#[test]
fn a_bad_batch_is_rejected_with_its_code_and_nothing_is_stored() {
    let mut broker = Broker::with_topic(&[("max.message.bytes", "1000")]);
    let good = batch(&[1]);
    let twice = Bytes::from([good.as_ref(), good.as_ref()].concat());
    let transactional =
        batch_with(BatchOptions { is_transactional: true, ..Default::default() }, &[1]);
    let control = batch_with(BatchOptions { is_control: true, ..Default::default() }, &[1]);
    let with_magic = |magic: u8| {
        let mut bytes = good.to_vec();
        bytes[16] = magic;
        Bytes::from(bytes)
    };
    let cases = [
        (corrupted(&good), ErrorCode::CORRUPT_MESSAGE),
        (good.slice(..good.len() - 1), ErrorCode::INVALID_RECORD),
        (good.slice(..5), ErrorCode::INVALID_RECORD),
        (twice, ErrorCode::INVALID_RECORD),
        (large(2000), ErrorCode::MESSAGE_TOO_LARGE),
        (transactional, ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
        (control, ErrorCode::INVALID_RECORD),
        (with_magic(0), ErrorCode::INVALID_RECORD),
        (with_magic(1), ErrorCode::INVALID_RECORD),
        (with_magic(3), ErrorCode::CORRUPT_MESSAGE),
        (with_magic(0xff), ErrorCode::CORRUPT_MESSAGE),
        (Bytes::new(), ErrorCode::INVALID_RECORD),
        (batch(&[i64::MAX - 1]), ErrorCode::INVALID_TIMESTAMP),
    ];
    for (bad, code) in cases {
        let response = broker.produce("t", bad);
        assert_eq!(response.error_code, code, "{response:?}");
        assert_eq!(response.base_offset, Offset::NONE);
    }
    let response = produce(&mut broker.connection, "t", good.clone(), 5);
    assert_eq!(response.error_code, ErrorCode::INVALID_REQUIRED_ACKS);
    let response = broker.produce("nowhere", good.clone());
    assert_eq!(response.error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    assert_eq!(broker.list("t", -1).offset, Offset::ZERO);
    assert_eq!(broker.produce("t", good).base_offset, Offset::ZERO);
}

#[test]
fn bad_records_are_named() {
    let mut broker = Broker::start(&[]);
    broker.create("compacted", &[("cleanup.policy", "compact")]);
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(Timestamp(1), Some(b"k"), Some(b"v"), &[]);
    builder.append(Timestamp(1), None, Some(b"v"), &[]);
    let response = broker.produce("compacted", builder.build().unwrap());
    assert_eq!(response.error_code, ErrorCode::INVALID_RECORD);
    let named: Vec<i32> = response.record_errors.iter().map(|error| error.batch_index).collect();
    assert_eq!(named, [1]);
    assert!(response.error_message.is_some());
}

#[test]
fn log_append_time_is_stamped_by_the_broker() {
    let mut broker = Broker::with_topic(&[("message.timestamp.type", "LogAppendTime")]);
    let response = broker.produce("t", batch(&[5]));
    assert!(response.log_append_time_ms > Timestamp(1_600_000_000_000));
    let records = broker.fetch("t", 0).records.unwrap().0;
    let stored = Batches::new(&records).next().unwrap();
    assert_eq!(stored.max_timestamp(), response.log_append_time_ms);
    stored.verify_crc().unwrap();
}

/// With `flush.messages=1`, a record sent with acks=1 must not stay invisible.
#[test]
fn durable_records_become_visible_whatever_the_acks() {
    let mut broker = Broker::start(&[]);
    broker.create("durable", &[("flush.messages", "1")]);
    assert!(produce(&mut broker.connection, "durable", batch(&[1]), 1).error_code.is_none());
    let response = broker.connection.ask(&fetch_request("durable", 0, 15_000), 12);
    assert!(!response.responses[0].partitions[0].records.clone().unwrap().0.is_empty());
    assert!(broker.produce("durable", batch(&[2])).error_code.is_none());
    assert_eq!(broker.list("durable", -1).offset, Offset(2));
}

/// Returns the batch with modified records, compressed with a codec and with a valid checksum.
fn with_records(batch: &Bytes, codec: Compression, change: impl Fn(&mut Vec<u8>)) -> Bytes {
    let (parsed, _) = Batch::parse(batch).unwrap();
    let mut records = parsed.records_bytes().to_vec();
    change(&mut records);
    with_encoded(batch, codec, &compress(codec, None, &records).unwrap())
}

/// Returns the batch with other records, which are compressed already.
fn with_encoded(batch: &Bytes, codec: Compression, records: &[u8]) -> Bytes {
    let (parsed, _) = Batch::parse(batch).unwrap();
    let mut bytes = [&batch[..HEADER_BYTES], records].concat();
    let length = (bytes.len() - 12) as i32;
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    patch::stamp(&mut bytes, parsed.attributes().with_codec(codec), parsed.max_timestamp());
    Bytes::from(bytes)
}

/// Returns the batch with other bytes in its header and a valid checksum.
fn with_header(batch: &Bytes, position: usize, value: &[u8]) -> Bytes {
    let mut bytes = batch.to_vec();
    bytes[position..position + value.len()].copy_from_slice(value);
    let (parsed, _) = Batch::parse(batch).unwrap();
    patch::stamp(&mut bytes, parsed.attributes(), parsed.max_timestamp());
    Bytes::from(bytes)
}

const CODECS: [Compression; 5] = [
    Compression::None,
    Compression::Gzip,
    Compression::Snappy,
    Compression::Lz4,
    Compression::Zstd,
];

/// Otherwise, producing would look successful for ever.
#[test]
fn acks_0_to_an_unknown_topic_closes_the_connection() {
    let mut broker = Broker::start(&[]);
    broker.connection.send(&produce_request("none", batch(&[1]), 0), 12);
    assert_eq!(broker.connection.frame(), None);
}

/// A topic with one replica and `min.insync.replicas=2` can still be written and read.
#[test]
fn more_replicas_in_sync_than_there_are_is_all_of_them() {
    let mut broker = Broker::with_topic(&[("min.insync.replicas", "2")]);
    assert!(broker.produce("t", batch(&[1])).error_code.is_none());
    assert!(produce(&mut broker.connection, "t", batch(&[2]), 1).error_code.is_none());
    assert_eq!(broker.fetch("t", 0).high_watermark, Offset(2));
    assert_eq!(broker.list("t", -1).offset, Offset(2));
}

/// A batch with a wrong header must be rejected, because every consumer would fail on it.
#[test]
fn one_valid_batch_of_the_current_format_is_required() {
    let mut broker = Broker::with_topic(&[]);
    let good = batch(&[1, 2]);
    let producer = BatchOptions {
        producer_id: ProducerId(5),
        base_sequence: Sequence::NONE,
        ..Default::default()
    };
    let bad = [
        ("base offset", with_header(&good, 0, &7i64.to_be_bytes())),
        ("last offset delta", with_header(&good, 23, &5i32.to_be_bytes())),
        ("count", with_header(&good, 57, &3i32.to_be_bytes())),
        ("count of none", with_header(&good, 57, &0i32.to_be_bytes())),
        ("negative count", with_header(&good, 57, &(-1i32).to_be_bytes())),
        ("no sequence", batch_with(producer, &[1])),
        ("no records", with_records(&good, Compression::None, Vec::clear)),
    ];
    for (what, bad) in bad {
        let response = broker.produce("t", bad);
        assert_eq!(response.error_code, ErrorCode::INVALID_RECORD, "{what}: {response:?}");
    }
    let mut request = produce_request("t", good, -1);
    request.topic_data[0].partition_data[0].records = None;
    let response = broker.connection.ask(&request, 12);
    let response = &response.responses[0].partition_responses[0];
    assert_eq!(response.error_code, ErrorCode::INVALID_RECORD);
    assert_eq!(broker.list("t", -1).offset, Offset::ZERO);
}

/// Modifies the records of a batch.
type BatchMutation = fn(&mut Vec<u8>);
/// The position of the first record's offset delta, after three fields of one byte each.
const OFFSET_DELTA: usize = 3;

/// A batch with a valid header but invalid records must be rejected, because it would break every
/// consumer.
#[test]
fn every_record_is_looked_at_in_every_codec() {
    let mut broker = Broker::with_topic(&[]);
    let good = batch(&[1, 1]);
    for (codec, stored) in CODECS.into_iter().zip(0..) {
        let changes: [(&str, BatchMutation); 4] = [
            ("offset delta", |records| records[OFFSET_DELTA] = 8),
            ("record length", |records| records[0] += 2),
            ("bytes missing", |records| records.truncate(records.len() - 1)),
            ("bytes too many", |records| records.push(0)),
        ];
        for (what, change) in changes {
            let response = broker.produce("t", with_records(&good, codec, change));
            let code = response.error_code;
            assert_eq!(code, ErrorCode::INVALID_RECORD, "{codec:?} {what}: {response:?}");
        }
        let whole = broker.produce("t", with_records(&good, codec, |_| ()));
        assert_eq!(whole.base_offset, Offset(2 * stored), "{codec:?}: {whole:?}");
    }
}

#[test]
fn what_cannot_be_decompressed_is_rejected() {
    let mut broker = Broker::with_topic(&[]);
    let good = batch(&[1]);
    for codec in &CODECS[1..] {
        let (parsed, _) = Batch::parse(&good).unwrap();
        let mut bytes = good.to_vec();
        patch::stamp(&mut bytes, parsed.attributes().with_codec(*codec), Timestamp(1));
        let response = broker.produce("t", bytes.into());
        assert!(!response.error_code.is_none(), "{codec:?}");
    }
    assert_eq!(broker.list("t", -1).offset, Offset::ZERO);
}

/// The bounds keep a wrong clock from blocking retention and keep old records out. Records without
/// a timestamp are still accepted.
#[test]
fn timestamps_are_kept_within_the_topics_bounds() {
    let mut broker = Broker::start(&[]);
    let bounds =
        [("message.timestamp.before.max.ms", "60000"), ("message.timestamp.after.max.ms", "60000")];
    broker.create("bounded", &bounds);
    broker.create("free", &[]);
    let now = now_ms();
    let hour = 3_600_000;
    let bad = [now - 120_000, now + 120_000];
    for timestamp in bad {
        let response = broker.produce("bounded", batch(&[now, timestamp]));
        assert_eq!(response.error_code, ErrorCode::INVALID_TIMESTAMP);
        let named: Vec<i32> =
            response.record_errors.iter().map(|error| error.batch_index).collect();
        assert_eq!(named, [1]);
    }
    for timestamp in [now - 30_000, now + 30_000, -1] {
        assert!(broker.produce("bounded", batch(&[timestamp])).error_code.is_none());
    }
    // By default, any past timestamp is accepted, and up to an hour in the future.
    for (timestamp, taken) in [(1, true), (now + hour / 2, true), (now + 2 * hour, false)] {
        assert_eq!(broker.produce("free", batch(&[timestamp])).error_code.is_none(), taken);
    }
}

#[test]
fn batch_validation_checks_the_checksum_but_no_record() {
    let mut broker = Broker::start(&["milena.record.validation=batch"]);
    broker.create("t", &[]);
    let good = batch(&[1, 1]);
    assert_eq!(broker.produce("t", corrupted(&good)).error_code, ErrorCode::CORRUPT_MESSAGE);
    let invalid = with_records(&good, Compression::None, |records| records[OFFSET_DELTA] = 8);
    assert_eq!(broker.produce("t", invalid).error_code, ErrorCode::NONE);
}

/// Returns an LZ4 frame with a header that declares linked blocks.
fn linked(frame: &[u8]) -> Vec<u8> {
    [&frame[..4], &[0x40, 0x40, 0xc0], &frame[7..]].concat()
}

#[test]
fn a_batch_at_the_size_limit_may_grow_when_it_is_compressed_again() {
    let squares: Vec<String> = (0..2000).map(|it| format!("square {}", it * it)).collect();
    let original = unkeyed(1, squares.join(", ").as_bytes());
    let dense = compress(Compression::Lz4, Some(12), &original[HEADER_BYTES..]).unwrap();
    let sent = with_encoded(&original, Compression::Lz4, &linked(&dense));
    let limit_bytes = sent.len();
    let limit = limit_bytes.to_string();
    let mut broker = Broker::with_topic(&[("max.message.bytes", limit.as_str())]);
    assert_eq!(broker.produce("t", sent).error_code, ErrorCode::NONE);
    assert!(broker.fetch("t", 0).records.unwrap().0.len() > limit_bytes);
}

/// Each encoding is valid, but stops either the Java client or librdkafka.
#[test]
fn records_that_a_client_could_not_read_are_compressed_again() {
    use Compression::{Gzip, Lz4, Snappy};

    let mut broker = Broker::with_topic(&[]);
    let original = batch(&[1, 2]);
    let plain = &original[HEADER_BYTES..];
    let encode = |codec, plain: &[u8]| compress(codec, None, plain).unwrap();
    let in_two = |codec| [encode(codec, &plain[..5]), encode(codec, &plain[5..])].concat();
    let lz4 = encode(Lz4, plain);
    for (what, codec, records) in [
        ("linked blocks", Lz4, linked(&lz4)),
        ("an empty block", Lz4, [&lz4[..7], &[0, 0, 0, 0x80], &lz4[7..]].concat()),
        ("two streams", Snappy, in_two(Snappy)),
        ("two members", Gzip, in_two(Gzip)),
    ] {
        let produced = broker.produce("t", with_encoded(&original, codec, &records));
        assert_eq!(produced.error_code, ErrorCode::NONE, "{what}");
        let stored = broker.fetch("t", produced.base_offset.0).records.unwrap().0;
        let stored = Batch::parse(&stored).unwrap().0;
        stored.verify_crc().unwrap();
        assert_eq!(stored.records_bytes(), encode(codec, plain), "{what}");
    }
}
