//! Idle logs in a directory that has many.

use std::path::Path;
use std::sync::{Arc, Weak};

use milena_protocol::ids::{NodeId, Offset, PartitionIndex, ProducerId, Timestamp, Uuid};

use super::{append_bytes, count_files};
use crate::config::LogConfig;
use crate::directory::{DirectoryOptions, LogDirectory, idle_logs};
use crate::disk::{FaultDisk, platform};
use crate::environment::Shrinking;
use crate::index::AbortedTransaction;
use crate::log::reader::ReadLimit;
use crate::log::tail_checkpoint::FEW_LOGS;
use crate::log::writer::Log;

fn open(root: &Path, disk: &FaultDisk) -> (LogDirectory, Log) {
    let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
    let directory = LogDirectory::open(root, options, Arc::new(disk.clone())).unwrap();
    (0..FEW_LOGS).for_each(|_| _ = directory.environment().next_log());
    let log =
        directory.open_log("t", Uuid::from_u128(9 << 64), PartitionIndex(0), LogConfig::default());
    (directory, log.unwrap())
}

/// Appends, commits and syncs a batch.
fn write(directory: &LogDirectory, log: &mut Log, bytes: usize) {
    let sequence = log.log_end_offset().0 as i32;
    append_bytes(log, sequence, bytes).unwrap();
    log.update_high_watermark(log.log_end_offset());
    directory.registry.sync(false).unwrap();
}

fn park(directory: &LogDirectory) -> Vec<Shrinking> {
    idle_logs::park(&directory.registry.active_logs(), 0, 0);
    directory.environment().maintenance.parked_logs().iter().map(|it| it.shrinking).collect()
}

#[test]
fn parking_and_unmapping_touch_no_file() {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    let (directory, mut log) = open(root.path(), &disk);
    write(&directory, &mut log, 100);
    let (steps, map) = (disk.steps(), Arc::downgrade(&log.state.active().current_map().unwrap()));
    assert_eq!(park(&directory), [Shrinking::Needless]);
    log.state.unmap_if_parked().unwrap();
    assert_eq!((disk.steps(), map.strong_count()), (steps, 0));
}

#[test]
fn a_log_in_use_frees_its_page_tables_at_the_limit() {
    let root = tempfile::tempdir().unwrap();
    let mut options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
    options.page_table_bytes = 0;
    let directory = LogDirectory::open(root.path(), options, Arc::new(FaultDisk::new())).unwrap();
    let (id, config) = (Uuid::from_u128(9 << 64), LogConfig::default());
    let mut log = directory.open_log("t", id, PartitionIndex(0), config).unwrap();
    (0..5).for_each(|_| write(&directory, &mut log, 900_000));
    log.roll(Timestamp(1)).unwrap();
    (0..5).for_each(|_| write(&directory, &mut log, 900_000));
    let read = |log: &Log, offset| {
        let limit = ReadLimit::new(log.log_end_offset(), 1);
        log.reader().read_blocking(Offset(offset), limit).unwrap().records.to_vec()
    };
    let before = [read(&log, 0), read(&log, 9)];
    let segments = log.state.segments.load_full();
    let maps = Vec::from_iter(segments.iter().map(|it| Arc::downgrade(&it.current_map().unwrap())));
    directory.registry.save(&[]).unwrap();
    if platform::page_table_bytes().is_some() {
        assert_eq!(Vec::from_iter(maps.iter().map(Weak::strong_count)), [0, 0]);
    }
    write(&directory, &mut log, 100);
    log.check_invariants();
    assert!([read(&log, 0), read(&log, 9)] == before && !read(&log, 10).is_empty());
}

#[test]
fn an_unmapped_log_is_synced_after_its_next_append() {
    let root = tempfile::tempdir().unwrap();
    let (directory, mut log) = open(root.path(), &FaultDisk::new());
    write(&directory, &mut log, 100);
    park(&directory);
    log.state.unmap_if_parked().unwrap();
    write(&directory, &mut log, 100);
    assert_eq!(log.flushed_offset(), Offset(2));
}

#[test]
fn the_checkpoints_of_a_parked_log_are_written_once() {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    let (directory, mut log) = open(root.path(), &disk);
    write(&directory, &mut log, 100);
    park(&directory);
    directory.registry.sync(true).unwrap();
    let text = std::fs::read_to_string(root.path().join("replication-offset-checkpoint"));
    assert!(text.unwrap().contains("\nt 0 1\n"));
    let steps = disk.steps();
    directory.registry.sync(true).unwrap();
    assert_eq!(disk.steps(), steps);
}

#[test]
fn a_short_tail_with_an_abort_is_saved() {
    let root = tempfile::tempdir().unwrap();
    let (directory, mut log) = open(root.path(), &FaultDisk::new());
    write(&directory, &mut log, 100);
    let aborted = AbortedTransaction {
        producer_id: ProducerId(1),
        first_offset: Offset(0),
        last_offset: Offset(0),
        last_stable_offset: Offset(1),
    };
    log.state.active().with_transactions(|index| index.push(aborted));
    assert!(log.state.shrink_if_idle(0).unwrap());
    assert_eq!(count_files(root.path(), "txnindex"), 1);
}

#[test]
fn short_tails_add_up_to_a_save() {
    let root = tempfile::tempdir().unwrap();
    let (directory, mut log) = open(root.path(), &FaultDisk::new());
    for (shrinking, files) in
        [(Shrinking::Needless, 0), (Shrinking::Pending, 1), (Shrinking::Needless, 1)]
    {
        write(&directory, &mut log, 10_000);
        assert_eq!(park(&directory), [shrinking]);
        assert!(log.state.shrink_if_idle(0).unwrap());
        assert_eq!(count_files(root.path(), "producers"), files);
    }
}

#[test]
fn a_log_that_is_released_unsaved_keeps_its_records_and_producers() {
    for ending in ["kill", "power cut", "stop"] {
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let (directory, mut log) = open(root.path(), &disk);
        (0..3).for_each(|_| write(&directory, &mut log, 3000));
        assert!(log.state.release_if_idle(0).unwrap());
        assert!(ending != "stop" || directory.stop().unwrap());
        drop((log, directory));
        if ending != "kill" {
            disk.cut_power(root.path()).unwrap();
        }
        assert_eq!(count_files(root.path(), "producers"), 0, "{ending}");
        let (_directory, mut log) = open(root.path(), &disk);
        assert_eq!((log.high_watermark(), log.incomplete()), (Offset(3), None), "{ending}");
        assert!(append_bytes(&mut log, 0, 3000).unwrap().duplicate, "{ending}");
    }
}

#[test]
fn the_renamed_segment_of_an_unsaved_log_gets_its_name_back() {
    for lost in [&[][..], &["milena-written-marks", "milena-durable-marks"]] {
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let (directory, mut log) = open(root.path(), &disk);
        (0..3).for_each(|_| write(&directory, &mut log, 100));
        assert!(directory.stop().unwrap());
        drop((log, directory));
        let segment = |base: u32| root.path().join(format!("t-0/{base:020}.log"));
        std::fs::rename(segment(0), segment(7)).unwrap();
        lost.iter().for_each(|name| std::fs::remove_file(root.path().join(name)).unwrap());
        let (_directory, log) = open(root.path(), &FaultDisk::new());
        assert_eq!(
            (log.log_start_offset(), log.log_end_offset()),
            (Offset::ZERO, Offset(3)),
            "{lost:?}"
        );
    }
}
