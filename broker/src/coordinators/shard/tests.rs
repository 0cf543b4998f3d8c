//! One coordinator on a disk whose syncs wait until the test lets them finish.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use milena_cluster::coordinator::CoordinatorRecord;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::{NodeId, PartitionIndex, Uuid};
use milena_runtime::limits::state_budget::StateBudgets;
use milena_storage::disk::{DirectoryEntry, DiskSpace, OpenMode};
use milena_storage::{DirectoryOptions, Disk, LogConfig, LogDirectory, RealDisk};
use parking_lot::Condvar;
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::*;

const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_PAUSE: Duration = Duration::from_millis(5);

/// Blocks syncs until it is opened.
#[derive(Debug, Default)]
struct SyncGate {
    is_open: Mutex<bool>,
    opened: Condvar,
}

impl SyncGate {
    fn set(&self, is_open: bool) {
        *self.is_open.lock() = is_open;
        self.opened.notify_all();
    }
}

#[derive(Debug)]
struct GatedDisk(Arc<SyncGate>);

impl Disk for GatedDisk {
    fn sync_data(&self, file: &File) -> io::Result<()> {
        let mut is_open = self.0.is_open.lock();
        self.0.opened.wait_while(&mut is_open, |is_open| !*is_open);
        drop(is_open);
        RealDisk.sync_data(file)
    }
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        RealDisk.open(path, mode)
    }
    fn write_at(&self, file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
        RealDisk.write_at(file, bytes, position)
    }
    fn allocate(&self, file: &File, start: u64, end: u64) -> io::Result<()> {
        RealDisk.allocate(file, start, end)
    }
    fn set_len(&self, file: &File, len: u64) -> io::Result<()> {
        RealDisk.set_len(file, len)
    }
    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        RealDisk.sync_directory(path)
    }
    fn sync_all(&self, path: &Path) -> io::Result<()> {
        RealDisk.sync_all(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_file(path)
    }
    fn create_directory(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_directory(path)
    }
    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_directory(path)
    }
    fn list(&self, path: &Path) -> io::Result<Vec<DirectoryEntry>> {
        RealDisk.list(path)
    }
    fn space(&self, path: &Path) -> io::Result<Option<DiskSpace>> {
        RealDisk.space(path)
    }
}

/// As [`READ`], but only of the first record.
const READ_FIRST: u8 = 251;
/// A request that reads only the first record, and appends another.
const COPY_FIRST: u8 = 252;
/// A request for which [`EchoMachine`] emits no effect.
const SILENT: u8 = 253;
/// A request for which [`EchoMachine`] appends nothing.
const READ: u8 = 254;
/// A request whose record is larger than a segment.
const OVERSIZED: u8 = 255;

/// Appends a record for each request, responds, and emits an effect once the record is committed.
pub struct EchoMachine;

impl CoordinatorMachine for EchoMachine {
    type Request = u8;
    type Reply = u8;
    type Effect = u8;

    fn relied_end(&self, request: &u8) -> Option<Offset> {
        matches!(*request, READ_FIRST | COPY_FIRST).then_some(Offset(1))
    }
    fn handle(
        &mut self,
        _: ClockReading,
        ticket: RequestTicket,
        request: u8,
        outputs: &mut CoordinatorOutputs<Self>,
    ) {
        if matches!(request, READ | READ_FIRST) {
            return outputs.push(CoordinatorOutput::Reply(ticket, request));
        }
        let key_bytes = if request == OVERSIZED { 2 << 20 } else { 1 };
        let record = CoordinatorRecord { key: Bytes::from(vec![request; key_bytes]), value: None };
        let (records, on_failure) = (vec![record], OnFailure::Reject);
        outputs.push(CoordinatorOutput::Append(AtomicAppend {
            records,
            transaction: None,
            on_failure,
        }));
        outputs.push(CoordinatorOutput::Reply(ticket, request));
        outputs.extend((request != SILENT).then_some(CoordinatorOutput::Effect(request)));
    }
    fn tick(&mut self, _: ClockReading, _: &mut CoordinatorOutputs<Self>) {}
    fn deadline(&self) -> Option<MonotonicTime> {
        None
    }
    fn replay(&mut self, _: ReplayedRecord<'_>) {}
    fn replay_marker(&mut self, _: ProducerIdentity, _: bool) {}
    fn on_loaded(&mut self, _: ClockReading, _: &mut CoordinatorOutputs<Self>) {}
    fn check_invariants(&self) {}
}

struct GatedShard {
    gate: Arc<SyncGate>,
    shard: Arc<CoordinatorShard<EchoMachine>>,
    effects: UnboundedReceiver<u8>,
    _root: TempDir,
}

/// The next effect; none once the coordinator is dropped.
async fn next(effects: &mut UnboundedReceiver<u8>) -> Option<u8> {
    let next = timeout(TIMEOUT, effects.recv()).await;
    next.expect("neither an effect nor the end of the coordinator")
}

/// Starts a coordinator of a topic that syncs every append. Its responses do not wait for the
/// commit.
fn begin() -> GatedShard {
    let root = tempfile::tempdir().unwrap();
    let gate = Arc::new(SyncGate::default());
    gate.set(true);
    let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
    let disk = Arc::new(GatedDisk(Arc::clone(&gate)));
    let directory = LogDirectory::open(root.path(), options, disk).unwrap();
    let (id, index) = (Uuid::from_u128(9 << 64), PartitionIndex(0));
    let config = LogConfig { flush_messages: 1, segment_bytes: 1 << 20, ..LogConfig::default() };
    let log = directory.open_log("t", id, index, config).unwrap();
    let partition = Partition::led_alone(directory.id(), log);
    let (sender, effects) = unbounded_channel();
    let surroundings = ShardContext {
        metadata: Arc::new(MetadataCache::new(Arc::new(MetadataImage::default()))),
        effects: Arc::new(move |_, effect| sender.send(effect).unwrap()),
        growth: Arc::new(GrowthLimits::new(Arc::new(StateBudgets::new(1 << 20)))),
        compression: Default::default(),
        commit_timeout: Duration::ZERO,
        started_at: tokio::time::Instant::now(),
    };
    let epoch = partition.leader_epoch();
    let shard = CoordinatorShard::begin(Arc::new(partition), epoch, EchoMachine, surroundings);
    GatedShard { gate, shard, effects, _root: root }
}

/// Transaction markers must be written even if the commit takes longer than the producer waits.
#[tokio::test]
async fn an_effect_waits_for_the_commit_longer_than_the_caller() {
    let mut case = begin();
    case.gate.set(false);
    assert_eq!(case.shard.call(7).await, Err(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    assert!(case.effects.try_recv().is_err(), "nothing is committed");
    case.gate.set(true);
    assert_eq!(next(&mut case.effects).await, Some(7));
}

#[tokio::test]
async fn a_read_waits_for_the_commit_of_earlier_records() {
    let mut case = begin();
    assert_eq!(case.shard.call(READ).await, Ok(READ));
    case.gate.set(false);
    let responses = [case.shard.call(7).await, case.shard.call(READ).await];
    case.gate.set(true);
    assert_eq!(responses, [Err(ErrorCode::COORDINATOR_NOT_AVAILABLE); 2]);
    assert_eq!(next(&mut case.effects).await, Some(7));
    assert_eq!(case.shard.call(READ).await, Ok(READ));
}

#[tokio::test]
async fn a_response_waits_only_for_the_records_that_it_rests_on() {
    let mut case = begin();
    case.gate.set(false);
    case.shard.notify(7).unwrap();
    let before_commit = case.shard.call(READ_FIRST).await;
    case.gate.set(true);
    assert_eq!(before_commit, Err(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    assert_eq!(next(&mut case.effects).await, Some(7));

    case.gate.set(false);
    let responses = [case.shard.call(COPY_FIRST).await, case.shard.call(READ_FIRST).await];
    case.gate.set(true);
    assert_eq!(responses, [Err(ErrorCode::COORDINATOR_NOT_AVAILABLE), Ok(READ_FIRST)]);
}

#[tokio::test(start_paused = true)]
async fn a_record_that_nothing_waits_for_is_not_synced_on_an_earlier_ones_timer() {
    let mut case = begin();
    case.shard.notify(SILENT).unwrap();
    case.shard.notify(7).unwrap();
    assert_eq!(next(&mut case.effects).await, Some(7));
    tokio::time::sleep(UNAWAITED_SYNC_DELAY * 3 / 4).await;
    case.shard.notify(SILENT).unwrap();
    for (pause, flushed) in [(UNAWAITED_SYNC_DELAY / 2, 2), (UNAWAITED_SYNC_DELAY, 3)] {
        tokio::time::sleep(pause).await;
        assert_eq!(case.shard.partition().reader().offsets().flushed_offset, Offset(flushed));
    }
}

#[tokio::test]
async fn a_record_that_nothing_waits_for_is_committed_too() {
    let case = begin();
    case.shard.notify(SILENT).unwrap();
    let offsets = || case.shard.partition().reader().offsets();
    assert_eq!(offsets().log_end_offset.0, 1);
    let is_committed = async {
        while offsets().high_watermark.0 < 1 {
            tokio::time::sleep(POLL_PAUSE).await;
        }
    };
    timeout(TIMEOUT, is_committed).await.expect("it is never synced");
}

#[tokio::test]
async fn a_failed_append_rejects_only_its_request() {
    let mut case = begin();
    assert!(case.shard.call(OVERSIZED).await.is_err());
    assert!(case.effects.try_recv().is_err());
    assert_eq!(case.shard.call(READ).await, Ok(READ));
}

/// A stopped coordinator's effects must not run alongside the next one's, or stay in memory while
/// the disk hangs.
#[tokio::test]
async fn a_stopped_coordinator_has_no_effects() {
    let mut case = begin();
    case.gate.set(false);
    assert_eq!(case.shard.call(7).await, Err(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    case.shard.end();
    drop(case.shard);
    assert_eq!(next(&mut case.effects).await, None);
    case.gate.set(true);
}

/// A decided transaction gets its markers even if a replica leaves the ISR right after the commit.
#[test]
fn committed_records_count_after_the_isr_has_shrunk() {
    let reported = |code| tolerate_isr_shrink(NotAcknowledged::Rejected(code));
    assert!(reported(ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND).is_ok());
    assert!(reported(ErrorCode::NOT_LEADER_OR_FOLLOWER).is_err());
}
