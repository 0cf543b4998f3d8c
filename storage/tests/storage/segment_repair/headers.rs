//! Changes to the header fields that no checksum covers, where the neighbours leave room for them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::record::batch::patch;
use milena_protocol::record::run::Batches;
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::{DamageKind, LogRelocation, LogVerifier, ReadError, RealDisk};

use super::fixture::{Replica, config, damage_batch, flip, positions};
use crate::support::keyed::*;
use crate::support::*;

/// Every fourth batch survives compaction, so each has a gap on both sides.
fn uncompacted() -> Replica {
    let mut replica = Replica::new(compacted());
    for number in 0..40 {
        let key = if number % 4 == 1 { format!("key {number}") } else { "again".to_owned() };
        write(&mut replica.log, NO_PRODUCER, &[pair(&key, Some(&format!("{number:040}")))]);
    }
    replica
}

fn with_gaps() -> Replica {
    let mut replica = uncompacted();
    replica.compact(0);
    replica
}

fn set_base_offset(path: &Path, n: usize, change: i64) {
    use std::os::unix::fs::FileExt;
    let bytes = std::fs::read(path).unwrap();
    let base = Batches::new(&bytes).nth(n).unwrap().base_offset().0 + change;
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(&base.to_be_bytes(), positions(path)[n] as u64).unwrap();
}

fn verify(replica: &Replica) -> Vec<DamageKind> {
    let (verifier, path) = (LogVerifier::new(replica.root.path()), replica.log.path());
    let log = verifier.verify(path, (TOPIC, PARTITION), &mut |_| ()).unwrap();
    log.damage.iter().map(|range| range.kind).collect()
}

/// Moves a batch of the first segment, and checks that it is neither served nor lost.
fn assert_move_is_undone(replica: Replica, n: usize, change: i64) -> Replica {
    let (written, case) = (batches(&replica.log), format!("batch {n} by {change}"));
    let replica = replica.restart(|files| set_base_offset(&files[0], n, change));
    let (read, error) = replica.read_from(Offset(0));
    assert_eq!(read, written[..n], "{case}");
    assert!(matches!(error, Some(ReadError::Corrupt { .. })), "{case}: {error:?}");
    assert_eq!(verify(&replica), [DamageKind::BaseOffset], "{case}");
    assert_eq!(replica.scrub().len(), 1, "{case}");
    assert_eq!(replica.repair_from(&Replica::new(config())), Ok(()), "{case}");
    assert_eq!((batches(&replica.log), replica.scrub()), (written, vec![]), "{case}");
    replica
}

#[test]
fn a_base_offset_that_moves_within_a_gap_is_restored_without_another_replica() {
    let mut replica = with_gaps();
    let last = positions(&replica.segments()[0]).len() - 2;
    // Each repair must also leave the witnesses for the next one.
    for (n, change) in [(0, -1), (0, 2), (1, -3), (2, 1), (2, 4), (last, -1), (last, 1)] {
        replica = assert_move_is_undone(replica, n, change);
    }
}

#[test]
fn a_follower_witnesses_the_gaps_that_it_copies() {
    for (n, change) in [(0, 1), (3, -2), (3, 3)] {
        assert_move_is_undone(with_gaps().follower(), n, change);
    }
}

#[test]
fn the_batch_before_a_gap_is_witnessed_when_the_gap_arrives_after_a_restart() {
    let all = batches(&uncompacted().log);
    let mut follower = Replica::new(compacted());
    all[..3].iter().for_each(|batch| _ = follower.log.append_as_follower(batch, NOW).unwrap());
    let mut follower = follower.restart(|_| ());
    follower.log.append_as_follower(&all[9], NOW).unwrap();
    follower.settle();
    assert_move_is_undone(follower, 2, 4);
}

#[test]
fn witnesses_follow_a_truncation() {
    // Equal batches, so that the witness of one would fit another.
    let mut leader = Replica::new(compacted());
    (0..12).for_each(|_| _ = write(&mut leader.log, NO_PRODUCER, &[pair("k", Some("v"))]));
    let (all, mut follower) = (batches(&leader.log), Replica::new(compacted()));
    let copy = |log: &mut milena_storage::Log, offsets: [usize; 3]| {
        offsets.iter().for_each(|at| _ = log.append_as_follower(&all[*at], NOW).unwrap());
    };
    copy(&mut follower.log, [1, 4, 8]);
    follower.log.truncate_to(Offset(2), NOW).unwrap();
    copy(&mut follower.log, [2, 3, 10]);
    follower.settle();
    assert_eq!((follower.read_from(Offset(0)).1, follower.scrub()), (None, vec![]));
    assert_move_is_undone(follower, 2, 2);
}

#[test]
fn a_scan_witnesses_a_segment_of_an_earlier_release() {
    let replica = with_gaps();
    let witnesses = replica.files("gaps");
    let contents =
        |files: &[PathBuf]| Vec::from_iter(files.iter().map(|it| std::fs::read(it).ok()));
    let written = contents(&witnesses);
    let replica =
        replica.restart(|_| witnesses.iter().for_each(|it| std::fs::remove_file(it).unwrap()));
    assert_eq!((replica.scrub(), contents(&witnesses)), (vec![], written));
    assert_move_is_undone(replica, 1, 1);
}

#[test]
fn witnesses_move_to_another_directory() {
    let Replica { mut log, directory, root: _old } = with_gaps();
    let root = tempfile::tempdir().unwrap();
    let target = Arc::new(open_directory(root.path(), Arc::new(RealDisk)));
    let mut relocation =
        LogRelocation::begin(&log.reader(), Arc::new(directory), Arc::clone(&target)).unwrap();
    while relocation.copy(1 << 20, NOW).unwrap() > 0 {}
    relocation.settle().unwrap();
    assert!(relocation.take_over(&mut log, NOW).unwrap());
    relocation.finish().unwrap();
    let directory = Arc::into_inner(target).unwrap();
    assert_move_is_undone(Replica { log, directory, root }, 1, 1);
}

#[test]
fn a_repair_keeps_the_witness_of_a_second_damaged_batch() {
    let source = with_gaps();
    let replica = with_gaps().restart(|files| {
        damage_batch(&files[0], 0);
        set_base_offset(&files[0], 2, 1);
    });
    assert_eq!(replica.scrub().len(), 2);
    assert_eq!(replica.repair_from(&source), Ok(()));
    assert_eq!(batches(&replica.log), batches(&source.log));
}

#[test]
fn compaction_does_not_adopt_a_moved_batch() {
    let mut replica = with_gaps().restart(|files| set_base_offset(&files[0], 1, 1));
    write(&mut replica.log, NO_PRODUCER, &[pair("key 1", None)]);
    replica.seal();
    let pass = compact_once(&replica.log, NOW);
    assert!(pass.is_err(), "{pass:?}");
}

#[test]
fn damaged_or_outdated_witnesses_change_nothing() {
    let mut replica = with_gaps();
    let (path, written) = (replica.files("gaps").remove(0), batches(&replica.log));
    let intact = std::fs::read(&path).unwrap();
    let mut changes = vec![vec![], intact[..30].to_vec(), vec![0; 100], vec![0xff; 70_000]];
    changes.extend((28..56).step_by(4).map(|position| {
        let mut bytes = intact.clone();
        bytes[position] ^= 1;
        bytes
    }));
    // Those of the same segment before another broker has compacted it again.
    let mut other = uncompacted();
    write(&mut other.log, NO_PRODUCER, &[pair("key 1", Some("new"))]);
    other.compact(0);
    changes.push(std::fs::read(&other.files("gaps")[0]).unwrap());
    for (case, bytes) in changes.into_iter().enumerate() {
        replica = replica.restart(|_| std::fs::write(&path, bytes).unwrap());
        assert_eq!(replica.read_from(Offset(0)), (written.clone(), None), "case {case}");
        assert_eq!((verify(&replica), replica.scrub()), (vec![], vec![]), "case {case}");
        assert_eq!(std::fs::read(&path).unwrap(), intact, "case {case}");
    }
}

#[test]
fn a_log_without_gaps_has_no_witnesses() {
    let replica = Replica::filled().follower().restart(|files| damage_batch(&files[0], 1));
    replica.scrub_and_repair(&Replica::filled());
    assert_eq!((replica.scrub(), replica.files("gaps")), (vec![], vec![]));
}

#[test]
fn a_leader_epoch_that_changes_into_its_neighbours_is_restored() {
    let stops = [(true, false), (true, true), (false, true)];
    for (n, (is_saved, is_restarted)) in [2, 3].into_iter().flat_map(|n| stops.map(|it| (n, it))) {
        let case = format!("batch {n}, saved: {is_saved}, restarted: {is_restarted}");
        let mut replica = Replica::new(config());
        for number in 0..6 {
            let batch = batch_at(Timestamp(NOW.0 + number), &[vec![1; 20]]);
            replica.log.append_as_leader(&batch, context(2 + number as i32 / 3)).unwrap();
        }
        if is_saved {
            replica.settle();
        }
        let (written, epochs) = (batches(&replica.log), replica.log.reader().epochs());
        let path = replica.segments().remove(0);
        flip(&path, positions(&path)[n] + 15, 0);
        if is_saved {
            assert_eq!(verify(&replica), [DamageKind::LeaderEpoch], "{case}");
        }
        let replica = if is_restarted { replica.restart(|_| ()) } else { replica };
        let kinds: Vec<_> = replica.scrub().iter().map(|range| range.kind).collect();
        assert_eq!(kinds, [DamageKind::LeaderEpoch], "{case}");
        assert_eq!(replica.repair_from(&Replica::new(config())), Ok(()), "{case}");
        assert_eq!((batches(&replica.log), replica.log.reader().epochs()), (written, epochs));
    }
}

#[test]
fn recovery_after_a_kill_serves_no_batch_that_has_moved_within_a_gap() {
    let all = batches(&with_gaps().log);
    for (n, change) in [(0, 1), (2, -2), (2, 3), (4, -1), (4, 1)] {
        let mut follower = Replica::new(compacted());
        follower.log.append_as_follower(&all[..5].concat(), NOW).unwrap();
        assert_move_is_undone(follower, n, change);
    }
}

#[test]
fn no_crash_of_a_follower_leaves_a_batch_without_its_witness() {
    let all = batches(&with_gaps().log)[..4].concat();
    for step in 1.. {
        let disk = FaultDisk::new();
        let mut follower = Replica::new(compacted()).restart_on(Arc::new(disk.clone()), |_| ());
        disk.fail_in(step, InjectedFault::Crash);
        let _ = follower.log.append_as_follower(&all, NOW);
        let follower = follower.restart(|_| ());
        let bytes = follower.files("gaps").first().map_or(0, |it| it.metadata().unwrap().len());
        assert_eq!(bytes, 28 * batches(&follower.log).len() as u64, "step {step}");
        if !disk.has_crashed() {
            break;
        }
    }
}

#[test]
fn a_second_repair_keeps_the_quarantine_of_the_first() {
    let (source, mut replica) = (Replica::filled(), Replica::filled());
    for bit in [1, 2] {
        replica = replica.restart(|files| flip(&files[0], positions(&files[0])[1] + 62, bit));
        replica.scrub_and_repair(&source);
    }
    let kept = Vec::from_iter(replica.files("quarantined").iter().map(|it| std::fs::read(it).ok()));
    assert!(kept.len() == 2 && kept[0] != kept[1], "{kept:?}");
}

/// A sealed segment without witnesses, whose batches are at every fourth offset and are indexed.
fn indexed_by_earlier_release() -> Replica {
    let mut replica = Replica::new(compacted());
    for number in 0..5 {
        let mut batch = batch_at(Timestamp(NOW.0 + number), &[vec![1; 200]]);
        patch::place(&mut batch, Offset(4 * number), LeaderEpoch(0));
        replica.log.append_as_follower(&batch, NOW).unwrap();
    }
    replica.seal();
    replica.restart(|files| std::fs::remove_file(files[0].with_extension("gaps")).unwrap())
}

#[test]
fn the_indexes_of_an_earlier_release_restore_a_base_offset_that_has_moved() {
    let replica = indexed_by_earlier_release();
    let written = batches(&replica.log);
    let replica = replica.restart(|files| set_base_offset(&files[0], 2, 2));
    assert_eq!(replica.scrub().len(), 1);
    assert_eq!(replica.repair_from(&Replica::new(config())), Ok(()));
    assert_eq!((batches(&replica.log), replica.scrub()), (written, vec![]));
}

#[test]
fn one_index_alone_moves_no_batch() {
    for (extension, position) in [("index", 11), ("timeindex", 23)] {
        let replica = indexed_by_earlier_release()
            .restart(|files| flip(&files[0].with_extension(extension), position, 1));
        assert_eq!(replica.scrub(), [], "{extension}");
    }
}
