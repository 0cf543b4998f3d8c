//! A crash after every single write of a compaction.
//!
//! A durable log is prepared with transactions, tombstones and an emptied producer. It is then
//! compacted repeatedly, with the fault one step later each time, until a compaction completes.
//! After each crash, consumers must read the same as before, and the next pass must compact the
//! log.

use std::collections::BTreeMap;
use std::path::Path;

use crate::support::keyed::*;
use crate::support::*;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::control::ControlType;
use milena_seeds::Rng;
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::{
    CompactError, CompactionBudget, Log, LogConfig, LogDirectory, RealDisk, StorageError,
};
use rustix::io::Errno;

fn config() -> LogConfig {
    LogConfig { segment_bytes: 1024, ..compacted() }
}

/// The state that compaction must preserve.
#[derive(Debug, PartialEq)]
struct LogFingerprint {
    table: BTreeMap<Vec<u8>, Vec<u8>>,
    producers: Vec<(i64, i16, i32, Option<Offset>)>,
    start: Offset,
    end: Offset,
}

fn seen(log: &Log) -> LogFingerprint {
    LogFingerprint {
        table: table(&consume(log, Offset(0), 500, true)),
        producers: producer_states(log),
        start: log.log_start_offset(),
        end: log.log_end_offset(),
    }
}

/// Two passes give a marker its horizon, and a third removes the marker.
const ROUNDS: i64 = 3;

fn prepare(directory: &LogDirectory, log: &mut Log) {
    let mut random = Rng::from_state(7);
    let mut sequences = [0; 4];
    for round in 0..16 {
        let producer = random.below(4) as i64;
        let sequence = &mut sequences[producer as usize];
        let is_transactional = producer > 1;
        let writer = match producer {
            0 => NO_PRODUCER,
            _ => {
                Writer { producer, epoch: 0, sequence: *sequence, is_transactional, ..NO_PRODUCER }
            }
        };
        let pairs: Vec<Pair> = (0..3)
            .map(|_| {
                let key = format!("key {}", random.below(9));
                let value = format!("{round} {}", "v".repeat(random.below(120) as usize));
                pair(&key, (random.below(5) > 0).then_some(value.as_str()))
            })
            .collect();
        write(log, writer, &pairs);
        *sequence += 3;
        if is_transactional {
            let aborts = random.below(2) == 0;
            end(log, producer, 0, if aborts { ControlType::Abort } else { ControlType::Commit });
        }
    }
    log.roll(NOW).unwrap();
    directory.maintain().unwrap();
}

fn at(round: i64) -> Timestamp {
    Timestamp(NOW.0 + round * 2000)
}

fn compact(log: &Log, now: Timestamp) -> Result<(), CompactError> {
    // Fewer keys at a time than there are: several passes over several segments.
    let budget = CompactionBudget { dedupe_buffer_bytes: 24 * 8, ..CompactionBudget::default() };
    while log.compaction().compact(&budget, now, &mut |_| true)?.is_some() {}
    Ok(())
}

/// Prepares a log and compacts it for several rounds, with a fault in the last. Returns the state
/// before that round and the result of the compaction.
fn run(
    root: &Path,
    disk: &FaultDisk,
    rounds: i64,
    step: u64,
    fault: InjectedFault,
) -> (LogFingerprint, Result<(), CompactError>) {
    let (directory, mut log) = start_log(root, disk.clone(), config());
    prepare(&directory, &mut log);
    for round in 1..rounds {
        compact(&log, at(round)).unwrap();
        write(&mut log, NO_PRODUCER, &[pair(&format!("round {round}"), Some("x"))]);
        log.roll(NOW).unwrap();
        directory.maintain().unwrap();
    }
    let before = seen(&log);
    disk.fail_in(step, fault);
    let result = compact(&log, at(rounds));
    (before, result)
}

fn check(root: &Path, before: &LogFingerprint, rounds: i64, place: &str) {
    for again in 0..2 {
        let (_directory, mut log) = start_log(root, RealDisk, config());
        // All of it was committed, which a new leader finds out.
        log.update_high_watermark(log.log_end_offset());
        assert_eq!(&seen(&log), before, "{place}, open {again}");
        for suffix in [".cleaned", ".swap", ".quarantined"] {
            assert!(files_ending_in(log.path(), suffix).is_empty(), "{place} left a {suffix}");
        }
        compact(&log, at(rounds + again)).unwrap();
        assert_eq!(&seen(&log), before, "{place}, compacted {again}");
        let mut keys: Vec<Vec<u8>> =
            consume(&log, Offset(0), 500, false).into_iter().map(|found| found.pair.0).collect();
        let count = keys.len();
        keys.sort();
        keys.dedup();
        assert_eq!(keys.len(), count, "{place}: a key twice after a whole pass");
    }
}

/// A kill -9 must neither lose the last value of a key nor resurrect an old one.
#[test]
fn a_kill_at_any_step_leaves_the_old_or_the_new() {
    for (fault, rounds) in
        [(InjectedFault::Crash, 1), (InjectedFault::Crash, ROUNDS), (InjectedFault::Torn, 2)]
    {
        for step in fault_steps() {
            let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
            let (before, result) = run(root.path(), &disk, rounds, step, fault);
            check(root.path(), &before, rounds, &format!("{fault:?} in {rounds} at {step}"));
            if result.is_ok() {
                assert!(step > 20, "too few steps to mean anything: {step}");
                break;
            }
        }
    }
}

/// A power loss must not leave a segment with unsynced bytes.
#[test]
fn a_power_cut_at_any_step_leaves_the_old_or_the_new() {
    for rounds in [1, ROUNDS] {
        for step in fault_steps() {
            let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
            let (before, result) = run(root.path(), &disk, rounds, step, InjectedFault::Crash);
            disk.cut_power(root.path()).unwrap();
            // A test cannot reboot, so remove the file that another kernel would ignore.
            let _ = std::fs::remove_file(root.path().join("milena-tail-checkpoint"));
            check(root.path(), &before, rounds, &format!("power cut in {rounds} at {step}"));
            if result.is_ok() {
                break;
            }
        }
    }
}

/// A full disk must not take the log offline, and an interrupted pass must not count as done.
#[test]
fn a_full_disk_leaves_the_old_and_is_tried_again() {
    for step in fault_steps() {
        let (root, disk, directory, mut log) = new_faulty_log(config());
        prepare(&directory, &mut log);
        let before = seen(&log);
        disk.fail_in(step, InjectedFault::Error(Errno::NOSPC));
        let result = compact(&log, at(1));
        if result.is_ok() {
            break;
        }
        if !directory.is_offline() {
            assert_eq!(result, Err(CompactError::Storage(StorageError::Full)), "step {step}");
            assert_eq!(seen(&log), before, "step {step}");
            compact(&log, at(1)).unwrap();
            assert_eq!(seen(&log), before, "step {step}");
        }
        drop(log);
        drop(directory);
        check(root.path(), &before, 1, &format!("full at {step}"));
    }
}
