//! What the marks of a log prove, and when they prove nothing.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::record::run::Batches;
use milena_storage::disk::FaultDisk;
use milena_storage::{
    AppendError, DamageKind, DamagedRange, Log, LogConfig, ReadLimit, RealDisk, inspect_damage,
};

use super::stopped_log::{LAST_EPOCH, LogOpener, Stop, StoppedLog};
use crate::segment_repair::fixture::{Replica, damage_batch, flip, positions};
use crate::support::keyed::*;
use crate::support::*;

const MARKS: [&str; 2] = ["milena-written-marks", "milena-durable-marks"];

/// The last segment with a bit flipped in the records of a batch, counted from the end.
fn flipped(stopped: &StoppedLog, from_end: usize) -> Vec<u8> {
    let mut bytes = stopped.files[&stopped.active()].clone();
    let sizes: Vec<usize> = Batches::new(&bytes).map(|batch| batch.total_bytes()).collect();
    bytes[sizes[..sizes.len() - from_end].iter().sum::<usize>() + 64] ^= 1;
    bytes
}

#[test]
fn the_high_watermark_and_the_followed_epoch_survive_a_kill() {
    let mut replica = Replica::new(LogConfig::default());
    append(&mut replica.log, &[vec![1], vec![2]]).unwrap();
    append(&mut replica.log, &[vec![3]]).unwrap();
    replica.log.update_high_watermark(Offset(2));
    replica.log.set_followed_epoch(LeaderEpoch(9));
    let log = replica.restart(|_| ()).log;
    assert_eq!((log.high_watermark(), log.followed_epoch()), (Offset(2), LeaderEpoch(9)));
}

/// As the leader, it would make its followers truncate the records of the epoch that it lacks.
#[test]
fn an_older_copy_of_a_log_with_allocated_space_is_incomplete() {
    let (root, directory, mut log) = new_log(LogConfig::default());
    append(&mut log, &[vec![1]]).unwrap();
    directory.maintain().unwrap();
    let paths =
        ["00000000000000000000.log", "leader-epoch-checkpoint"].map(|it| log.path().join(it));
    let older = paths.clone().map(|path| fs::read(path).unwrap());
    log.append_as_leader(&batch(&[vec![2]]), context(1)).unwrap();
    log.update_high_watermark(Offset(2));
    directory.stop().unwrap();
    drop((log, directory));
    paths.iter().zip(older).for_each(|(path, bytes)| fs::write(path, bytes).unwrap());

    let (_directory, log) = start_log(root.path(), RealDisk, LogConfig::default());
    let expected_end = log.incomplete().and_then(|it| it.expected_end);
    assert_eq!((log.log_end_offset(), expected_end), (Offset(1), Some(Offset(2))));
}

#[test]
fn a_flipped_bit_is_no_torn_tail_even_without_marks() {
    let mut stopped = StoppedLog::new(Stop::Kill, false, false);
    let (active, damaged) = (stopped.active(), flipped(&stopped, 2));
    let [written, durable] = MARKS.map(Path::new);
    let replica = stopped.start(&[(&active, Some(damaged)), (written, None), (durable, None)]);
    assert_eq!(replica.log.log_end_offset(), stopped.copy.log.log_end_offset());
    replica.repair_from(&stopped.copy).unwrap();
    assert_eq!(batches(&replica.log), batches(&stopped.copy.log));
}

#[test]
fn zeros_are_no_torn_tail_while_the_page_cache_is_intact() {
    let (root, directory, mut log) = new_log(LogConfig::default());
    for value in [vec![0; 1000], vec![1]] {
        append(&mut log, &[value]).unwrap();
    }
    let segment = log.path().join("00000000000000000000.log");
    drop((log, directory));
    flip(&segment, 100, 0);
    MARKS.iter().for_each(|name| fs::remove_file(root.path().join(name)).unwrap());
    let (_directory, log) = start_log(root.path(), RealDisk, LogConfig::default());
    assert_eq!(log.log_end_offset(), Offset(2));
}

#[test]
fn a_damaged_last_batch_after_other_damage_ends_at_the_mark() {
    let (root, directory, mut log) = new_log(LogConfig::default());
    (0..4).for_each(|_| _ = append(&mut log, &[vec![1; 100]]).unwrap());
    log.update_high_watermark(Offset(4));
    let segment = log.path().join("00000000000000000000.log");
    drop((log, directory));
    let batch_bytes = batch(&[vec![1; 100]]).len();
    [1, 3].into_iter().for_each(|index| flip(&segment, index * batch_bytes + 100, 0));

    let (_directory, log) = start_log(root.path(), RealDisk, LogConfig::default());
    assert_eq!(log.log_end_offset(), Offset(4));
}

#[test]
fn idempotent_producers_wait_for_a_repair_until_no_replica_has_a_copy() {
    let mut stopped = StoppedLog::new(Stop::Kill, false, false);
    let (active, damaged) = (stopped.active(), flipped(&stopped, 1));
    let mut replica = stopped.start(&[(&active, Some(damaged))]);
    let log = &mut replica.log;
    let retried = log.append_as_leader(&stopped.retry, context(LAST_EPOCH));
    assert!(matches!(retried, Err(AppendError::Storage(error)) if error.is_transient()));
    log.append_as_leader(&batch(&[vec![1]]), context(LAST_EPOCH)).unwrap();
    log.accept_damage();
    let stored = log.append_as_leader(&stopped.retry, context(LAST_EPOCH)).unwrap();
    assert_eq!(stored.base_offset, stopped.copy.log.log_end_offset().plus(1));
}

#[test]
fn the_offsets_of_a_lost_end_are_not_reused() {
    let mut stopped = StoppedLog::new(Stop::Kill, false, false);
    let active = stopped.active();
    let mut replica = stopped.start(&[(&active, Some(Vec::new()))]);
    replica.log.skip_lost_offsets(LeaderEpoch(LAST_EPOCH + 1), NOW).unwrap();
    let next = replica.log.append_as_leader(&batch(&[vec![1]]), context(LAST_EPOCH + 1));
    assert_eq!(next.unwrap().base_offset, stopped.copy.log.log_end_offset());
}

/// A follower truncates what the leader does not have, wherever its own damage is.
#[test]
fn a_log_is_truncated_before_within_and_after_its_damage() {
    let mut source = Replica::new(LogConfig::default());
    (0..10).for_each(|n| _ = append(&mut source.log, &[vec![n], vec![n]]).unwrap());
    for (end, expected) in [(4, 4), (9, 8), (10, 10), (14, 14)] {
        let mut replica = source.follower().restart(|files| damage_batch(&files[0], 4));
        replica.log.quarantine_from(Offset(end), NOW).unwrap();
        replica.log.truncate_to(Offset(end), NOW).unwrap();
        assert_eq!(replica.log.log_end_offset(), Offset(expected));
        replica.log.check_invariants();
        replica.repair_from(&source).unwrap();
        assert_eq!(batches(&replica.log), batches(&source.log)[..expected as usize / 2]);
        assert_eq!(replica.restart(|_| ()).log.incomplete(), None, "truncated to {end}");
    }
}

/// Such a program leaves the same bytes under a new epoch when a producer retries after a failover.
#[test]
fn marks_do_not_count_once_another_program_has_written_the_recovery_points() {
    let mut replica = Replica::new(LogConfig::default());
    (0..2).for_each(|_| _ = append(&mut replica.log, &[vec![1]]).unwrap());
    replica.log.flush().unwrap();
    let points = replica.root.path().join("recovery-point-offset-checkpoint");
    let replica = replica.restart(|files| {
        flip(&files[0], positions(&files[0])[1] + 15, 0);
        fs::write(files[0].with_file_name("leader-epoch-checkpoint"), "0\n2\n0 0\n1 1\n").unwrap();
        fs::write(points, "0\n1\norders 0 1\n").unwrap();
    });
    assert_eq!(replica.log.latest_epoch(), Some(LeaderEpoch(1)));
    assert_eq!(inspect_damage(&replica.log.reader(), NOW), Ok(Vec::new()));
}

#[test]
fn a_replica_that_returns_to_its_directory_inherits_no_marks() {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    let directory = open_directory(root.path(), Arc::new(disk.clone()));
    for count in [5, 1] {
        directory.delete_log(TOPIC, PARTITION).unwrap();
        let mut log = open_log(&directory, LogConfig::default());
        append(&mut log, &vec![vec![1]; count]).unwrap();
        log.flush().unwrap();
        if count == 5 {
            directory.maintain().unwrap();
        }
    }
    drop(directory);
    disk.cut_power(root.path()).unwrap();
    let log = open_log(&open_directory(root.path(), Arc::new(disk)), LogConfig::default());
    assert_eq!((log.log_end_offset(), log.incomplete()), (Offset(1), None));
}

/// A flipped bit shows whether a start has read the batch: only then is the log suspected.
#[test]
fn a_start_after_a_reboot_does_not_read_what_was_saved_and_durable() {
    let mut stopped = StoppedLog::new(Stop::Terminate, false, false);
    let root = stopped.root().to_owned();
    stopped.disk.reboot(&root).unwrap();
    let (active, damaged) = (stopped.active(), flipped(&stopped, 2));
    let replica = stopped.start(&[(&active, Some(damaged))]);
    assert_eq!(replica.directory.take_suspected_logs(), []);
    assert_eq!(replica.log.log_end_offset(), stopped.copy.log.log_end_offset());
}

/// The tail checkpoint may reach the disk before the records that it describes.
pub fn check_unsynced_tail_mark(open_log: LogOpener) {
    let mut stopped = StoppedLog::new(Stop::Terminate, false, false);
    stopped.open_log = open_log;
    stopped.disk.reboot(stopped.root()).unwrap();
    for name in [MARKS[1], "recovery-point-offset-checkpoint", "replication-offset-checkpoint"] {
        stopped.files.insert(name.into(), stopped.older_files[Path::new(name)].clone());
    }
    let active = stopped.active();
    let mut torn = stopped.files[&active].clone();
    torn[..512].fill(0);
    let replica = stopped.start(&[(&active, Some(torn))]);
    assert_eq!(replica.scrub(), []);
    assert!(batches(&stopped.copy.log).starts_with(&batches(&replica.log)));
}

#[test]
fn a_tail_mark_above_the_durable_mark_proves_nothing_after_a_reboot() {
    check_unsynced_tail_mark(open_log);
}

#[test]
fn a_torn_power_cut_leaves_no_damage_and_erases_nothing_intact() {
    check_torn_power_cuts(open_log);
}

pub fn check_torn_power_cuts(open_log: LogOpener) {
    // The lost sector ends in an intact header, with the file, and after a base offset.
    let seeds = (0..milena_seeds::quick_or_long(40, 2000)).chain([65, 132, 1739]);
    // A segment between two others is empty.
    let interrupted = (0..milena_seeds::quick_or_long(10, 500)).chain([139]);
    let interrupted = interrupted.map(|seed| (seed, true));
    for (seed, is_interrupted) in seeds.map(|seed| (seed, false)).chain(interrupted) {
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let mut random = milena_seeds::Rng::from_state(seed);
        let config = LogConfig { segment_bytes: 8000, ..LogConfig::default() };
        let directory = open_directory(root.path(), Arc::new(disk.clone()));
        let mut log = open_log(&directory, config.clone());
        let synced = 1 + random.below(20);
        for number in 1..40 {
            let batch = batch(&random_values(&mut random, 3, 300));
            log.append_as_leader(&batch, context(number as i32 / 9)).unwrap();
            if number == synced {
                directory.maintain().unwrap();
            }
        }
        let written = batches(&log);
        drop((log, directory));
        disk.cut_power_torn(root.path(), || random.draw()).unwrap();
        if is_interrupted {
            // A process is killed before it opens the log, so the next one cannot prove its end.
            drop(open_directory(root.path(), Arc::new(disk.clone())));
        }
        let directory = open_directory(root.path(), Arc::new(disk));
        let log = open_log(&directory, config);
        let damage = inspect_damage(&log.reader(), NOW).unwrap();
        if is_interrupted && !damage.is_empty() {
            check_reported_gaps(&log, &damage, &written, synced, seed);
            continue;
        }
        assert_eq!(damage, [], "seed {seed}");
        let found = batches(&log);
        assert!(found.len() as u64 >= synced && written.starts_with(&found), "seed {seed}");
        assert_eq!(log.incomplete().filter(|_| !is_interrupted), None, "seed {seed}");
    }
}

/// A log that cannot prove its end keeps the intact segments after a gap, and reports exactly the
/// batches that it lacks. None of them is among the first `synced`.
fn check_reported_gaps(
    log: &Log,
    gaps: &[DamagedRange],
    written: &[Vec<u8>],
    synced: u64,
    seed: u64,
) {
    assert!(gaps.iter().all(|gap| gap.kind == DamageKind::Missing), "seed {seed}: {gaps:?}");
    let (written, end) = (written.concat(), log.log_end_offset());
    let below_end = Batches::new(&written).take_while(|batch| batch.base_offset() < end);
    for (number, batch) in (1..).zip(below_end) {
        let offset = batch.base_offset();
        let read = log.reader().read(offset, ReadLimit::new(end, 1 << 20));
        let is_kept = read.is_ok_and(|slice| slice.records.starts_with(batch.bytes()));
        let is_reported = gaps.iter().any(|gap| gap.offsets.contains(&offset));
        assert_ne!(is_kept, is_reported, "seed {seed}, batch {number}");
        assert!(is_kept || number > synced, "seed {seed}: the synced batch {number} is lost");
    }
}

#[test]
fn marks_follow_a_log_that_an_operator_has_moved() {
    let mut replica = Replica::new(LogConfig::default());
    append(&mut replica.log, &[vec![1], vec![2]]).unwrap();
    let Replica { log, directory, root } = replica;
    drop((log, directory));
    let target = tempfile::tempdir().unwrap();
    let moved = target.path().join("orders-0");
    fs::rename(root.path().join("orders-0"), &moved).unwrap();
    fs::write(moved.join("00000000000000000000.log"), []).unwrap();
    fs::remove_file(moved.join("reached-offset")).unwrap();
    let [old, new] = [&root, &target].map(|it| open_directory(it.path(), Arc::new(RealDisk)));
    let id = milena_protocol::partition::TopicIdPartition::new(TOPIC_ID, PARTITION);
    new.take_marks_from(&old, TOPIC, id);
    let incomplete = open_log(&new, LogConfig::default()).incomplete();
    assert_eq!(incomplete.and_then(|it| it.expected_end), Some(Offset(2)));
}
