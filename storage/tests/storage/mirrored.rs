//! Tests of batches from another cluster, and of the cut of a diverged tail.

use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::record::batch::{Batch, patch};
use milena_protocol::record::control::ControlType;
use milena_protocol::record::run::Batches;
use milena_storage::{Log, LogConfig, RealDisk};

use crate::support::keyed::{
    NO_PRODUCER, batches, compacted, end, in_transaction, keyed_batch, pair, write,
};
use crate::support::{NOW, compact_once, new_faulty_log, new_log, read_all, start_log};

/// A batch of the source with one record of the key `k`.
fn placed(offset: i64, epoch: i32) -> Vec<u8> {
    let mut batch = keyed_batch(NO_PRODUCER, NOW, &[pair("k", Some("v"))]);
    patch::place(&mut batch, Offset(offset), LeaderEpoch(epoch));
    batch
}

fn mirror(log: &mut Log, offsets: impl IntoIterator<Item = i64>, epoch: i32) {
    let records = Vec::from_iter(offsets.into_iter().flat_map(|offset| placed(offset, epoch)));
    log.append_mirrored(&records, NOW).unwrap();
}

fn offsets(log: &Log) -> Vec<i64> {
    read_all(log, 1 << 20).into_iter().map(|(offset, _)| offset.0).collect()
}

fn quarantined_offsets(log: &Log) -> Vec<i64> {
    let mut found = Vec::new();
    for file in log.quarantined_files() {
        found.extend(Batches::new(&std::fs::read(file).unwrap()).map(|it| it.base_offset().0));
    }
    found
}

#[test]
fn a_gap_longer_than_a_segment_can_span_survives_a_restart_and_reaches_a_follower() {
    let expected = [0, (1 << 31) + 5, (1 << 33) + 7];
    let (root, directory, mut log) = new_log(LogConfig::default());
    mirror(&mut log, expected, 3);
    drop((log, directory));
    let (_directory, log) = start_log(root.path(), RealDisk, LogConfig::default());
    assert_eq!((offsets(&log), log.incomplete()), (expected.to_vec(), None));

    let (_root, _directory, mut follower) = new_log(LogConfig::default());
    for batch in batches(&log) {
        follower.append_as_follower(&batch, NOW).unwrap();
    }
    assert_eq!(batches(&follower), batches(&log));
    assert_eq!(offsets(&follower), expected);
}

#[test]
fn an_epoch_that_falls_is_stored_as_the_one_before_it() {
    let (_root, _directory, mut log) = new_log(LogConfig::default());
    log.append_mirrored(&[placed(0, -1), placed(1, 5), placed(2, 2), placed(3, 6)].concat(), NOW)
        .unwrap();
    let stored = batches(&log);
    assert_eq!(stored, [placed(0, 0), placed(1, 5), placed(2, 5), placed(3, 6)]);
    assert_eq!(Batch::parse(&stored[2]).unwrap().0.verify_crc(), Ok(()));
}

#[test]
fn a_batch_below_the_log_end_is_rejected() {
    let (_root, _directory, mut log) = new_log(LogConfig::default());
    assert!(log.append_mirrored(&[placed(4, 0), placed(3, 0)].concat(), NOW).is_err());
    assert_eq!(offsets(&log), [4]);
}

#[test]
fn a_cut_keeps_the_tail_of_all_segments_even_above_the_high_watermark() {
    let (root, directory, mut log) = new_log(LogConfig::default());
    mirror(&mut log, 0..3, 1);
    log.roll(NOW).unwrap();
    mirror(&mut log, 3..5, 2);
    log.update_high_watermark(Offset(1));
    log.cut_tail(Offset(2), NOW).unwrap();
    assert_eq!(log.latest_epoch(), Some(LeaderEpoch(1)));
    drop((log, directory));
    let (_directory, log) = start_log(root.path(), RealDisk, LogConfig::default());
    assert_eq!((offsets(&log), log.incomplete()), (vec![0, 1], None));
    assert_eq!(quarantined_offsets(&log), [2, 3, 4]);
}

#[test]
fn a_second_cut_at_the_same_offset_keeps_its_own_tail() {
    let (_root, _directory, mut log) = new_log(LogConfig::default());
    mirror(&mut log, 0..2, 1);
    log.cut_tail(Offset(1), NOW).unwrap();
    mirror(&mut log, 1..3, 2);
    log.cut_tail(Offset(1), Timestamp(NOW.0 + 1)).unwrap();
    assert_eq!(quarantined_offsets(&log), [1, 1, 2]);
}

#[test]
fn a_compacted_log_loses_only_a_tail_in_its_active_segment() {
    let (_root, _directory, mut log) = new_log(compacted());
    mirror(&mut log, 0..3, 1);
    log.cut_tail(Offset(2), NOW).unwrap();
    assert_eq!((offsets(&log), quarantined_offsets(&log)), (vec![0, 1], vec![2]));
}

#[test]
fn a_log_that_its_tail_has_compacted_is_kept_whole_and_copied_again() {
    let (root, directory, mut log) = new_log(compacted());
    mirror(&mut log, 0..3, 1);
    log.roll(NOW).unwrap();
    log.update_high_watermark(Offset(3));
    directory.maintain().unwrap();
    compact_once(&log, NOW).unwrap();
    assert_eq!(offsets(&log), [2]);
    log.cut_tail(Offset(2), NOW).unwrap();
    assert_eq!((log.log_end_offset(), quarantined_offsets(&log)), (Offset(0), vec![2]));
    assert!(log.incomplete().is_some());
    mirror(&mut log, 0..2, 1);
    drop((log, directory));
    let (_directory, log) = start_log(root.path(), RealDisk, compacted());
    assert_eq!((offsets(&log), quarantined_offsets(&log)), (vec![0, 1], vec![2]));
}

#[test]
fn a_log_is_copied_again_if_compaction_has_used_the_outcome_of_a_marker_in_its_tail() {
    for (marker, removed) in [(ControlType::Commit, 0), (ControlType::Abort, 1)] {
        let (_root, directory, mut log) = new_log(compacted());
        write(&mut log, NO_PRODUCER, &[pair("k", Some("old"))]);
        write(&mut log, in_transaction(5, 0), &[pair("k", Some("new"))]);
        write(&mut log, in_transaction(5, 1), &[pair("other", Some("new"))]);
        log.roll(NOW).unwrap();
        end(&mut log, 5, 0, marker);
        directory.maintain().unwrap();
        compact_once(&log, NOW).unwrap();
        assert!(!offsets(&log).contains(&removed), "{marker:?} leaves {:?}", offsets(&log));
        log.cut_tail(Offset(3), NOW).unwrap();
        assert_eq!(log.log_end_offset(), Offset(0), "{marker:?}");
    }
}

#[test]
fn a_cut_inside_a_transaction_keeps_the_tail_of_a_later_segment() {
    for cut in [1, 2] {
        let (_root, _directory, mut log) = new_log(LogConfig::default());
        write(&mut log, in_transaction(5, 0), &[pair("k", Some("open"))]);
        log.roll(NOW).unwrap();
        for _ in 0..2 {
            write(&mut log, NO_PRODUCER, &[pair("k", Some("tail"))]);
        }
        log.cut_tail(Offset(cut), NOW).unwrap();
        let mut kept = quarantined_offsets(&log);
        kept.sort_unstable();
        assert_eq!(kept, [0, 1, 2], "after a cut at {cut}");
    }
}

#[test]
fn records_that_follow_a_quarantine_without_a_truncation_are_kept_too() {
    let (_root, _directory, mut log) = new_log(LogConfig::default());
    mirror(&mut log, 0..2, 3);
    log.update_high_watermark(Offset(2));
    log.quarantine_from(Offset(1), NOW).unwrap();
    mirror(&mut log, [2], 3);
    log.cut_tail(Offset(1), NOW).unwrap();
    assert!(quarantined_offsets(&log).contains(&2));
}

#[test]
fn a_tail_is_not_cut_unless_its_linked_segments_are_durable() {
    let (_root, disk, _directory, mut log) = new_faulty_log(LogConfig::default());
    mirror(&mut log, 0..2, 3);
    log.roll(NOW).unwrap();
    mirror(&mut log, [2], 3);
    disk.fail_write_back(&log.path().join("00000000000000000002.log")).unwrap();
    assert!(log.cut_tail(Offset(1), NOW).is_err());
}

#[test]
fn a_linked_segment_needs_space_only_for_what_stays_in_it() {
    let (_root, disk, _directory, mut log) = new_faulty_log(LogConfig::default());
    mirror(&mut log, [0], 3);
    log.roll(NOW).unwrap();
    mirror(&mut log, 1..2000, 3);
    log.update_high_watermark(Offset(2000));
    log.quarantine_from(Offset(0), NOW).unwrap();
    disk.limit_space(Some(100_000));
    assert_eq!(log.truncate_to(Offset(2), NOW), Ok(()));
}
