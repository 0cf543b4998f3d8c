//! Tests of what a start may rely on after an orderly stop, and in a new mount.

use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::{BrokerEpoch, Offset, PartitionIndex, Uuid};
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::{AppendError, Log, LogConfig, LogDirectory, RealDisk, StorageError};
use rustix::io::Errno;

use crate::support::*;

/// Changes the lines of the loss witness, as if another process had written it.
fn edit_witness(root: &Path, edit: impl Fn(&str) -> Option<String>) {
    let path = root.join("loss-witness");
    let Ok(text) = std::fs::read_to_string(&path) else { return };
    let lines = text.lines().filter(|line| !line.starts_with("crc="));
    let body: String = lines.filter_map(edit).map(|line| line + "\n").collect();
    let crc = crc32fast::hash(body.as_bytes());
    std::fs::write(path, format!("{body}crc={crc:08x}\n")).unwrap();
}

fn change_fields(root: &Path, fields: &[&str]) {
    edit_witness(root, |line| {
        let is_changed = fields.iter().any(|field| line.starts_with(field));
        Some(if is_changed { line.replacen('=', "=1", 1) } else { line.to_owned() })
    });
}

fn start(root: &Path, disk: &FaultDisk) -> LogDirectory {
    open_directory(root, Arc::new(disk.clone()))
}

fn reboot(root: &Path, disk: &FaultDisk) -> LogDirectory {
    disk.cut_power(root).unwrap();
    start(root, disk)
}

/// Starts a registered broker with one unsynced record.
fn start_with_record(root: &Path, disk: &FaultDisk) -> (LogDirectory, Log) {
    let directory = start(root, disk);
    directory.persist_broker_epoch(BrokerEpoch(7)).unwrap();
    let mut log = open_log(&directory, LogConfig::default());
    append(&mut log, &[vec![1]]).unwrap();
    (directory, log)
}

#[test]
fn a_power_cut_after_a_stop_is_lossless() {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    let (directory, mut log) = start_with_record(root.path(), &disk);
    log.update_high_watermark(Offset(1));
    assert_eq!(directory.stop(), Ok(true));
    let rejected = append(&mut log, &[vec![2]]);
    assert!(matches!(rejected, Err(AppendError::Storage(StorageError::Stopping))));
    drop((log, directory));
    // A process that opens no log of a topic passes the record on.
    for _ in 0..2 {
        let directory = reboot(root.path(), &disk);
        assert!(directory.has_kept_records() && !directory.is_same_kernel());
        assert_eq!(directory.previous_witness().unwrap().broker_epoch, BrokerEpoch(7));
    }
    let directory = reboot(root.path(), &disk);
    let log = open_log(&directory, LogConfig::default());
    assert_eq!((read_all(&log, 100).len(), log.high_watermark()), (1, Offset(1)));
    assert_eq!(log.incomplete(), None);
}

#[test]
fn a_stop_vouches_for_no_record_of_the_next_process() {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    let (directory, log) = start_with_record(root.path(), &disk);
    assert_eq!(directory.stop(), Ok(true));
    drop((log, directory));
    drop(start_with_record(root.path(), &disk));
    assert!(!reboot(root.path(), &disk).has_kept_records());
}

#[test]
fn a_stop_vouches_for_a_closed_log_only_if_the_last_stop_did() {
    for was_stopped in [false, true] {
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let (directory, log) = start_with_record(root.path(), &disk);
        assert!(!was_stopped || directory.stop() == Ok(true));
        drop((log, directory));
        let directory = start(root.path(), &disk);
        let other = directory.open_log(TOPIC, TOPIC_ID, PartitionIndex(1), LogConfig::default());
        assert_eq!(directory.stop(), Ok(was_stopped));
        drop((other.unwrap(), directory));
        assert_eq!(reboot(root.path(), &disk).has_kept_records(), was_stopped);
    }
}

#[test]
fn a_damaged_witness_vouches_for_nothing() {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    drop(start_with_record(root.path(), &disk));
    let path = root.path().join("loss-witness");
    std::fs::write(&path, std::fs::read_to_string(&path).unwrap().replace("=7", "=6")).unwrap();
    let directory = start(root.path(), &disk);
    assert!(!directory.has_kept_records() && directory.may_have_registered());
    assert!(root.path().join("loss-witness.damaged").exists());
}

#[test]
fn the_metadata_log_stays_writable_after_a_stop() {
    let root = tempfile::tempdir().unwrap();
    let directory = open_directory(root.path(), Arc::new(RealDisk));
    let (name, id) = ("__cluster_metadata", Uuid::METADATA_TOPIC);
    let mut log = directory.open_log(name, id, PARTITION, LogConfig::default()).unwrap();
    assert_eq!(directory.stop(), Ok(true));
    append(&mut log, &[vec![1]]).unwrap();
}

#[test]
fn a_stop_that_fails_at_any_step_vouches_for_no_lost_record() {
    let faults = [Errno::IO, Errno::NOSPC].map(InjectedFault::Error);
    for fault in faults.into_iter().chain([InjectedFault::Crash]) {
        for step in 1.. {
            let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
            let (directory, log) = start_with_record(root.path(), &disk);
            let last_step = disk.steps() + step;
            disk.fail_in(step, fault);
            let stopped = directory.stop();
            let was_reached = disk.steps() >= last_step;
            drop((log, directory));
            let directory = reboot(root.path(), &disk.restarted());
            let records = read_all(&open_log(&directory, LogConfig::default()), 100).len();
            assert!(records == 1 || !directory.has_kept_records(), "{fault:?} at step {step}");
            assert!(stopped != Ok(true) || directory.has_kept_records(), "{fault:?} at {step}");
            if !was_reached {
                assert_eq!(stopped, Ok(true));
                break;
            }
        }
    }
}

#[test]
fn the_page_cache_is_known_by_its_mount_or_its_file_system() {
    let cases: [(&[&str], bool); 3] = [
        (&["cache.mount="], true),
        (&["cache.mount=", "cache.file.system="], false),
        (&["boot.id="], false),
    ];
    for (fields, is_same) in cases {
        // The only file system that every machine has and that reports its superblock.
        let root = tempfile::tempdir_in("/dev/shm").unwrap();
        drop(start_with_record(root.path(), &FaultDisk::new()));
        change_fields(root.path(), fields);
        if !is_same {
            change_fields(root.path(), &["cache.id="]);
        }
        let directory = open_directory(root.path(), Arc::new(RealDisk));
        assert_eq!(directory.has_kept_records(), is_same, "{fields:?}");
    }
}
