//! Tests of deleting logs while background threads work on them.

use std::sync::Arc;

use crate::support::*;
use milena_protocol::ids::{NodeId, Offset, PartitionIndex, Uuid};
use milena_seeds::quick_or_long;
use milena_storage::{
    DirectoryOptions, LogConfig, LogDirectory, ReadError, ReadLimit, RealDisk, StorageError,
};

/// A concurrent save or sync must neither take the directory offline over missing files nor write
/// to the next log of that name.
#[test]
fn a_log_may_be_deleted_at_any_moment() {
    let root = tempfile::tempdir().unwrap();
    let options = DirectoryOptions { runs_threads: true, ..DirectoryOptions::new(NodeId(1)) };
    let directory = LogDirectory::open(root.path(), options, Arc::new(RealDisk)).unwrap();
    // Small segments keep the save thread busy, and every append requests a sync.
    let config = LogConfig {
        segment_bytes: 4096,
        flush_ms: 0,
        file_delete_delay_ms: 0,
        ..LogConfig::default()
    };
    for round in 1..quick_or_long(45, 200u128) {
        let id = Uuid::from_u128(round << 64 | round);
        let opened = directory.open_log("again", id, PartitionIndex(0), config.clone());
        let mut log = opened.unwrap();
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(0), Offset(0)));
        append_each(&mut log, (0..round % 40).map(|number| vec![number as u8; 700]));
        if round % 3 == 0 {
            log.advance_log_start_offset(log.log_end_offset()).unwrap();
        }
        directory.delete_log("again", PartitionIndex(0)).unwrap();
        assert!(!directory.is_offline(), "{:?}", directory.usage());
    }
}

/// Startup must not remove other programs' directories whose names end like a deleted log's.
#[test]
fn only_deleted_logs_are_removed_at_a_start() {
    let root = tempfile::tempdir().unwrap();
    let unique = "0123456789abcdef0123456789ABCDEF";
    let foreign = [
        "please-do-not-delete".to_owned(),
        "-delete".to_owned(),
        format!("orders.{unique}-delete"),
        format!("orders-x.{unique}-delete"),
        format!("orders-0.{}-delete", &unique[1..]),
        format!("orders-0.{}z-delete", &unique[1..]),
    ];
    let ours = format!("orders-0.{unique}-delete");
    // Named like one, but no log holds a directory.
    let holds_more = format!("orders-1.{unique}-delete");
    for name in foreign.iter().chain([&ours, &holds_more]) {
        std::fs::create_dir(root.path().join(name)).unwrap();
        std::fs::write(root.path().join(name).join("00000000000000000000.log"), "x").unwrap();
    }
    std::fs::create_dir(root.path().join(&holds_more).join("photos")).unwrap();
    let directory = open_directory(root.path(), Arc::new(RealDisk));
    directory.maintain().unwrap();
    let is_whole = |name: &String| root.path().join(name).join("00000000000000000000.log").exists();
    assert!(foreign.iter().all(is_whole) && is_whole(&holds_more));
    assert!(!root.path().join(&ours).exists());
    let mut expected = foreign.to_vec();
    expected.push(holds_more);
    expected.sort();
    assert_eq!(directory.quarantined(), expected);
}

/// Tools that read a removed file by name rely on `file.delete.delay.ms`.
#[test]
fn each_removed_file_waits_for_its_own_time() {
    let config = |file_delete_delay_ms| LogConfig { file_delete_delay_ms, ..LogConfig::default() };
    let (root, directory, mut log) = new_log(config(3_600_000));
    let mut remove_one = |delay| {
        log.set_config(config(delay));
        append(&mut log, &[vec![1]]).unwrap();
        log.roll(NOW).unwrap();
        let end = log.log_end_offset();
        log.update_high_watermark(end);
        log.advance_log_start_offset(end).unwrap();
        assert_eq!(log.apply_retention(NOW).unwrap().len(), 1);
        directory.maintain().unwrap();
    };
    remove_one(3_600_000);
    remove_one(0);
    let is_there =
        |offset: i64| root.path().join(format!("orders-0/{offset:020}.log.deleted")).exists();
    assert!(is_there(0) && !is_there(1));
}

/// The shorter file must not be mistaken for a disk failure, which would take the directory
/// offline.
#[test]
fn a_reader_of_a_deleted_log_meets_a_shorter_one_of_its_name() {
    let (root, directory, mut log) = new_log(LogConfig::default());
    append(&mut log, &[vec![1; 1000]]).unwrap();
    log.flush().unwrap();
    drop((log, directory));
    // After a restart nothing is mapped until it is read.
    let (directory, old) = start_log(root.path(), RealDisk, LogConfig::default());
    directory.delete_log(TOPIC, PARTITION).unwrap();
    let other = Uuid::from_u128(5 << 64);
    let new = directory.open_log(TOPIC, other, PARTITION, LogConfig::default()).unwrap();
    let limit = ReadLimit::new(Offset(1), 100);
    let read = old.reader().read(Offset(0), limit);
    assert!(matches!(read, Err(ReadError::Storage(StorageError::Deleted))), "{read:?}");
    assert!(!directory.is_offline(), "{:?}", directory.usage());
    assert_eq!(new.log_end_offset(), Offset(0));
}

/// The other logs of the directory must stay online.
#[test]
fn a_file_that_another_program_cut_is_one_damaged_log() {
    let (root, directory, mut log) = new_log(LogConfig::default());
    append(&mut log, &[vec![1; 1000]]).unwrap();
    log.flush().unwrap();
    drop((log, directory));
    let (directory, log) = start_log(root.path(), RealDisk, LogConfig::default());
    let path = root.path().join("orders-0/00000000000000000000.log");
    std::fs::File::options().write(true).open(path).unwrap().set_len(10).unwrap();
    let limit = ReadLimit::new(Offset(1), 100);
    let read = log.reader().read(Offset(0), limit);
    assert!(matches!(read, Err(ReadError::Corrupt { .. })), "{read:?}");
    assert!(!directory.is_offline(), "{:?}", directory.usage());
}

#[test]
fn a_start_removes_unfinished_files_but_no_stray_log() {
    let root = tempfile::tempdir().unwrap();
    let config = || LogConfig { file_delete_delay_ms: 0, ..LogConfig::default() };
    let directory = open_directory(root.path(), Arc::new(RealDisk));
    append(&mut open_log(&directory, config()), &[vec![1]]).unwrap();
    directory.quarantine_log(TOPIC, PARTITION).unwrap();
    drop(open_log(&directory, config()));
    directory.maintain().unwrap();
    drop(directory);
    let file = |suffix| root.path().join(format!("orders-0/{:020}.log.{suffix}", 0));
    let files = ["tmp", "truncated", "1.quarantined"].map(file);
    files.iter().for_each(|file| std::fs::write(file, "x").unwrap());

    let (directory, _log) = start_log(root.path(), RealDisk, config());
    directory.maintain().unwrap();
    assert_eq!(files.map(|file| file.exists()), [false, false, true]);
    let mut paths = std::fs::read_dir(root.path()).unwrap().map(|entry| entry.unwrap().path());
    let stray = paths.find(|path| path.to_str().unwrap().ends_with("-stray")).unwrap();
    assert!(stray.join("00000000000000000000.log").exists());
}
