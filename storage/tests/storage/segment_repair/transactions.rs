//! Repairs keep the index of aborted transactions correct.

use milena_protocol::ids::Offset;
use milena_protocol::record::control::ControlType::{Abort, Commit};
use milena_storage::{DamageKind, LogRepair, ReadError, ReadLimit};

use super::fixture::{Replica, config, damage_batch, flip, positions, transactional};
use crate::support::keyed::{NO_PRODUCER, Writer, end, pair, write};

#[test]
fn a_repaired_segment_knows_its_aborted_transactions() {
    let source = transactional();
    let replica = source.follower().restart(|files| {
        for extension in ["log", "txnindex", "snapshot"] {
            std::fs::remove_file(files[1].with_extension(extension)).unwrap();
        }
    });
    drop(replica.scrub());
    assert_eq!(replica.repair_from(&source), Ok(()));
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
    drop(replica.scrub());
    assert_eq!(replica.repair_from(&source), Ok(()));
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
    for (markers, bits) in [([Abort, Commit], 1), ([Commit, Abort], 1), ([Abort, Commit], 8)] {
        let mut replica = Replica::new(config());
        for (marker, sequence) in markers.into_iter().zip(0..) {
            let writer =
                Writer { producer: 7, epoch: 0, sequence, is_transactional: true, ..NO_PRODUCER };
            write(&mut replica.log, writer, &[pair("k", Some("v"))]);
            end(&mut replica.log, 7, 0, marker);
        }
        let committed = replica.committed();
        let replica = replica.restart(|files| {
            (0..bits).for_each(|bit| flip(&files[0], positions(&files[0])[1] + 69, bit));
        });
        let damage = replica.scrub().remove(0);
        let mut repair = LogRepair::begin(&replica.log.reader(), &damage).unwrap();
        repair.skip(&damage.offsets).unwrap();
        repair.commit().unwrap();
        assert_eq!((replica.scrub(), replica.committed()), (vec![], committed), "{markers:?}");
    }
}
