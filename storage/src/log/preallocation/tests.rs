use std::path::Path;
use std::time::Duration;

use milena_protocol::ids::{LeaderEpoch, NodeId, PartitionIndex, Timestamp, Uuid};
use milena_protocol::record::{BatchBuilder, BatchOptions};

use super::*;
use crate::config::LogConfig;
use crate::directory::{DirectoryOptions, LogDirectory};
use crate::disk::{DiskCalls, FaultDisk};
use crate::log::writer::Log;
use crate::{AppendContext, AppendOrigin};

const SEGMENT_BYTES: usize = PREPARED_FROM_BYTES;

fn open(root: &Path, disk: &FaultDisk) -> (LogDirectory, Log) {
    let mut options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
    options.writes.chunk_time = Duration::from_secs(3600);
    let directory = LogDirectory::open(root, options, Arc::new(disk.clone())).unwrap();
    let config = LogConfig { segment_bytes: SEGMENT_BYTES as u32, ..LogConfig::default() };
    let id = Uuid::from_u128(9 << 64);
    let log = directory.open_log("orders", id, PartitionIndex(0), config).unwrap();
    (directory, log)
}

fn append(log: &mut Log) -> Result<(), crate::AppendError> {
    append_bytes(log, 1 << 20)
}

fn append_bytes(log: &mut Log, bytes: usize) -> Result<(), crate::AppendError> {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(Timestamp(1), None, Some(&vec![7; bytes]), &[]);
    let batch = batch.build().unwrap();
    let context = AppendContext {
        leader_epoch: LeaderEpoch(0),
        now: Timestamp(1),
        origin: AppendOrigin::Coordinator,
    };
    log.append_as_leader(&batch, context).map(drop)
}

/// Counts the prepared segment files.
fn prepared_files(root: &Path) -> usize {
    let names = std::fs::read_dir(root.join("orders-0")).unwrap();
    names.filter(|one| one.as_ref().unwrap().path().extension() == Some("tmp".as_ref())).count()
}

/// Fills a log until it requests its next segment, then creates that.
fn prepare(directory: &LogDirectory, log: &mut Log) {
    while !matches!(log.state.tail.lock().next, NextSegment::Requested(_)) {
        append(log).unwrap();
    }
    directory.maintain().unwrap();
}

/// Otherwise producers stall at every roll while the file system allocates space.
#[test]
fn a_busy_log_has_its_next_segment_before_it_is_full() {
    let root = tempfile::tempdir().unwrap();
    let (directory, mut log) = open(root.path(), &FaultDisk::new());
    prepare(&directory, &mut log);
    assert_eq!(prepared_files(root.path()), 1);
    while log.state.segments.load().len() == 1 {
        append(&mut log).unwrap();
    }
    assert_eq!(prepared_files(root.path()), 0);
    let tail = log.state.tail.lock();
    let writer = tail.writer.as_ref().unwrap();
    assert!(writer.allocated() > LARGEST_CHUNK, "{} bytes", writer.allocated());
}

/// Otherwise the file's space leaks for the lifetime of the log.
#[test]
fn a_prepared_file_goes_when_the_log_is_opened_cut_or_at_rest() {
    for way in ["opened", "cut", "at rest"] {
        let root = tempfile::tempdir().unwrap();
        let (directory, mut log) = open(root.path(), &FaultDisk::new());
        prepare(&directory, &mut log);
        match way {
            "opened" => {
                drop((log, directory));
                drop(open(root.path(), &FaultDisk::new()));
            }
            "cut" => log.truncate_to(Offset(1), Timestamp(1)).unwrap(),
            _ => assert!(log.state.release_if_idle(0).unwrap()),
        }
        assert_eq!(prepared_files(root.path()), 0, "{way}");
    }
}

/// Records must not be rejected while an unused prepared file holds the space they need.
#[test]
fn a_full_log_takes_the_space_of_its_next_segment() {
    let root = tempfile::tempdir().unwrap();
    let disk = FaultDisk::new();
    let (directory, mut log) = open(root.path(), &disk);
    prepare(&directory, &mut log);
    let room = |position| {
        let tail = &mut *log.state.tail.lock();
        tail.writer = None;
        log.state.make_room(tail, &log.state.active(), position, 4096, Purpose::Records)
    };
    disk.limit_space(Some(0));
    let position = log.state.active().size() as usize;
    // The disk of this test does not get space back by removing a file.
    assert!(matches!(room(position), Err(StorageError::Full)));
    assert_eq!(prepared_files(root.path()), 0);
}

/// With thousands of slow logs, the zeros would be most of what the disk writes.
#[test]
fn no_pages_are_populated_for_a_slow_log() {
    let root = tempfile::tempdir().unwrap();
    let (_directory, log) = open(root.path(), &FaultDisk::new());
    let state = &log.state;
    state.make_room(&mut state.tail.lock(), &state.active(), 0, 1000, Purpose::Records).unwrap();
    assert!(state.environment.maintenance.take_page_requests().is_empty());
}

#[test]
fn no_pages_are_populated_once_a_burst_has_ended() {
    let root = tempfile::tempdir().unwrap();
    let (_directory, mut log) = open(root.path(), &FaultDisk::new());
    (0..2).for_each(|_| append(&mut log).unwrap());
    log.state.tail.lock().pace.ahead_bytes = 8 << 20;
    for (growth, is_populated) in [(1000, false), (1 << 20, true)] {
        log.state.note_growth(growth);
        append_bytes(&mut log, 100).unwrap();
        let requests = log.state.environment.maintenance.take_page_requests();
        assert_eq!(requests.iter().any(|it| matches!(it, PageRequest::Populate(_))), is_populated);
    }
}

fn file_bytes(log: &Log) -> u64 {
    SegmentFileKind::Log.path(log.path(), Offset::ZERO).metadata().unwrap().len()
}

#[test]
fn only_the_first_append_of_a_steady_log_allocates() {
    let root = tempfile::tempdir().unwrap();
    let (_directory, mut log) = open(root.path(), &FaultDisk::new());
    append_bytes(&mut log, 16_000).unwrap();
    for batch in 1..200 {
        let before = file_bytes(&log);
        append_bytes(&mut log, 16_000).unwrap();
        assert_eq!(file_bytes(&log), before, "batch {batch} has extended the file");
        let requests = log.state.environment.maintenance.take_page_requests();
        if requests.iter().any(|it| matches!(it, PageRequest::Space(_))) {
            log.state.allocate_ahead();
        }
    }
}

#[test]
fn dozens_of_batches_share_an_allocation() {
    let root = tempfile::tempdir().unwrap();
    let (_directory, mut log) = open(root.path(), &FaultDisk::new());
    (0..6).for_each(|_| append_bytes(&mut log, 16_000).unwrap());
    assert!(file_bytes(&log) > 64 * 16_000, "{} bytes", file_bytes(&log));
}

#[test]
fn the_first_append_loads_no_pages_ahead() {
    let root = tempfile::tempdir().unwrap();
    let (_directory, mut log) = open(root.path(), &FaultDisk::new());
    append_bytes(&mut log, 100).unwrap();
    let file = log.state.active().file(&log.state.environment).unwrap();
    let whole = map::SegmentMap::read_only(&file, SMALLEST_CHUNK).unwrap();
    whole.probe_page_cache(&file);
    assert!(whole.is_cached(0..1) && !whole.is_cached(0..SMALLEST_CHUNK / 2));
}

/// Runs `change` beside `resize`, whose call of the disk hangs until `change` has begun. Returns
/// the log, which had requested space.
fn race(root: &Path, resize: fn(&LogState), change: fn(&mut Log)) -> (LogDirectory, Log) {
    let disk = FaultDisk::new();
    let (directory, mut log) = open(root, &disk);
    (0..40).for_each(|_| append_bytes(&mut log, 1000).unwrap());
    log.flush().and_then(|()| log.state.save()).unwrap();
    let state = Arc::clone(&log.state);
    std::thread::scope(|scope| {
        let hang = disk.hang(&state.active().path(SegmentFileKind::Log), DiskCalls::System);
        scope.spawn(|| resize(&state));
        hang.wait_for(1);
        assert!(!state.tail.is_locked(), "appends and commits wait for the disk");
        let changing = scope.spawn(|| change(&mut log));
        while !state.tail.is_locked() && !changing.is_finished() {
            std::thread::yield_now();
        }
    });
    log.check_invariants();
    (directory, log)
}

#[test]
fn a_late_allocation_does_not_extend_a_truncated_file() {
    let root = tempfile::tempdir().unwrap();
    let truncate = |log: &mut Log| log.truncate_to(Offset(5), Timestamp(1)).unwrap();
    let (_directory, log) = race(root.path(), LogState::allocate_ahead, truncate);
    assert_eq!(file_bytes(&log), log.state.segments.size_bytes());
}

/// If `fallocate` stops being supported, the allocation would write zeros over the batch.
#[test]
fn an_append_does_not_enter_a_range_that_is_being_allocated() {
    let root = tempfile::tempdir().unwrap();
    let (_directory, mut log) = open(root.path(), &FaultDisk::new());
    append_bytes(&mut log, 1000).unwrap();
    let state = Arc::clone(&log.state);
    let (sender, appended) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        let _allocating = state.tail.begin_resize(state.tail.lock());
        append_bytes(&mut log, 1000).unwrap();
        scope.spawn(|| sender.send(append_bytes(&mut log, SMALLEST_CHUNK * 2).is_ok()));
        let early = appended.recv_timeout(Duration::from_millis(200));
        assert!(early.is_err(), "the append has overtaken the allocation");
    });
    assert_eq!(appended.try_recv(), Ok(true));
}

#[test]
fn an_append_during_the_trim_of_an_idle_log_is_kept_and_synced() {
    let root = tempfile::tempdir().unwrap();
    let release = |state: &LogState| assert!(state.release_if_idle(0).unwrap());
    let (directory, log) = race(root.path(), release, |log| append_bytes(log, 1000).unwrap());
    directory.maintain().unwrap();
    assert_eq!(log.flushed_offset(), Offset(41));
    drop((log, directory));
    assert_eq!(open(root.path(), &FaultDisk::new()).1.log_end_offset(), Offset(41));
}

/// A log that has just filled two chunks of the write buffer within a tick.
fn open_buffered(root: &Path, disk: &FaultDisk, segment_bytes: usize) -> (LogDirectory, Log) {
    let (directory, mut log) = open(root, disk);
    directory.set_fast_writes(true);
    log.set_config(LogConfig { segment_bytes: segment_bytes as u32, ..LogConfig::default() });
    for batches in [3, 4] {
        (0..batches).for_each(|_| append(&mut log).unwrap());
        log.state.environment.write_buffer.maintain().unwrap();
    }
    (directory, log)
}

#[test]
fn a_buffered_log_has_slots_for_five_seconds_without_the_disk() {
    let root = tempfile::tempdir().unwrap();
    let (_directory, mut log) = open_buffered(root.path(), &FaultDisk::new(), 1 << 30);
    append(&mut log).unwrap();
    log.state.environment.write_buffer.maintain().unwrap();
    for batch in 0..20 {
        append(&mut log).unwrap();
        assert!(log.state.tail.lock().buffering.has_chunk(), "batch {batch} has found no slot");
    }
}

#[test]
fn a_buffered_log_rolls_early_but_not_while_the_disk_is_behind() {
    let root = tempfile::tempdir().unwrap();
    let (_directory, mut log) = open_buffered(root.path(), &FaultDisk::new(), SEGMENT_BYTES);
    log.state.tail.lock().next = NextSegment::Requested(4 << 20);
    log.state.prepare_segment();
    (0..6).for_each(|_| append(&mut log).unwrap());
    assert_eq!(log.state.segments.load().len(), 1, "it has rolled with a backlog");
    log.state.environment.write_buffer.maintain().unwrap();
    append(&mut log).unwrap();
    assert_eq!(log.state.segments.load().len(), 2, "it has not rolled without a backlog");
}

fn mapped_bytes(log: &Log) -> usize {
    log.state.tail.lock().writer.as_ref().unwrap().capacity()
}

#[test]
fn the_map_grows_with_the_file_and_readers_keep_theirs() {
    let root = tempfile::tempdir().unwrap();
    let (_directory, mut log) = open(root.path(), &FaultDisk::new());
    log.set_config(LogConfig::default());
    append_bytes(&mut log, 100).unwrap();
    let first = log.state.active().current_map().unwrap();
    for _ in 0..10 {
        append(&mut log).unwrap();
        log.state.allocate_ahead();
        log.check_invariants();
        assert!(mapped_bytes(&log) as u64 <= (2 * file_bytes(&log)).max(4 << 20));
    }
    let last = log.state.active().current_map().unwrap();
    assert!(last.capacity() > first.capacity() && first.is_intact());
    assert_eq!(first.bytes(0..100), last.bytes(0..100));
}

/// Otherwise an append would wait for the disk whenever the map is full.
#[test]
fn a_buffered_log_has_mapped_its_whole_segment() {
    let root = tempfile::tempdir().unwrap();
    let (_directory, log) = open_buffered(root.path(), &FaultDisk::new(), 1 << 30);
    assert_eq!(mapped_bytes(&log), 1 << 30);
}

#[test]
fn a_batch_that_fills_a_window_by_itself_maps_the_whole_segment() {
    let root = tempfile::tempdir().unwrap();
    let (directory, _buffered) = open_buffered(root.path(), &FaultDisk::new(), 1 << 30);
    let config = LogConfig { max_message_bytes: 4 << 20, ..LogConfig::default() };
    let id = Uuid::from_u128(10 << 64);
    let mut log = directory.open_log("large", id, PartitionIndex(0), config).unwrap();
    append_bytes(&mut log, 3 << 20).unwrap();
    assert_eq!(mapped_bytes(&log), 1 << 30);
}
