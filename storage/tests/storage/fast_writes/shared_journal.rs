//! One journal for the periodic sync of slow logs and for awaited syncs.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_protocol::ids::Offset;
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::{DirectoryOptions, LogConfig, WriteOptions};
use tempfile::TempDir;

use super::fixture::{
    append_numbered, commit, durable, edit, new_fast_log, open_with, shared_options,
};
use super::slow_logs::{Node, assert_survives_power_cut, open_numbered, recovery_points};
use crate::support::{NOW, open_log, start_log, values};

fn sized(journal_bytes: usize) -> DirectoryOptions {
    let writes = WriteOptions { journal_bytes, ..shared_options().writes };
    DirectoryOptions { writes, ..shared_options() }
}

/// Slow logs, of which the last one syncs every record, after three rounds.
fn mixed(count: i32) -> (TempDir, FaultDisk, Node) {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    let mut node = Node::start_with(root.path(), &disk, count, sized(1 << 20));
    node.logs.last_mut().unwrap().set_config(durable());
    (0..3).for_each(|_| mixed_round(&mut node));
    (root, disk, node)
}

fn mixed_round(node: &mut Node) {
    let last = node.logs.len() - 1;
    node.expected[last].push(commit(&mut node.logs[last]));
    node.round(last);
}

fn count_synced(root: &Path, work: impl FnOnce()) -> usize {
    let before = recovery_points(root);
    work();
    before.iter().zip(recovery_points(root)).filter(|(old, new)| *old != new).count()
}

#[test]
fn awaited_syncs_do_not_make_each_round_sync_all_slow_logs() {
    let (root, disk, mut node) = mixed(40);
    // More than one generation.
    for round in 0..24 {
        let synced = count_synced(root.path(), || mixed_round(&mut node));
        assert!((1..=8).contains(&synced), "{synced} segments in round {round}");
    }
    assert_survives_power_cut(root.path(), &disk, &node.kill());
}

#[test]
fn awaited_syncs_do_not_make_hundreds_of_busy_logs_sync_in_turn() {
    let (_root, disk, mut node) = mixed(300);
    node.logs.iter_mut().for_each(|log| drop(append_numbered(log, 20_000)));
    let before = disk.file_system_syncs();
    node.directory.maintain().unwrap();
    assert_eq!(disk.file_system_syncs(), before + 1, "a round would take seconds on a volume");
}

#[test]
fn a_truncation_does_not_wait_for_a_sync_of_each_slow_log() {
    let (_root, disk, mut node) = mixed(60);
    let before = disk.file_system_syncs();
    node.logs[58].truncate_to(Offset(2), NOW).unwrap();
    assert_eq!(disk.file_system_syncs(), before + 1);
}

#[test]
fn the_end_of_the_slow_load_does_not_sync_all_its_logs_at_once() {
    let (root, _disk, mut node) = mixed(40);
    for round in 0..8 {
        let synced = count_synced(root.path(), || node.round(0));
        assert!(synced <= 8, "{synced} segments in round {round}");
    }
}

#[test]
fn a_roll_of_a_synced_log_leaves_the_slow_logs_in_the_journal() {
    let (root, disk, mut node) = mixed(40);
    node.expected[39].push(commit(&mut node.logs[39]));
    node.logs[39].roll(NOW).unwrap();
    mixed_round(&mut node);
    let expected = node.kill();
    disk.cut_power(root.path()).unwrap();
    let segment = std::fs::read(root.path().join("orders-38/00000000000000000000.log")).unwrap();
    assert!(!segment.windows(10).any(|it| it == expected[38][2]), "its segment was synced");
    assert_survives_power_cut(root.path(), &disk, &expected);
}

#[test]
fn a_start_after_a_kill_replays_nothing_and_a_power_cut_then_loses_nothing() {
    let (root, disk, mut node) = mixed(140);
    node.expected[139].push(commit(&mut node.logs[139]));
    let (expected, steps) = (node.kill(), disk.steps());
    drop(open_with(root.path(), shared_options(), Arc::new(disk.clone())));
    assert!(disk.steps() - steps < 20, "the segments are written or synced");
    assert_survives_power_cut(root.path(), &disk, &expected);
}

#[test]
fn an_awaited_record_that_the_page_cache_has_dropped_before_a_kill_is_reported_and_restored() {
    let (root, disk, mut node) = mixed(140);
    let value = commit(&mut node.logs[139]);
    node.expected[139].push(value.clone());
    let expected = node.kill();
    edit(root.path(), "orders-139/00000000000000000000.log", |segment| {
        let start = segment.windows(value.len()).position(|it| it == value).unwrap();
        segment[start..][..value.len()].fill(0);
    });
    let directory = open_with(root.path(), sized(1 << 20), Arc::new(disk.clone()));
    assert!(open_numbered(&directory, 139).is_none(), "the log could lead without the record");
    assert!(directory.is_offline());
    drop(directory);
    assert_eq!(Node::start_with(root.path(), &disk, 140, sized(1 << 20)).expected, expected);
}

#[test]
fn a_journal_is_filled_ahead_of_its_groups_and_a_power_cut_at_that_limit_is_no_damage() {
    // Two copies of a record's group take 256 KiB, and 8 MiB are filled at first.
    const RECORD_BYTES: usize = 125 << 10;
    for is_maintained in [false, true] {
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let directory = open_with(root.path(), sized(18 << 20), Arc::new(disk.clone()));
        let mut log = open_log(&directory, durable());
        let mut expected = vec![commit(&mut log)];
        directory.maintain().unwrap();
        for number in 0..50 {
            expected.push(append_numbered(&mut log, RECORD_BYTES));
            log.flush_handle().flush(log.log_end_offset()).unwrap();
            // This begins a generation, and fills it for the rate so far.
            if is_maintained && number == 15 {
                directory.maintain().unwrap();
            }
        }
        assert_eq!(directory.journaled_bytes() > 8 << 20, is_maintained);
        drop((log, directory));
        disk.cut_power(root.path()).unwrap();
        let (directory, log) = start_log(root.path(), disk, durable());
        assert!(!directory.has_damaged_journal() && values(&log) == expected);
    }
}

#[test]
fn a_failed_disk_does_not_count_as_one_that_is_behind() {
    let (_root, disk, directory, mut log) = new_fast_log(LogConfig::default());
    append_numbered(&mut log, 10);
    disk.fail_in(1, InjectedFault::FailedSync);
    assert!(log.flush().is_err());
    assert_eq!(directory.unsynced_age(), Duration::ZERO);
}

#[test]
fn the_age_of_unsynced_records_is_zero_only_while_there_are_none() {
    let (_root, _disk, directory, mut log) = new_fast_log(LogConfig::default());
    assert_eq!(directory.unsynced_age(), Duration::ZERO);
    append_numbered(&mut log, 10);
    assert!(directory.unsynced_age() > Duration::ZERO);
    let began_at = Instant::now();
    directory.maintain().unwrap();
    assert_eq!(directory.unsynced_age(), Duration::ZERO);
    append_numbered(&mut log, 10);
    assert!(directory.unsynced_age() <= began_at.elapsed(), "it counts from an earlier round");
}
