//! Repairs keep the index of aborted transactions correct.

use std::os::unix::fs::FileExt;
use std::path::Path;

use milena_protocol::ids::Offset;
use milena_protocol::record::control::ControlType::{Abort, Commit};
use milena_seeds::quick_or_long;
use milena_storage::{DamageKind, LogConfig, LogRepair, ReadError, ReadLimit};

use super::fixture::{Replica, config, damage_batch, flip, positions, transactional};
use crate::support::keyed::{NO_PRODUCER, Writer, end, in_transaction, pair, write};

#[test]
fn a_repaired_segment_knows_its_aborted_transactions() {
    let source = transactional();
    let replica = source.follower().restart(|files| {
        for extension in ["log", "txnindex", "snapshot"] {
            std::fs::remove_file(files[1].with_extension(extension)).unwrap();
        }
    });
    replica.scrub_and_repair(&source);
    assert_eq!(replica.restart(|_| ()).committed(), source.committed());
}

#[test]
fn a_repair_keeps_no_index_entry_from_a_damaged_abort_marker() {
    let source = transactional();
    let replica = source.follower().restart(|files| {
        // The third batch is an abort marker. Its entry is rebuilt from the wrong offset.
        flip(&files[0], positions(&files[0])[2] + 4, 4);
        std::fs::remove_file(files[0].with_extension("txnindex")).unwrap();
    });
    let (reader, end) = (replica.log.reader(), replica.log.log_end_offset());
    let first = reader.read(Offset(0), ReadLimit::new(Offset(1), 1 << 20)).unwrap();
    drop(reader.aborted_in(&first, end));
    replica.scrub_and_repair(&source);
    let aborted = |replica: &Replica| replica.log.reader().aborted_transactions(Offset(0), end);
    assert_eq!(aborted(&replica), aborted(&source));
}

#[test]
fn aborted_transactions_are_not_looked_up_across_a_hole() {
    let replica = transactional().restart(|files| {
        for extension in ["log", "txnindex"] {
            std::fs::remove_file(files[1].with_extension(extension)).unwrap();
        }
    });
    let (reader, end) = (replica.log.reader(), replica.log.log_end_offset());
    let slice = reader.read(Offset(0), ReadLimit::new(end, 1 << 20)).unwrap();
    let aborted = reader.aborted_in(&slice, end);
    assert!(matches!(aborted, Err(ReadError::Corrupt { .. })), "{aborted:?}");
}

#[test]
fn skipping_loses_only_the_damaged_offsets_even_with_an_abort_marker() {
    let replica = transactional();
    let committed = replica.committed();
    let replica = replica.restart(|files| damage_batch(&files[0], 2));
    let damage = replica.scrub().remove(0);
    assert_eq!((damage.kind, &damage.offsets), (DamageKind::Checksum, &(Offset(2)..Offset(3))));
    let mut repair = LogRepair::begin(&replica.log.reader(), &damage).unwrap();
    assert_eq!(repair.skip(&(Offset(5)..Offset(9))), Ok(None));
    assert_eq!(repair.skip(&damage.offsets), Ok(Some(damage.offsets.clone())));
    repair.commit().unwrap();
    let replica = replica.restart(|_| ());
    assert_eq!((replica.committed(), replica.scrub()), (committed, vec![]));
}

#[test]
fn skipping_a_marker_that_no_index_has_yet_does_not_join_two_transactions() {
    for (markers, bits) in
        [([Abort, Commit], 1), ([Commit, Abort], 1), ([Abort, Commit], 8), ([Commit, Abort], 8)]
    {
        let mut replica = Replica::new(config());
        for (marker, sequence) in markers.into_iter().zip(0..) {
            let writer = in_transaction(7, sequence);
            write(&mut replica.log, writer, &[pair("k", Some("v"))]);
            end(&mut replica.log, 7, 0, marker);
        }
        let committed = replica.committed();
        let replica = replica.restart(|files| {
            (0..bits).for_each(|bit| flip(&files[0], positions(&files[0])[1] + 69, bit));
        });
        replica.skip(&replica.scrub()[0]);
        assert_eq!((replica.scrub(), replica.committed()), (vec![], committed), "{markers:?}");
    }
}

/// Writes a batch for each letter: `w` has a record, `c` commits and `a` aborts. Capitals are those
/// of a second producer. With `bumps`, each marker bumps the epoch.
fn scripted(script: &str, bumps: bool) -> Replica {
    let mut replica = Replica::new(LogConfig { segment_bytes: 1 << 16, ..config() });
    let mut writers = [7, 8].map(|producer| Writer { epoch: 3, ..in_transaction(producer, 0) });
    for letter in script.chars() {
        let writer = &mut writers[usize::from(letter.is_uppercase())];
        if letter.eq_ignore_ascii_case(&'w') {
            write(&mut replica.log, *writer, &[pair("k", Some("v"))]);
            writer.sequence += 1;
            continue;
        }
        if bumps {
            (writer.epoch, writer.sequence) = (writer.epoch + 1, 0);
        }
        let marker = if letter.eq_ignore_ascii_case(&'c') { Commit } else { Abort };
        end(&mut replica.log, writer.producer, writer.epoch, marker);
    }
    write(&mut replica.log, NO_PRODUCER, &[pair("k", Some("v"))]);
    replica
}

fn destroy(segment: &Path, batches: &[usize]) {
    let (at, file) =
        (positions(segment), std::fs::File::options().write(true).open(segment).unwrap());
    for n in batches {
        file.write_all_at(&vec![0xa5; at[n + 1] - at[*n]], at[*n] as u64).unwrap();
    }
}

/// What a log has besides its batches.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Evidence {
    Memory,
    Files,
    Snapshot,
    None,
}

fn lose_batches(mut replica: Replica, lost: &[usize], evidence: Evidence) -> Replica {
    if evidence == Evidence::Memory {
        destroy(&replica.segments()[0], lost);
        return replica;
    }
    if evidence != Evidence::None {
        replica.seal();
        replica.directory.stop().unwrap();
    }
    replica.restart(|files| {
        destroy(&files[0], lost);
        if evidence == Evidence::Snapshot {
            std::fs::remove_file(files[0].with_extension("txnindex")).unwrap();
        }
    })
}

/// Returns whether the batches could be skipped.
fn check_skip(script: &str, bumps: bool, lost: &[usize], evidence: Evidence) -> bool {
    let case = format!("{script} without {lost:?}, {evidence:?}, bumps: {bumps}");
    let offsets = |it: &Replica| it.committed().iter().map(|it| it.offset).collect::<Vec<_>>();
    let replica = scripted(script, bumps);
    let mut expected = offsets(&replica);
    let replica = lose_batches(replica, lost, evidence);
    while let Some(damage) = replica.scrub().first() {
        let mut repair = LogRepair::begin(&replica.log.reader(), damage).unwrap();
        let plan = repair.plan_skip(&damage.offsets).unwrap();
        assert_eq!(repair.skip(&damage.offsets).is_err(), plan.lacks_offsets, "{case}");
        if plan.lacks_offsets {
            return false;
        }
        repair.commit().unwrap();
        expected.retain(|offset| !damage.offsets.contains(&Offset(*offset)));
        for (producer, aborted) in plan.undecided {
            assert!(matches!(evidence, Evidence::Snapshot | Evidence::None), "{case}");
            let is_own =
                |at: i64| script.as_bytes()[at as usize].is_ascii_uppercase() == (producer.0 == 8);
            expected.retain(|at| !(aborted.contains(&Offset(*at)) && is_own(*at)));
        }
    }
    assert_eq!(offsets(&replica), expected, "{case}");
    let indexes = replica.files("txnindex");
    let replica = replica.restart(|_| indexes.iter().try_for_each(std::fs::remove_file).unwrap());
    assert_eq!(offsets(&replica), expected, "{case}, from the batches alone");
    true
}

#[test]
fn the_remains_of_a_repaired_marker_do_not_replace_the_next_one() {
    let replica = scripted("wWcAWC", false);
    let (committed, commit) = (replica.committed(), replica.read_from(Offset(2)).0.remove(0));
    (2..4).for_each(|n| damage_batch(&replica.segments()[0], n));
    let damage = replica.scrub().remove(0);
    assert_eq!(damage.offsets, Offset(2)..Offset(4));
    let mut repair = LogRepair::begin(&replica.log.reader(), &damage).unwrap();
    repair.accept(&commit).unwrap();
    repair.commit().unwrap();

    let damage = replica.scrub().remove(0);
    let mut repair = LogRepair::begin(&replica.log.reader(), &damage).unwrap();
    assert_eq!(repair.skip(&damage.offsets), Ok(Some(Offset(3)..Offset(4))));
    repair.commit().unwrap();
    assert_eq!((replica.scrub(), replica.committed()), (vec![], committed));
}

#[test]
fn skipping_changes_the_outcome_only_of_the_transactions_that_it_names() {
    for evidence in [Evidence::Memory, Evidence::Files, Evidence::Snapshot, Evidence::None] {
        for (script, bumps) in
            ["wwcwwawc", "wWcWwAaWwCc"].into_iter().flat_map(|it| [(it, false), (it, true)])
        {
            let ranges = (1..script.len()).flat_map(|n| [vec![n], vec![n - 1, n], vec![2, n]]);
            for lost in ranges.skip(quick_or_long(3, 0)).step_by(quick_or_long(10, 1)) {
                let has_index = matches!(evidence, Evidence::Memory | Evidence::Files);
                let must_skip = !script.contains('W') || has_index && lost.len() == 1;
                assert!(
                    check_skip(script, bumps, &lost, evidence) || !must_skip,
                    "{script} {lost:?} {evidence:?}"
                );
            }
        }
    }
}

#[test]
fn a_replica_without_evidence_takes_the_outcome_from_one_that_has_skipped() {
    let [first, second] = [Evidence::Memory, Evidence::None]
        .map(|evidence| lose_batches(scripted("wwwc", false), &[1], evidence));
    let begin = |it: &Replica| LogRepair::begin(&it.log.reader(), &it.scrub()[0]).unwrap();
    let (lost, mut repair) = (Offset(1)..Offset(2), begin(&first));
    repair.skip(&lost).unwrap();
    repair.commit().unwrap();
    assert!(first.scrub().is_empty());

    let (skipped, mut repair) = (first.read_from(lost.start).0.concat(), begin(&second));
    assert_eq!(repair.plan_skip(&lost).unwrap().undecided.len(), 1);
    assert!(repair.accept(&skipped).is_err(), "only an operator gives up records");
    repair.allow_skipped(lost);
    repair.accept(&skipped).unwrap();
    repair.commit().unwrap();
    assert_eq!((second.scrub(), second.committed()), (vec![], first.committed()));
}

#[test]
fn one_offset_that_may_end_either_of_two_transactions_is_skipped_only_if_epochs_tell_which() {
    for bumps in [false, true] {
        assert_eq!(check_skip("wWawWcC", bumps, &[2], Evidence::None), bumps);
    }
}
