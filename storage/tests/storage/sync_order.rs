//! A deletion or a cleared mark must not outlast the records on which it relies.

use std::path::Path;

use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::record::control::ControlType;
use milena_storage::disk::FaultDisk;
use milena_storage::{CompactionBudget, Disk, Log, LogConfig, LogDirectory};

use crate::support::keyed::{self, NO_PRODUCER, compacted, consume, in_transaction, pair, table};
use crate::support::*;

/// Cuts the power after the kernel has written the log's names, but none of its records.
fn after_power_cut(
    root: &Path,
    disk: &FaultDisk,
    open: (LogDirectory, Log),
) -> (LogDirectory, Log) {
    let config = LogConfig::clone(&open.1.config());
    disk.sync_directory(open.1.path()).unwrap();
    drop(open);
    disk.cut_power(root).unwrap();
    start_log(root, disk.clone(), config)
}

fn append_committed(log: &mut Log, values: &[Vec<u8>]) {
    append_each(log, values.to_vec());
    log.update_high_watermark(log.log_end_offset());
}

#[test]
fn a_log_never_ends_before_its_start_after_a_power_cut() {
    let (root, disk, directory, mut log) = new_faulty_log(LogConfig::default());
    append_committed(&mut log, &[vec![0]]);
    log.flush().unwrap();
    append_committed(&mut log, &[vec![1], vec![2]]);
    log.start_handle().advance(Offset(3)).unwrap();
    let (_directory, log) = after_power_cut(root.path(), &disk, (directory, log));
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(3), Offset(3)));
}

/// The share coordinator does this on all replicas of `__share_group_state`.
#[test]
fn a_snapshot_is_synced_before_the_records_that_it_replaces_are_deleted() {
    let config = LogConfig { retention_ms: -1, retention_bytes: -1, ..LogConfig::default() };
    let (root, disk, directory, mut log) = new_faulty_log(config);
    append_committed(&mut log, &[b"update".to_vec()]);
    log.flush().unwrap();
    append_committed(&mut log, &[b"snapshot".to_vec()]);
    log.start_handle().advance(Offset(1)).unwrap();
    let (_directory, log) = after_power_cut(root.path(), &disk, (directory, log));
    assert_eq!(values(&log), [b"snapshot"]);
}

#[test]
fn retention_by_size_removes_no_synced_record_for_unsynced_ones() {
    let config = LogConfig { segment_bytes: 600, retention_bytes: 400, ..LogConfig::default() };
    let (root, disk, directory, mut log) = new_faulty_log(config);
    append_committed(&mut log, &[vec![1; 400]]);
    log.flush().unwrap();
    append_committed(&mut log, &[vec![2; 400]]);
    assert_eq!(log.start_handle().apply_retention(NOW).unwrap().len(), 1);
    let (_directory, log) = after_power_cut(root.path(), &disk, (directory, log));
    assert_eq!(values(&log), [vec![2; 400]]);
}

#[test]
fn lost_offsets_stay_skipped_once_the_log_counts_as_complete() {
    let (root, disk, directory, mut log) = new_faulty_log(LogConfig::default());
    append_committed(&mut log, &[vec![0]]);
    log.flush().unwrap();
    log.mark_tail_lost().unwrap();
    log.skip_lost_offsets(LeaderEpoch(1), NOW).unwrap();
    log.mark_complete().unwrap();
    let end = log.log_end_offset();
    let (_directory, log) = after_power_cut(root.path(), &disk, (directory, log));
    assert_eq!(log.log_end_offset(), end);
}

#[test]
fn compaction_removes_no_value_for_a_transaction_whose_marker_is_unsynced() {
    let (root, disk, directory, mut log) = new_faulty_log(compacted());
    keyed::write(&mut log, NO_PRODUCER, &[pair("key", Some("old"))]);
    keyed::write(&mut log, in_transaction(7, 0), &[pair("key", Some("new"))]);
    let filler = "x".repeat(1_100);
    for key in ["sealed", "active"] {
        keyed::write(&mut log, NO_PRODUCER, &[pair(key, Some(&filler))]);
    }
    log.flush().unwrap();
    directory.maintain().unwrap();
    keyed::end(&mut log, 7, 0, ControlType::Commit);
    compact_once(&log, NOW).unwrap().unwrap();
    let (_directory, mut log) = after_power_cut(root.path(), &disk, (directory, log));
    if log.first_open_transaction_offset().is_some() {
        keyed::end(&mut log, 7, 0, ControlType::Abort);
    }
    log.update_high_watermark(log.log_end_offset());
    assert!(table(&consume(&log, Offset::ZERO, 1 << 20, true)).contains_key(&b"key"[..]));
}

#[test]
fn compaction_removes_no_value_for_one_that_other_replicas_have_not_synced() {
    let (_root, _disk, directory, mut log) = new_faulty_log(compacted());
    let filler = "x".repeat(1_100);
    for (key, value) in [("key", "old"), ("a", &filler), ("key", &filler), ("b", &filler)] {
        keyed::write(&mut log, NO_PRODUCER, &[pair(key, Some(value))]);
    }
    log.flush().unwrap();
    directory.maintain().unwrap();
    let records_after_pass = |synced_end| {
        let compaction = log.compaction().with_synced_end(Offset(synced_end));
        compaction.compact(&CompactionBudget::default(), NOW, &mut |_| true).unwrap();
        consume(&log, Offset::ZERO, 1 << 20, true).len()
    };
    assert_eq!([2, 4].map(records_after_pass), [4, 3]);
}
