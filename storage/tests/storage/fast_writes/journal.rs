//! Records that are durable in the sync journal.

use std::sync::Arc;

use milena_protocol::ids::Offset;
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::{FlushHandle, Log, LogConfig, LogDirectory, RealDisk};
use rustix::io::Errno;

use super::fixture::{
    Holder, append_numbered, commit, crash_with, durable, edit, file_has, fill_buffer,
    fill_journal, is_tail_lost, new_fast_log, open,
};
use crate::support::{
    NOW, PARTITION, TOPIC, open_directory, open_log, start_log, values, values_at_start,
};

/// Cuts the power after `work`, and returns what it expects and what is left.
fn after_power_cut(
    work: impl FnOnce(&LogDirectory, Log, &mut Vec<Vec<u8>>),
) -> (Vec<Vec<u8>>, Vec<Vec<u8>>) {
    let (root, disk, directory, mut log) = new_fast_log(durable());
    let mut expected = fill_journal(&directory, &mut log);
    work(&directory, log, &mut expected);
    drop(directory);
    disk.cut_power(root.path()).unwrap();
    (expected, values_at_start(root.path(), disk, durable()))
}

#[test]
fn committed_records_survive_a_power_cut() {
    let (expected, found) = after_power_cut(|_, _, _| ());
    assert_eq!(found, expected);
}

#[test]
fn records_that_were_flushed_together_survive_a_power_cut() {
    let (expected, found) = after_power_cut(|_, mut log, expected| {
        expected.push(append_numbered(&mut log, 100));
        assert_eq!(FlushHandle::flush_together([&log.flush_handle()]), [true]);
    });
    assert_eq!(found, expected);
}

/// Transaction markers are synced in any topic.
#[test]
fn an_awaited_sync_of_an_unsynced_topic_uses_the_journal_too() {
    let (root, disk, directory, mut log) = new_fast_log(LogConfig::default());
    let mut expected = fill_journal(&directory, &mut log);
    expected.push(append_numbered(&mut log, 100));
    assert_eq!(FlushHandle::flush_together([&log.flush_handle()]), [true]);
    drop((log, directory));
    disk.cut_power(root.path()).unwrap();
    assert_eq!(values_at_start(root.path(), disk, LogConfig::default()), expected);
}

#[test]
fn a_log_that_the_journal_cannot_take_is_left_to_the_caller() {
    let (_root, _disk, directory, mut log) = new_fast_log(durable());
    fill_journal(&directory, &mut log);
    append_numbered(&mut log, 200 << 10);
    assert_eq!(FlushHandle::flush_together([&log.flush_handle()]), [false]);
    assert_eq!(log.flushed_offset(), Offset(6));
}

/// The journal may retire its entries with a `syncfs` of the data directory.
#[test]
fn a_log_that_may_be_on_another_file_system_is_not_journaled() {
    let (root, _disk, directory, log) = new_fast_log(durable());
    let (path, elsewhere) = (log.path().to_owned(), tempfile::tempdir().unwrap());
    drop((log, directory));
    std::fs::rename(&path, elsewhere.path().join("log")).unwrap();
    std::os::unix::fs::symlink(elsewhere.path().join("log"), &path).unwrap();
    let directory = open(root.path(), Arc::new(RealDisk));
    let mut log = open_log(&directory, durable());
    fill_journal(&directory, &mut log);
    append_numbered(&mut log, 100);
    assert_eq!(FlushHandle::flush_together([&log.flush_handle()]), [false]);
}

/// Otherwise the other tests would pass without a journal.
#[test]
fn the_segment_alone_lacks_them() {
    let (expected, found) = after_power_cut(|directory, _, _| {
        std::fs::remove_file(directory.path().join("sync-journal")).unwrap();
        directory.disk().sync_directory(directory.path()).unwrap();
    });
    assert_eq!(found, expected[..1]);
}

/// The journal drops its entries once the segment's file is synced.
#[test]
fn a_log_that_becomes_durable_commits_buffered_records_to_its_file() {
    let (root, _disk, directory, mut log) = new_fast_log(LogConfig::default());
    fill_buffer(&directory, &mut log);
    log.set_config(durable());
    for _ in 0..3 {
        assert!(file_has(root.path(), &commit(&mut log)));
    }
}

#[test]
fn a_full_journal_loses_nothing() {
    let (expected, found) = after_power_cut(|_, mut log, expected| {
        expected.extend((0..100).map(|_| commit(&mut log)));
    });
    assert_eq!(found, expected);
}

#[test]
fn truncated_records_do_not_return() {
    let (expected, found) = after_power_cut(|_, mut log, expected| {
        log.truncate_to(Offset(3), NOW).unwrap();
        expected.truncate(3);
    });
    assert_eq!(found, expected);
}

#[test]
fn a_recreated_log_gets_no_records_of_the_deleted_one() {
    let (expected, found) = after_power_cut(|directory, log, expected| {
        directory.delete_log(TOPIC, PARTITION).unwrap();
        drop(log);
        *expected = vec![commit(&mut open_log(directory, durable()))];
    });
    assert_eq!(found, expected);
}

#[test]
fn ending_fast_writes_keeps_the_records_durable() {
    let (expected, found) = after_power_cut(|directory, _, _| {
        assert!(directory.journaled_bytes() > 0);
        directory.end_fast_writes().unwrap();
        assert_eq!(directory.journaled_bytes(), 0);
        assert!(!directory.path().join("sync-journal").exists());
    });
    assert_eq!(found, expected);
}

#[test]
fn a_kill_and_then_a_power_cut_lose_nothing() {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    let directory = open(root.path(), Arc::new(disk.clone()));
    let expected = fill_journal(&directory, &mut open_log(&directory, durable()));
    drop(directory);
    drop(open_directory(root.path(), Arc::new(disk.clone())));
    disk.cut_power(root.path()).unwrap();
    assert_eq!(values_at_start(root.path(), disk, durable()), expected);
}

/// Its blocks may be shared with a snapshot or a reflink copy.
#[test]
fn a_journal_that_runs_out_of_space_leaves_the_logs_to_sync_their_segments() {
    for is_retired in [false, true] {
        let (root, disk, directory, mut log) = new_fast_log(durable());
        let mut expected = fill_journal(&directory, &mut log);
        let full = InjectedFault::Error(Errno::NOSPC);
        if is_retired {
            // The header is written after the segment is synced.
            disk.fail_in(2, full);
            log.truncate_to(Offset(3), NOW).unwrap();
            expected.truncate(3);
        } else {
            expected.push(append_numbered(&mut log, 100));
            disk.fail_in(1, full);
            log.flush_handle().flush(log.log_end_offset()).unwrap();
            directory.check_fast_write_invariants();
            directory.maintain().unwrap();
        }
        assert!(!root.path().join("sync-journal").exists());
        expected.push(commit(&mut log));
        drop((log, directory));
        disk.cut_power(root.path()).unwrap();
        assert_eq!(values_at_start(root.path(), disk, durable()), expected);
    }
}

#[test]
fn a_last_group_whose_copies_are_damaged_in_different_places_loses_nothing() {
    const LAST_GROUP: usize = 9 << 12;
    for [first, second] in [[150, 160], [4, 150], [150, 4], [0, 150], [150, 0]] {
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let expected = crash_with(Holder::Journal, root.path(), &disk);
        edit(root.path(), "sync-journal", |it| {
            it[LAST_GROUP + first] ^= 1;
            it[LAST_GROUP + 4096 + second] ^= 1;
        });

        let (_directory, log) = start_log(root.path(), disk, durable());
        assert!(values(&log) == expected && !is_tail_lost(&log), "bytes {first} and {second}");
    }
}
