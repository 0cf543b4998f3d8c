//! Records in the write buffer or the sync journal whose log has lost the ones before them.

use std::fs;
use std::sync::Arc;

use milena_protocol::ids::{LeaderEpoch, Offset, ProducerEpoch};
use milena_protocol::record::control::ControlType;
use milena_storage::disk::FaultDisk;
use milena_storage::{Log, LogConfig, RealDisk};

use super::fixture::{
    FIRST_SEGMENT, Holder, crash_with, durable, edit, fill_journal, new_fast_log,
};
use crate::support::keyed::{Writer, batches, end, in_transaction, keyed_batch, pair, write};
use crate::support::{
    NOW, PARTITION, TOPIC, TOPIC_ID, append, context, new_log, open_directory, open_log, read_all,
    start_log,
};

#[test]
fn the_newest_records_keep_their_offsets_although_the_segment_is_lost() {
    for (holder, is_deleted) in
        [(Holder::Buffer, true), (Holder::Buffer, false), (Holder::Journal, true)]
    {
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let expected = crash_with(holder, root.path(), &disk);
        match is_deleted {
            true => fs::remove_dir_all(root.path().join("orders-0")).unwrap(),
            false => edit(root.path(), FIRST_SEGMENT, |it| it.truncate(5000)),
        }
        let directory = open_directory(root.path(), Arc::new(disk));
        directory.replace_missing_log(TOPIC, TOPIC_ID, PARTITION).unwrap();
        let mut log = open_log(&directory, LogConfig::default());

        let [batches] = &log.find_salvage()[..] else { panic!("{holder:?}: no single run") };
        assert!(batches.offsets.start > log.log_end_offset(), "{holder:?}: nothing is lost");
        log.append_salvaged(batches, NOW).unwrap();
        let found = read_all(&log, 1 << 20);
        assert!(found.iter().all(|(at, value)| expected[at.0 as usize] == *value), "{holder:?}");
        assert_eq!(found.last().unwrap().0, Offset(expected.len() as i64 - 1), "{holder:?}");
    }
}

/// The producer's next commit would otherwise expose records whose abort marker is lost.
#[test]
fn a_transaction_that_is_open_before_lost_offsets_is_aborted() {
    check_open_transaction_is_aborted(false, Offset(3));
}

#[test]
fn a_transaction_that_is_open_before_a_tail_of_unknown_length_is_aborted() {
    check_open_transaction_is_aborted(true, Offset(100_000_001));
}

fn check_open_transaction_is_aborted(is_length_unknown: bool, end: Offset) {
    let (root, directory, mut log) = new_log(LogConfig::default());
    let writer = Writer { epoch: 3, ..in_transaction(7, 0) };
    let first = keyed_batch(writer, NOW, &[pair("k", Some("aborted"))]);
    log.append_as_leader(&first, context(0)).unwrap();
    match is_length_unknown {
        true => log.mark_tail_lost().unwrap(),
        false => _ = append(&mut log, &[vec![1], vec![2]]).unwrap(),
    }
    drop((log, directory));
    edit(root.path(), FIRST_SEGMENT, |it| it.truncate(first.len()));

    let (_directory, mut log) = start_log(root.path(), RealDisk, LogConfig::default());
    log.skip_lost_offsets(LeaderEpoch(1), NOW).unwrap();
    let [producer] = log.producers()[..] else { panic!("one producer") };
    assert_eq!(producer.transaction_start_offset, None);
    assert_eq!((producer.producer_epoch, log.log_end_offset()), (ProducerEpoch(4), end));
}

/// Opens two transactions, and returns the size of the log.
fn open_two_transactions(log: &mut Log) -> usize {
    for producer in [7, 8] {
        let writer = in_transaction(producer, 0);
        write(log, writer, &[pair("k", Some("v"))]);
    }
    batches(log).concat().len()
}

fn has_open_transaction(log: &Log) -> bool {
    log.producers().iter().any(|it| it.transaction_start_offset.is_some())
}

#[test]
fn more_transactions_than_lost_offsets_are_all_aborted() {
    let (root, directory, mut log) = new_log(LogConfig::default());
    let size = open_two_transactions(&mut log);
    end(&mut log, 8, 0, ControlType::Abort);
    drop((log, directory));
    edit(root.path(), FIRST_SEGMENT, |it| it.truncate(size));

    let (_directory, mut log) = start_log(root.path(), RealDisk, LogConfig::default());
    log.skip_lost_offsets(LeaderEpoch(1), NOW).unwrap();
    assert!(!has_open_transaction(&log));
}

#[test]
fn salvaged_batches_leave_an_offset_for_the_marker_of_each_open_transaction() {
    let (root, disk, directory, mut log) = new_fast_log(durable());
    let size = open_two_transactions(&mut log);
    fill_journal(&directory, &mut log);
    drop((log, directory));
    edit(root.path(), FIRST_SEGMENT, |it| it.truncate(size));

    let (_directory, mut log) = start_log(root.path(), disk, durable());
    let salvaged = log.find_salvage().remove(0);
    log.append_salvaged(&salvaged, NOW).unwrap();
    assert_eq!((has_open_transaction(&log), log.log_end_offset()), (false, Offset(8)));
}
