//! Benchmarks of the functions that every record passes: `cargo bench -p milena-micro-benches`.

use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use milena_protocol::api::fetch::{FetchPartitionResponse, FetchResponse, FetchTopicResponse};
use milena_protocol::api::produce::{ProducePartitionData, ProduceRequest, ProduceTopicData};
use milena_protocol::codec::{Reader, Records, Writer};
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::message::Message;
use milena_protocol::record::batch::TimestampType;
use milena_protocol::record::compression::decompress;
use milena_protocol::record::validate::{MAX_PLAIN_BYTES, Rules, Scratch, validate};
use milena_protocol::record::{Batch, BatchBuilder, BatchOptions, Compression};
use milena_storage::{
    AppendContext, AppendOrigin, DirectoryOptions, LogConfig, LogDirectory, ReadLimit, RealDisk,
};

const NOW: Timestamp = Timestamp(1_700_000_000_000);
const CODECS: [Compression; 5] = [
    Compression::None,
    Compression::Gzip,
    Compression::Snappy,
    Compression::Lz4,
    Compression::Zstd,
];
/// The number of records in a batch of about 16 kB, the Java producer's default size.
const RECORDS: usize = 150;
const PARTITIONS: i32 = 12;
/// The size at which a log is emptied, outside the measured time.
const LOG_BYTES: usize = 128 << 20;

/// Builds a batch of JSON records of about 100 bytes.
fn build_batch(records: usize, compression: Compression) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions { compression, ..Default::default() });
    for number in 0..records as u64 {
        let id = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let page = "https://shop.example.com/products";
        let value =
            format!(r#"{{"id":"{id:016x}","type":"page_view","page":"{page}/{number:08}"}}"#);
        builder.append(NOW, None, Some(value.as_bytes()), &[]);
    }
    builder.build().expect("the default level is valid")
}

fn batches(criterion: &mut Criterion) {
    let rules = Rules {
        now: NOW,
        timestamp_type: TimestampType::CreateTime,
        before_max_ms: i64::MAX,
        after_max_ms: 3_600_000,
        is_compacted: false,
        max_plain_record_bytes: MAX_PLAIN_BYTES,
        walk_records: true,
    };
    let mut group = criterion.benchmark_group("batch");
    // All rates are in uncompressed bytes.
    group.throughput(Throughput::Bytes(build_batch(RECORDS, Compression::None).len() as u64));
    let (mut scratch, mut plain) = (Scratch::default(), Vec::new());
    for codec in CODECS {
        let bytes = build_batch(RECORDS, codec);
        let (batch, _) = Batch::parse(&bytes).expect("the builder's batch is valid");
        group.bench_function(format!("validate/{}", codec.name()), |bencher| {
            bencher
                .iter(|| validate(black_box(&batch), &rules, &mut scratch).expect("it is valid"));
        });
        if codec == Compression::None {
            group.bench_function("crc", |bencher| bencher.iter(|| black_box(&batch).verify_crc()));
            continue;
        }
        group.bench_function(format!("decompress/{}", codec.name()), |bencher| {
            let records = batch.records_bytes();
            bencher.iter(|| decompress(codec, black_box(records), MAX_PLAIN_BYTES, &mut plain));
        });
    }
    group.finish();
}

fn log(criterion: &mut Criterion) {
    let root = tempfile::tempdir().expect("a temporary directory can be created");
    let options = DirectoryOptions::new(NodeId(1));
    let directory = LogDirectory::open(root.path(), options, Arc::new(RealDisk));
    let directory = directory.expect("the directory is empty");
    let context =
        AppendContext { leader_epoch: LeaderEpoch(0), now: NOW, origin: AppendOrigin::Client };
    let mut group = criterion.benchmark_group("log");
    for (records, partition) in [1, RECORDS, 8000].into_iter().zip(0..) {
        let (id, partition) = (Uuid::from_u128(1 << 64), PartitionIndex(partition));
        let log = directory.open_log("bench", id, partition, LogConfig::default());
        let mut log = log.expect("the log is new");
        let batch = build_batch(records, Compression::None);
        let batches_per_log = (LOG_BYTES / batch.len()) as u64;
        group.throughput(Throughput::Bytes(batch.len() as u64));
        group.bench_function(format!("append/{records} records"), |bencher| {
            bencher.iter_custom(|iterations| {
                let mut elapsed = Duration::ZERO;
                for done in (0..iterations).step_by(batches_per_log as usize) {
                    log.truncate_fully_and_start_at(Offset::ZERO, NOW).expect("the disk works");
                    let began_at = Instant::now();
                    for _ in 0..batches_per_log.min(iterations - done) {
                        log.append_as_leader(&batch, context).expect("the disk works");
                    }
                    elapsed += began_at.elapsed();
                }
                elapsed
            });
        });
        log.truncate_fully_and_start_at(Offset::ZERO, NOW).expect("the disk works");
        for _ in 0..100 {
            log.append_as_leader(&batch, context).expect("the disk works");
        }
        let reader = log.reader();
        let end = reader.offsets().log_end_offset;
        let mut offsets = (0..end.0).step_by(records).map(Offset).cycle();
        group.throughput(Throughput::Elements(1));
        group.bench_function(format!("read/{records} records"), |bencher| {
            bencher.iter(|| {
                let from = offsets.next().unwrap_or(Offset::ZERO);
                reader.read(from, ReadLimit::new(end, 1 << 20)).expect("the offset exists")
            });
        });
    }
    group.finish();
}

fn messages(criterion: &mut Criterion) {
    let records = Some(Records(build_batch(RECORDS, Compression::None)));
    let indexes = || (0..PARTITIONS).map(PartitionIndex);
    let partition_data =
        indexes().map(|index| ProducePartitionData { index, records: records.clone() }).collect();
    let topic_data = vec![ProduceTopicData { partition_data, ..Default::default() }];
    let request = ProduceRequest { topic_data, ..Default::default() };
    message(criterion, "produce request", &request, 13);
    let partitions = indexes().map(|partition_index| FetchPartitionResponse {
        partition_index,
        records: records.clone(),
        ..Default::default()
    });
    let responses =
        vec![FetchTopicResponse { partitions: partitions.collect(), ..Default::default() }];
    message(criterion, "fetch response", &FetchResponse { responses, ..Default::default() }, 17);
}

fn message<M: Message>(criterion: &mut Criterion, name: &str, message: &M, version: i16) {
    let encode = || {
        let mut writer = Writer::new();
        black_box(message).write(&mut writer, version);
        writer
    };
    let bytes = encode().into_bytes().expect("the message is valid");
    criterion.bench_function(&format!("{name}/encode"), |bencher| {
        bencher.iter(|| encode().into_chunks());
    });
    criterion.bench_function(&format!("{name}/decode"), |bencher| {
        bencher.iter(|| M::read(&mut Reader::new(bytes.clone()), version).expect("it is valid"));
    });
}

criterion_group!(hot_paths, batches, log, messages);
criterion_main!(hot_paths);
