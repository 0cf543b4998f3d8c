//! Tests of producer state after a kill or an abort.

use crate::support::keyed::{in_transaction, keyed_batch, pair};
use crate::support::*;
use milena_protocol::ids::{Offset, ProducerId};
use milena_protocol::record::control::ControlType;
use milena_storage::disk::InjectedFault;
use milena_storage::{AppendError, Log, LogConfig, RealDisk};

const BATCHES: i32 = 12;

fn send(log: &mut Log, sequence: i32) -> (Offset, bool) {
    let batch = idempotent(7, 0, sequence, &[vec![7; 100]]);
    let appended = log.append_as_leader(&batch, context(0)).unwrap();
    (appended.base_offset, appended.duplicate)
}

#[test]
fn a_producer_is_found_by_its_id() {
    let (_root, _directory, mut log) = new_log(LogConfig::default());
    send(&mut log, 0);
    assert_eq!(log.producer(ProducerId(7)), Some(log.producers()[0]));
    assert_eq!(log.producer(ProducerId(8)), None);
}

/// A client resends all five requests that were in flight when the broker was killed. None may be
/// rejected as out of order.
#[test]
fn all_five_batches_are_recognised_after_a_kill_at_any_step_of_a_save() {
    for step in 1.. {
        let (root, disk, directory, mut log) = new_faulty_log(LogConfig::default());
        for sequence in 0..BATCHES {
            assert_eq!(send(&mut log, sequence), (Offset(sequence.into()), false));
            // After a roll there are fewer than five batches to replay.
            if sequence == BATCHES - 4 {
                log.roll(NOW).unwrap();
                directory.maintain().unwrap();
            }
            if sequence == BATCHES - 3 {
                directory.maintain().unwrap();
            }
        }
        disk.fail_in(step, InjectedFault::Crash);
        let is_over = directory.maintain().is_ok();
        drop((log, directory));
        let (_directory, mut log) = start_log(root.path(), RealDisk, LogConfig::default());
        for sequence in BATCHES - 5..BATCHES {
            let expected = (Offset(sequence.into()), true);
            assert_eq!(send(&mut log, sequence), expected, "step {step}");
        }
        assert_eq!(send(&mut log, BATCHES), (Offset(BATCHES.into()), false));
        if is_over {
            assert!(step > 5, "the save has too few steps to mean anything: {step}");
            break;
        }
    }
}

#[test]
fn all_five_batches_are_recognised_although_only_the_snapshot_is_left() {
    let (root, directory, mut log) = new_log(LogConfig::default());
    (0..BATCHES).for_each(|sequence| _ = send(&mut log, sequence));
    directory.stop().unwrap();
    drop((log, directory));
    std::fs::remove_file(root.path().join(format!("orders-0/{BATCHES:020}.producers"))).unwrap();

    let (_directory, mut log) = start_log(root.path(), RealDisk, LogConfig::default());
    for sequence in BATCHES - 5..BATCHES {
        assert_eq!(send(&mut log, sequence), (Offset(sequence.into()), true));
    }
}

/// Producer state from a truncated history must not constrain the records that replace it.
#[test]
fn producers_go_with_what_they_wrote() {
    let (root, directory, mut log) = new_log(LogConfig::default());
    for sequence in 0..8 {
        send(&mut log, sequence);
    }
    directory.maintain().unwrap();
    log.truncate_to(Offset(6), NOW).unwrap();
    assert_eq!(log.producers()[0].last_sequence.0, 5);
    directory.maintain().unwrap();
    log.truncate_fully_and_start_at(Offset(100), NOW).unwrap();
    assert!(log.producers().is_empty());
    directory.maintain().unwrap();
    drop((log, directory));
    let (_directory, log) = start_log(root.path(), RealDisk, LogConfig::default());
    assert!(log.producers().is_empty());
}

#[test]
fn a_producer_continues_after_a_kill_that_follows_the_removal_of_all_its_batches() {
    let root = tempfile::tempdir().unwrap();
    let send = |log: &mut Log, sequence| {
        log.append_as_leader(&idempotent(7, 0, sequence, &[vec![1]]), context(0)).map(drop)
    };
    let (directory, mut log) = start_log(root.path(), RealDisk, LogConfig::default());
    send(&mut log, 0).unwrap();
    directory.stop().unwrap();
    drop((log, directory));

    // The stop has left a snapshot, which the next batch outdates.
    let (directory, mut log) = start_log(root.path(), RealDisk, LogConfig::default());
    send(&mut log, 1).unwrap();
    log.update_high_watermark(Offset(2));
    log.advance_log_start_offset(Offset(2)).unwrap();
    assert_eq!(log.apply_retention(NOW).unwrap().len(), 1);
    drop((log, directory));

    let (_directory, mut log) = start_log(root.path(), RealDisk, LogConfig::default());
    send(&mut log, 2).unwrap();
}

/// Without the tail checkpoint, `.producers` does not count either.
#[test]
fn a_retry_from_before_the_last_two_segments_needs_the_file_of_producers() {
    let producers = "orders-0/00000000000000000004.producers";
    for lost in [None, Some(producers), Some("milena-tail-checkpoint")] {
        let (root, directory, mut log) = new_log(LogConfig::default());
        for sequence in 0..4 {
            send(&mut log, sequence);
            log.roll(NOW).unwrap();
        }
        directory.stop().unwrap();
        drop((log, directory));
        if let Some(file) = lost {
            std::fs::remove_file(root.path().join(file)).unwrap();
        }

        let (_directory, mut log) = start_log(root.path(), RealDisk, LogConfig::default());
        assert_eq!(send(&mut log, 2), (Offset(2), true), "{lost:?}");
        let retry = log.append_as_leader(&idempotent(7, 0, 0, &[vec![7; 100]]), context(0));
        assert_eq!((retry.is_ok(), log.log_end_offset()), (lost.is_none(), Offset(4)), "{lost:?}");
    }
}

/// librdkafka reuses the sequence numbers of unacknowledged records after it has aborted them.
#[test]
fn a_batch_of_an_ended_transaction_makes_no_later_one_a_duplicate() {
    let (_root, _directory, mut log) = new_log(LogConfig::default());
    let send = |log: &mut Log, sequence| {
        let batch = keyed_batch(in_transaction(7, sequence), NOW, &[pair("k", Some("v"))]);
        log.append_as_leader(&batch, context(0))
    };
    send(&mut log, 0).unwrap();
    append_marker(&mut log, 7, ControlType::Abort, NOW, 0);
    // First without an open transaction, and then with one.
    for is_retry in [false, true] {
        let reused = send(&mut log, 0);
        assert!(matches!(reused, Err(AppendError::OutOfOrderSequence { .. })), "{reused:?}");
        assert_eq!(send(&mut log, 1).unwrap().duplicate, is_retry);
    }
}
