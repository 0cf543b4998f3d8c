//! The effect of a topic's configuration on its records, against a real broker process.

use bytes::Bytes;
use milena_harness::process::broker::{
    Broker, TOPIC, batch, batch_with, compressed, idempotent, large, now_ms, records_of, unkeyed,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::HEADER_BYTES;
use milena_protocol::record::compression::{Compression, decompress};
use milena_protocol::record::run::Batches;
use milena_protocol::record::{Batch, BatchOptions};

/// Returns the codec and the decompressed records of the batch at an offset.
fn stored(broker: &mut Broker, topic: &str, offset: Offset) -> (Compression, Vec<u8>) {
    let records = records_of(&broker.fetch(topic, offset.0));
    let (batch, _) = Batch::parse(&records).unwrap();
    batch.verify_crc().unwrap();
    assert_eq!(batch.base_offset(), offset);
    let codec = batch.attributes().codec().unwrap();
    let mut plain = Vec::new();
    decompress(codec, batch.records_bytes(), 1 << 20, &mut plain).unwrap();
    (codec, plain)
}

fn in_codec(codec: Compression) -> Bytes {
    batch_with(BatchOptions { compression: codec, ..Default::default() }, &[7; 50])
}

#[test]
fn batches_are_stored_in_the_topics_codec() {
    let mut broker = Broker::start(&[]);
    let targets = [
        ("uncompressed", Compression::None),
        ("gzip", Compression::Gzip),
        ("snappy", Compression::Snappy),
        ("lz4", Compression::Lz4),
        ("zstd", Compression::Zstd),
    ];
    let plain = batch(&[7; 50])[HEADER_BYTES..].to_vec();
    for (name, target) in targets {
        assert!(broker.create(name, &[("compression.type", name)]).is_none());
        for (_, source) in targets {
            let response = broker.produce(name, in_codec(source));
            assert!(response.error_code.is_none(), "{source:?} to {target:?}: {response:?}");
            let (codec, records) = stored(&mut broker, name, response.base_offset);
            assert_eq!(codec, target, "from {source:?}");
            assert!(records == plain, "{source:?} to {target:?}");
        }
    }
    broker.create("producer", &[]);
    for (_, source) in targets {
        let at = broker.produce("producer", in_codec(source)).base_offset;
        assert_eq!(stored(&mut broker, "producer", at).0, source);
    }
}

/// A changed codec or level needs no restart, and a retry is not stored again because it is
/// compressed differently.
#[test]
fn a_changed_codec_counts_from_the_next_batch_on() {
    let mut broker = Broker::with_topic(&[]);
    let send = |sequence| idempotent(4, 0, sequence);
    assert_eq!(broker.produce("t", send(0)).base_offset, Offset(0));
    let gzip = [("compression.type", "gzip"), ("compression.gzip.level", "9")];
    assert!(broker.alter(TOPIC, "t", &gzip).is_none());
    assert_eq!(broker.produce("t", send(1)).base_offset, Offset(1));
    assert_eq!(stored(&mut broker, "t", Offset(1)).0, Compression::Gzip);
    assert_eq!(broker.produce("t", send(1)).base_offset, Offset(1));
    assert_eq!(broker.list("t", -1).offset, Offset(2));
}

#[test]
fn a_level_of_lz4_makes_batches_smaller() {
    let mut broker = Broker::start(&[]);
    let words: String =
        (0..20_000usize).map(|n| ["paid", "order", "amount"][n * n % 7 % 3]).collect();
    let batch = unkeyed(1, words.as_bytes());
    let sizes = ["9", "12"].map(|level| {
        let configs = [("compression.type", "lz4"), ("compression.lz4.level", level)];
        assert!(broker.create(level, &configs).is_none());
        assert!(broker.produce(level, batch.clone()).error_code.is_none());
        records_of(&broker.fetch(level, 0)).len()
    });
    assert!(sizes[1] < sizes[0] && sizes[0] < batch.len(), "{sizes:?} of {}", batch.len());
}

/// A malicious batch of a few kilobytes must not be stored as hundreds of megabytes.
#[test]
fn what_grows_beyond_the_topics_limit_is_too_large() {
    let mut broker = Broker::start(&[]);
    let limit = ("max.message.bytes", "100000");
    broker.create("plain", &[("compression.type", "uncompressed"), limit]);
    broker.create("gzip", &[("compression.type", "gzip"), limit]);
    let bomb = compressed(1, &vec![0; 10_000_000], &[]);
    assert!(bomb.len() < 10_000);
    let response = broker.produce("plain", bomb.clone());
    assert_eq!(response.error_code, ErrorCode::MESSAGE_TOO_LARGE);
    assert!(broker.produce("gzip", bomb).error_code.is_none());
}

/// A topic's size limit takes effect without a restart.
#[test]
fn the_largest_batch_is_the_topics_own() {
    let mut broker = Broker::start(&[]);
    let batch = large(5000);
    let (below, exact) = ((batch.len() - 1).to_string(), batch.len().to_string());
    broker.create("t", &[("max.message.bytes", &below)]);
    let rejected = broker.produce("t", batch.clone());
    assert_eq!(rejected.error_code, ErrorCode::MESSAGE_TOO_LARGE);
    assert!(broker.alter(TOPIC, "t", &[("max.message.bytes", &exact)]).is_none());
    assert!(broker.produce("t", batch).error_code.is_none());
}

/// The change needs no restart, and batches are marked with the right type.
#[test]
fn the_timestamp_type_can_be_changed() {
    let mut broker = Broker::with_topic(&[]);
    assert_eq!(broker.produce("t", batch(&[5, 6])).log_append_time_ms, Timestamp::NONE);
    let began = now_ms();
    assert!(broker.alter(TOPIC, "t", &[("message.timestamp.type", "LogAppendTime")]).is_none());
    // The topic's limits for timestamps apply only to those of producers.
    assert!(broker.alter(TOPIC, "t", &[("message.timestamp.before.max.ms", "1")]).is_none());
    for codec in [Compression::None, Compression::Lz4] {
        let response = broker.produce("t", in_codec(codec));
        assert!(response.log_append_time_ms.0 >= began, "{response:?}");
        let records = records_of(&broker.fetch("t", response.base_offset.0));
        let stored = Batches::new(&records).next().unwrap();
        stored.verify_crc().unwrap();
        assert_eq!(stored.max_timestamp(), response.log_append_time_ms);
        // Every record of the batch has that time, so the first is found.
        let found = broker.list("t", response.log_append_time_ms.0);
        assert_eq!(found.timestamp, response.log_append_time_ms);
    }
}

#[test]
fn bounds_of_time_can_be_changed() {
    let mut broker = Broker::with_topic(&[]);
    assert!(broker.produce("t", batch(&[1])).error_code.is_none());
    let bound = [("message.timestamp.before.max.ms", "1000")];
    assert!(broker.alter(TOPIC, "t", &bound).is_none());
    assert_eq!(broker.produce("t", batch(&[1])).error_code, ErrorCode::INVALID_TIMESTAMP);
    let future = now_ms() + 7_200_000;
    assert_eq!(broker.produce("t", batch(&[future])).error_code, ErrorCode::INVALID_TIMESTAMP);
    let bound = [("message.timestamp.after.max.ms", "86400000")];
    assert!(broker.alter(TOPIC, "t", &bound).is_none());
    assert!(broker.produce("t", batch(&[future])).error_code.is_none());
}
