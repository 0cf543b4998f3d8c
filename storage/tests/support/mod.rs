//! Shared test helpers: batches, directories, reading a log back.

#![allow(dead_code, reason = "each test binary uses its part")]

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_protocol::ids::{
    LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp,
    Uuid,
};
use milena_protocol::record::batch::Batch;
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};
use milena_protocol::record::control::{ControlType, end_transaction_marker};
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;
use milena_seeds::{Rng, quick_or_long};
use milena_storage::disk::FaultDisk;
use milena_storage::{
    AppendContext, AppendError, AppendInfo, AppendOrigin, CompactError, CompactionBudget,
    CompactionStats, DirectoryOptions, Disk, Log, LogConfig, LogDirectory, ReadLimit, RealDisk,
};
use tempfile::TempDir;

pub mod keyed;

pub const TOPIC: &str = "orders";
pub const TOPIC_ID: Uuid = Uuid::from_u128(0x1234_5678_9abc_def0_1234_5678_9abc_def0);
pub const PARTITION: PartitionIndex = PartitionIndex(0);
pub const NOW: Timestamp = Timestamp(1_700_000_000_000);

/// A directory without threads: the test does their work.
pub fn open_directory(path: &Path, disk: Arc<dyn Disk>) -> LogDirectory {
    let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
    LogDirectory::open(path, options, disk).unwrap()
}

pub fn open_log(directory: &LogDirectory, config: LogConfig) -> Log {
    directory.open_log(TOPIC, TOPIC_ID, PARTITION, config).unwrap()
}

/// Opens the directory and the log as a new process does.
pub fn start_log(root: &Path, disk: impl Disk, config: LogConfig) -> (LogDirectory, Log) {
    let directory = open_directory(root, Arc::new(disk));
    let log = open_log(&directory, config);
    (directory, log)
}

/// An empty log in a temporary directory.
pub fn new_log(config: LogConfig) -> (TempDir, LogDirectory, Log) {
    let root = tempfile::tempdir().unwrap();
    let (directory, log) = start_log(root.path(), RealDisk, config);
    (root, directory, log)
}

/// As [`new_log`], on a disk that the test can fail.
pub fn new_faulty_log(config: LogConfig) -> (TempDir, FaultDisk, LogDirectory, Log) {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    let (directory, log) = start_log(root.path(), disk.clone(), config);
    (root, disk, directory, log)
}

/// Runs one unthrottled pass of compaction.
pub fn compact_once(log: &Log, now: Timestamp) -> Result<Option<CompactionStats>, CompactError> {
    log.compaction().compact(&CompactionBudget::default(), now, &mut |_| true)
}

/// The entries of a directory whose names end with `suffix`, sorted.
pub fn files_ending_in(directory: &Path, suffix: &str) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut paths = Vec::from_iter(paths.filter(|path| path.to_str().unwrap().ends_with(suffix)));
    paths.sort();
    paths
}

pub fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "log")
}

/// Copies the content of a directory into an existing one.
pub fn copy_tree(from: &Path, to: &Path) {
    for path in files_ending_in(from, "") {
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() {
            std::fs::create_dir(&target).unwrap();
            copy_tree(&path, &target);
        } else {
            std::fs::copy(path, target).unwrap();
        }
    }
}

/// Implements methods of [`Disk`] by those of the field `inner`.
#[allow(unused_macros, reason = "each test binary uses its part")]
macro_rules! delegate {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $($argument: $type),*) -> $result { self.inner.$name($($argument),*) })*
    };
}

/// A batch of values, each a record of the given time.
pub fn batch_at(timestamp: Timestamp, values: &[Vec<u8>]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for value in values {
        builder.append(timestamp, Some(b"key"), Some(value), &[]);
    }
    builder.build().unwrap().to_vec()
}

pub fn batch(values: &[Vec<u8>]) -> Vec<u8> {
    batch_at(NOW, values)
}

/// A batch of an idempotent producer.
pub fn idempotent(producer: i64, epoch: i16, sequence: i32, values: &[Vec<u8>]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions {
        producer_id: ProducerId(producer),
        producer_epoch: ProducerEpoch(epoch),
        base_sequence: Sequence(sequence),
        ..BatchOptions::default()
    });
    for value in values {
        builder.append(NOW, None, Some(value), &[]);
    }
    builder.build().unwrap().to_vec()
}

pub fn context(epoch: i32) -> AppendContext {
    AppendContext { leader_epoch: LeaderEpoch(epoch), now: NOW, origin: AppendOrigin::Client }
}

pub fn append(log: &mut Log, values: &[Vec<u8>]) -> Result<AppendInfo, AppendError> {
    log.append_as_leader(&batch(values), context(0))
}

/// Appends each value as a batch of its own.
pub fn append_each(log: &mut Log, values: impl IntoIterator<Item = Vec<u8>>) {
    for value in values {
        append(log, &[value]).unwrap();
    }
}

/// Appends the marker of a producer's first epoch, in a leader epoch.
pub fn append_marker(log: &mut Log, producer: i64, kind: ControlType, at: Timestamp, epoch: i32) {
    let marker = end_transaction_marker(kind, ProducerId(producer), ProducerEpoch(0), 0, at);
    let context = AppendContext { origin: AppendOrigin::Coordinator, ..context(epoch) };
    log.append_as_leader(&marker.unwrap(), context).unwrap();
}

/// The values of all records.
pub fn values(log: &Log) -> Vec<Vec<u8>> {
    read_all(log, 1 << 20).into_iter().map(|(_, value)| value).collect()
}

/// The values that a new process finds.
pub fn values_at_start(root: &Path, disk: impl Disk, config: LogConfig) -> Vec<Vec<u8>> {
    values(&start_log(root, disk, config).1)
}

/// All records of a log, read as a consumer would, `max_bytes` at a time.
pub fn read_all(log: &Log, max_bytes: usize) -> Vec<(Offset, Vec<u8>)> {
    let reader = log.reader();
    let offsets = reader.offsets();
    let mut records = Vec::new();
    let mut at = offsets.log_start_offset;
    while at < offsets.log_end_offset {
        let limit = ReadLimit::new(offsets.log_end_offset, max_bytes);
        let slice = reader.read(at, limit).unwrap();
        let before = at;
        for batch in Batches::new(&slice.records) {
            batch.verify_crc().unwrap();
            collect(&batch, at, &mut records);
            at = at.max(batch.next_offset());
        }
        assert!(at > before, "no progress at {at}");
    }
    records
}

fn collect(batch: &Batch<'_>, from: Offset, records: &mut Vec<(Offset, Vec<u8>)>) {
    for record in Records::new(batch.records_bytes(), batch.record_count()) {
        let record = record.unwrap();
        let offset = batch.base_offset().plus(i64::from(record.offset_delta));
        if offset >= from {
            records.push((offset, record.value.unwrap_or_default().to_vec()));
        }
    }
}

/// Returns up to `records` values of up to `bytes` bytes.
pub fn random_values(random: &mut Rng, records: u64, bytes: u64) -> Vec<Vec<u8>> {
    let count = 1 + random.below(records);
    (0..count)
        .map(|_| {
            let len = 1 + random.below(bytes);
            let fill = random.draw() as u8;
            (0..len).map(|index| fill.wrapping_add(index as u8)).collect()
        })
        .collect()
}

/// Returns whether a test panics.
pub fn fails(test: impl FnOnce()) -> bool {
    catch_unwind(AssertUnwindSafe(test)).is_err()
}

/// Returns the steps at which to inject a fault: all in a long run, and otherwise every 17th.
pub fn fault_steps() -> impl Iterator<Item = u64> {
    (1..).step_by(quick_or_long(17, 1))
}

/// The seeds of a test: these, or only `SEED` if that is set.
pub fn seeds(fixed: &[u64]) -> Vec<u64> {
    if std::env::var_os("SEED").is_some() { vec![seed()] } else { fixed.to_vec() }
}

/// Returns the seed of this run: `SEED`, or one taken from the clock. It is printed so that the run
/// can be reproduced.
pub fn seed() -> u64 {
    let seed = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or_else(|| {
        std::time::UNIX_EPOCH.elapsed().map_or(1, |since| since.as_nanos() as u64 % 1_000_000)
    });
    println!("SEED={seed}");
    seed
}
