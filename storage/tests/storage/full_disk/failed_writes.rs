//! Tests of a disk that is full at the worst moment, and of the log's state afterwards.

use std::path::Path;
use std::sync::Arc;

use crate::support::*;
use milena_protocol::ids::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};
use milena_protocol::record::control::ControlType;
use milena_seeds::quick_or_long;
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::{
    AbortedTransaction, ActiveProducer, EpochEntry, Log, LogConfig, RealDisk, StorageError,
};
use rustix::io::Errno;

const FULL: InjectedFault = InjectedFault::Error(Errno::NOSPC);

fn start_after_restart(root: &Path) -> Offset {
    start_log(root, RealDisk, LogConfig::default()).1.log_start_offset()
}

/// A failed DeleteRecords must have no visible effect, or the log start offset would move back
/// after a restart.
#[test]
fn a_log_start_offset_is_persisted_before_it_is_visible() {
    for step in 1..=3 {
        let (root, disk, directory, mut log) = new_faulty_log(LogConfig::default());
        append_each(&mut log, (0..10).map(|number| vec![number]));
        log.advance_log_start_offset(Offset(3)).unwrap();
        disk.fail_in(step, FULL);
        assert_eq!(log.advance_log_start_offset(Offset(5)), Err(StorageError::Full), "{step}");
        assert_eq!(log.log_start_offset(), Offset(3));
        directory.maintain().unwrap();
        drop((log, directory));
        assert_eq!(start_after_restart(root.path()), Offset(3), "step {step}");
    }
}

#[test]
fn deleted_records_stay_deleted_after_a_power_cut() {
    for seed in 0..8 {
        let (root, disk, directory, mut log) = new_faulty_log(LogConfig::default());
        append(&mut log, &vec![vec![1]; 10]).unwrap();
        directory.maintain().unwrap();
        log.advance_log_start_offset(Offset(5)).unwrap();
        drop((log, directory));
        let mut random = milena_seeds::Rng::new(seed);
        disk.cut_power_torn(root.path(), || random.draw()).unwrap();
        let directory = open_directory(root.path(), Arc::new(disk));
        assert_eq!(open_log(&directory, LogConfig::default()).log_start_offset(), Offset(5));
    }
}

/// DeleteRecords must work on a full disk, because it frees space.
#[test]
fn records_are_deleted_with_the_space_that_is_kept_for_it() {
    for step in 1..=3 {
        let root = tempfile::tempdir().unwrap();
        std::fs::write(root.path().join("reserve"), [0; 4096]).unwrap();
        let disk = FaultDisk::new();
        let (directory, mut log) = start_log(root.path(), disk.clone(), LogConfig::default());
        append(&mut log, &[vec![1], vec![2]]).unwrap();
        // The fault is meant for the new start offset: a sync that fails is final.
        log.flush().unwrap();
        disk.fail_in(step, FULL);
        log.advance_log_start_offset(Offset(1)).unwrap();
        assert_eq!(log.log_start_offset(), Offset(1));
        drop((log, directory));
        assert_eq!(start_after_restart(root.path()), Offset(1), "step {step}");
    }
}

/// Everything that is derived from a log, as its readers see it.
#[derive(Debug, PartialEq)]
struct DerivedState {
    records: Vec<(Offset, Vec<u8>)>,
    by_time: Vec<Option<Offset>>,
    aborted: Vec<AbortedTransaction>,
    producers: Vec<ActiveProducer>,
    epochs: Vec<EpochEntry>,
}

const RECORDS: i64 = 60;

fn derived(log: &Log) -> DerivedState {
    let reader = log.reader();
    let end = log.log_end_offset();
    let at = |number: i64| {
        let found = reader.offset_for_timestamp(time_of(number), end).unwrap();
        found.map(|found| found.offset)
    };
    DerivedState {
        records: read_all(log, 500),
        by_time: (0..=RECORDS).map(at).collect(),
        aborted: reader.aborted_transactions(Offset(0), end),
        producers: log.producers(),
        epochs: reader.epochs(),
    }
}

/// A time for each record.
fn time_of(number: i64) -> Timestamp {
    Timestamp(NOW.0 + number * 10)
}

/// Records whose times rise, in transactions of which each third is aborted.
fn append_until(log: &mut Log, number: i64) {
    let end = log.log_end_offset().0;
    for number in end..number {
        let producer = ProducerId(number % 2);
        let context = context((number / 10) as i32);
        if number % 6 == 5 {
            let outcome = if number % 18 == 5 { ControlType::Abort } else { ControlType::Commit };
            append_marker(log, producer.0, outcome, time_of(number), context.leader_epoch.0);
            continue;
        }
        let known = log.producers().into_iter().find(|known| known.producer_id == producer);
        let sequence = known.map_or(0, |known| known.last_sequence.0 + 1);
        let mut builder = BatchBuilder::new(BatchOptions {
            producer_id: producer,
            producer_epoch: ProducerEpoch(0),
            base_sequence: Sequence(sequence),
            is_transactional: producer.0 == 1,
            ..BatchOptions::default()
        });
        builder.append(time_of(number), None, Some(&[number as u8; 60]), &[]);
        log.append_as_leader(&builder.build().unwrap(), context).unwrap();
    }
}

/// If a failed save counted as written, a restart would skip records in timestamp searches, expose
/// aborted records and lose producers.
#[test]
fn what_could_not_be_saved_is_saved_later() {
    let config = LogConfig {
        segment_bytes: 1200,
        index_interval_bytes: 100,
        file_delete_delay_ms: 0,
        retention_ms: -1,
        ..LogConfig::default()
    };
    for step in (1..).step_by(quick_or_long(5, 1)) {
        let (root, disk, directory, mut log) = new_faulty_log(config.clone());
        append_until(&mut log, RECORDS / 2);
        log.advance_log_start_offset(Offset(2)).unwrap();
        let before = disk.steps();
        disk.fail_in(step, FULL);
        let rejected = directory.maintain();
        if disk.steps() - before < step {
            assert!(step > 40, "too few steps to mean anything: {step}");
            break;
        }
        // A failed sync is final; what it left is for the next start to read.
        if directory.is_offline() {
            continue;
        }
        append_until(&mut log, RECORDS);
        let expected = derived(&log);
        directory.maintain().unwrap_or_else(|error| panic!("{rejected:?} at {step}: {error}"));
        assert_eq!(derived(&log), expected, "step {step}");
        drop((log, directory));
        for is_lossless in [true, false] {
            if !is_lossless {
                std::fs::remove_file(root.path().join("milena-tail-checkpoint")).unwrap();
            }
            let (_directory, log) = start_log(root.path(), RealDisk, config.clone());
            assert_eq!(derived(&log), expected, "after {rejected:?} at step {step}");
        }
    }
}

/// A full disk skips `file.delete.delay.ms`, and frees space even in a log with one segment.
#[test]
fn a_full_disk_gets_the_space_of_deleted_records_at_once() {
    let (root, disk, directory, mut log) = new_faulty_log(LogConfig::default());
    let files = || {
        let names = std::fs::read_dir(root.path().join("orders-0")).unwrap();
        let names = names.map(|file| file.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name.contains(".log")).collect::<std::collections::BTreeSet<_>>()
    };
    for end in [1, 2] {
        append(&mut log, &[vec![1; 100_000]]).unwrap();
        log.update_high_watermark(Offset(end));
        log.advance_log_start_offset(Offset(end)).unwrap();
        assert_eq!(log.apply_retention(NOW).unwrap().len(), 1);
        directory.maintain().unwrap();
        assert_eq!(files().len(), 2, "the deleted file waits: {:?}", files());
        disk.limit_space(Some(0));
        directory.maintain().unwrap();
        assert_eq!(files().into_iter().collect::<Vec<_>>(), [format!("{end:020}.log")]);
        disk.limit_space(None);
    }
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(2), Offset(2)));
}
