//! Tests of the loss witness, from which a process learns whether records were lost since the
//! previous one.

use std::path::Path;
use std::sync::Arc;

use crate::support::*;
use milena_protocol::ids::{BrokerEpoch, Offset, Uuid};
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::{LogConfig, LogDirectory, OpenLogError, ReadLimit, RealDisk, StorageError};
use rustix::io::Errno;

/// A process that appends, does what the test wants, and dies.
fn first_process(root: &Path, disk: &FaultDisk, last: impl FnOnce(&LogDirectory)) {
    let directory = open_directory(root, Arc::new(disk.clone()));
    directory.persist_broker_epoch(BrokerEpoch(7)).unwrap();
    let mut log = open_log(&directory, LogConfig::default());
    append(&mut log, &[vec![1]]).unwrap();
    last(&directory);
}

/// Otherwise a replica that lost nothing leaves the ISR on every restart.
#[test]
fn a_kill_alone_is_lossless() {
    let root = tempfile::tempdir().unwrap();
    first_process(root.path(), &FaultDisk::new(), |_| ());
    let (directory, log) = start_log(root.path(), RealDisk, LogConfig::default());
    assert_eq!(directory.previous_witness().unwrap().broker_epoch, BrokerEpoch(7));
    assert!(directory.is_lossless_restart());
    assert_eq!(log.flushed_offset(), log.log_end_offset());
}

/// After a power loss, a process that exits before it registers must not hide the loss from the
/// next one, which runs under the same kernel.
#[test]
fn what_another_kernel_lost_stays_lost() {
    let root = tempfile::tempdir().unwrap();
    first_process(root.path(), &FaultDisk::new(), |_| ());
    let witness = root.path().join("loss-witness");
    let text = std::fs::read_to_string(&witness).unwrap();
    let (body, _) = text.split_at(text.find("crc=").unwrap());
    let other = body.replace("boot.id=", "boot.id=another-");
    let crc = crc32fast::hash(other.as_bytes());
    std::fs::write(&witness, format!("{other}crc={crc:08x}\n")).unwrap();
    let second = open_directory(root.path(), Arc::new(RealDisk));
    assert!(!second.is_same_kernel());
    drop(second);
    let third = open_directory(root.path(), Arc::new(RealDisk));
    assert!(third.is_same_kernel());
    assert_eq!(third.previous_witness().unwrap().broker_epoch, BrokerEpoch(-1));
}

/// Exiting before the controller's registration response must not make the next process count as
/// having lost records.
#[test]
fn a_registration_without_a_response_is_left_to_the_next_process() {
    let root = tempfile::tempdir().unwrap();
    let incarnation = Uuid::from_u128(5 << 64);
    first_process(root.path(), &FaultDisk::new(), |directory| {
        directory.persist_incarnation(incarnation).unwrap();
    });
    let second = open_directory(root.path(), Arc::new(RealDisk));
    assert_eq!(second.unconfirmed_incarnation(), Some(incarnation));
    second.persist_broker_epoch(BrokerEpoch(8)).unwrap();
    drop(second);
    let third = open_directory(root.path(), Arc::new(RealDisk));
    assert_eq!(third.unconfirmed_incarnation(), None);
}

/// Otherwise a replica whose disk failed stays in the ISR without its records.
#[test]
fn a_process_that_met_a_failure_leaves_no_witness() {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    first_process(root.path(), &disk, |directory| {
        disk.fail_in(1, InjectedFault::Error(Errno::IO));
        assert!(directory.maintain().is_err() && directory.is_offline());
        // Nor does it leave one afterwards.
        assert!(directory.persist_broker_epoch(BrokerEpoch(8)).is_err());
        assert!(directory.maintain().is_err());
    });
    let (directory, _log) = start_log(root.path(), RealDisk, LogConfig::default());
    assert_eq!(directory.previous_witness(), None);
    assert!(!directory.is_lossless_restart());
}

/// A page that the kernel failed to write between two processes must not count as synced.
#[test]
fn a_failure_between_two_processes_is_found() {
    let root = tempfile::tempdir().unwrap();
    first_process(root.path(), &FaultDisk::new(), |_| ());
    let disk = FaultDisk::new();
    let (directory, _log) = start_log(root.path(), disk.clone(), LogConfig::default());
    disk.fail_in(1, InjectedFault::Error(Errno::IO));
    assert!(!directory.is_lossless_restart());
    assert!(directory.is_offline());
}

/// After a power loss, a deleted topic's records must not be served as those of a new topic with
/// the same name.
#[test]
fn whose_records_they_are_is_as_durable_as_the_records() {
    let (root, disk, directory, mut log) = new_faulty_log(LogConfig::default());
    append(&mut log, &[vec![1]]).unwrap();
    log.flush().unwrap();
    drop((log, directory));
    disk.cut_power(root.path()).unwrap();
    let directory = open_directory(root.path(), Arc::new(RealDisk));
    let other = Uuid::from_u128(7 << 64);
    let opened = directory.open_log(TOPIC, other, PARTITION, LogConfig::default());
    assert!(matches!(opened, Err(OpenLogError::TopicIdMismatch { found: TOPIC_ID, .. })));
    assert_eq!(read_all(&open_log(&directory, LogConfig::default()), 100).len(), 1);
}

/// Records of an unknown topic must not be served as those of a topic that reuses the name.
#[test]
fn records_without_a_topic_id_are_given_to_no_topic() {
    let root = tempfile::tempdir().unwrap();
    let open = |id| {
        let directory = open_directory(root.path(), Arc::new(RealDisk));
        directory.open_log(TOPIC, id, PARTITION, LogConfig::default())
    };
    let mut log = open(TOPIC_ID).unwrap();
    std::fs::remove_file(root.path().join("orders-0/partition.metadata")).unwrap();
    // An empty log may be given to any topic.
    drop(open(TOPIC_ID).unwrap());
    append(&mut log, &[vec![1]]).unwrap();
    drop(log);
    std::fs::remove_file(root.path().join("orders-0/partition.metadata")).unwrap();
    std::fs::remove_file(root.path().join("orders-0/reached-offset")).unwrap();
    let other = Uuid::from_u128(7 << 64);
    assert!(
        matches!(open(other), Err(OpenLogError::TopicIdMissing { expected }) if expected == other)
    );
    // The metadata topic always has the same id.
    assert_eq!(read_all(&open(Uuid::METADATA_TOPIC).unwrap(), 100).len(), 1);
}

/// A follower on a full disk must not continue after a hole when a reader prevents its file from
/// being truncated.
#[test]
fn a_log_that_cannot_be_cut_is_whole_or_offline() {
    let mut outcomes = [0, 0];
    for step in 1..40 {
        let (_root, disk, directory, mut log) = new_faulty_log(LogConfig::default());
        append_each(&mut log, (0..4).map(|value| vec![value]));
        let end = log.log_end_offset();
        let limit = ReadLimit::new(end, 1 << 20);
        let view = log.reader().read_blocking(Offset(0), limit).unwrap().records;
        disk.fail_in(step, InjectedFault::Error(Errno::NOSPC));
        if log.truncate_to(Offset(2), NOW).is_ok() {
            continue;
        }
        outcomes[usize::from(directory.is_offline())] += 1;
        if !directory.is_offline() {
            let read = log.reader().read_blocking(Offset(0), limit).unwrap().records;
            assert!(log.log_end_offset() == end && read == view, "step {step}");
        }
    }
    assert!(outcomes.iter().all(|count| *count > 0), "both happen: {outcomes:?}");
}

/// A slow consumer on a full disk must not take all of the broker's logs offline.
#[test]
fn a_log_with_a_reader_is_truncated_once_there_is_space() {
    let config = LogConfig { segment_bytes: 300, ..LogConfig::default() };
    let (root, disk, directory, mut log) = new_faulty_log(config.clone());
    append_each(&mut log, (0..9).map(|value| vec![value]));
    let end = log.log_end_offset();
    let limit = ReadLimit::new(end, 1 << 20);
    let view = log.reader().read_blocking(Offset(0), limit).unwrap().records;
    let before = view.to_vec();
    disk.limit_space(Some(0));
    assert_eq!(log.truncate_to(Offset(2), NOW), Err(StorageError::Full));
    assert!(!directory.is_offline() && log.log_end_offset() == end);
    assert_eq!(read_all(&log, 1 << 20).len(), 9, "nothing was changed");
    disk.limit_space(None);
    log.truncate_to(Offset(2), NOW).unwrap();
    for value in [7, 8] {
        append(&mut log, &[vec![value]]).unwrap();
        log.truncate_to(Offset(2), NOW).unwrap();
        assert_eq!(view[..], before, "bytes that a reader has never change");
    }
    append(&mut log, &[vec![9]]).unwrap();
    drop((log, directory));
    let directory = open_directory(root.path(), Arc::new(RealDisk));
    let read = read_all(&open_log(&directory, config), 1 << 20);
    let values: Vec<u8> = read.iter().map(|(_, value)| value[0]).collect();
    assert_eq!(values, [0, 1, 9]);
}
