//! Repairs between replicas that are compacted to different degrees.

use std::path::PathBuf;

use milena_protocol::ids::Offset;
use milena_protocol::record::run::Batches;

use super::fixture::{Replica, damage_batch, set_len};
use crate::support::keyed::*;
use crate::support::*;

/// An uncompacted replica, and a leader that has removed a tombstone at offset 3 and its value.
fn source_and_compacted_leader() -> (Replica, Replica) {
    let mut source = Replica::new(compacted());
    write(&mut source.log, NO_PRODUCER, &[pair("deleted", Some("x")), pair("a", Some("x"))]);
    write(&mut source.log, NO_PRODUCER, &[pair("b", Some("x"))]);
    write(&mut source.log, NO_PRODUCER, &[pair("deleted", None)]);
    write(&mut source.log, NO_PRODUCER, &[pair("c", Some("x"))]);
    source.settle();
    let mut leader = source.follower();
    for after_ms in [0, 1 << 32, 1 << 33] {
        leader.compact(after_ms);
        write(&mut source.log, NO_PRODUCER, &[pair("filler", Some("x"))]);
    }
    source.settle();
    (source, leader)
}

#[test]
fn a_gap_in_the_active_segment_brings_no_deleted_key_back() {
    let (source, leader) = source_and_compacted_leader();
    let mut replica = Replica::new(compacted());
    for (index, batch) in batches(&leader.log).iter().enumerate() {
        replica.log.append_as_follower(batch, NOW).unwrap();
        if index == 1 {
            replica.log.roll(NOW).unwrap();
        }
    }
    replica.settle();
    let expected = table(&replica.committed());
    let replica = replica.restart(|files| damage_batch(&files[0], 0));
    replica.scrub_and_repair(&source);
    assert_eq!(table(&replica.committed()), expected);
}

#[test]
fn a_copy_of_a_compacted_log_is_not_patched_with_a_deleted_key() {
    let (source, leader) = source_and_compacted_leader();
    let mut replica = leader.follower();
    replica.seal();
    let expected = table(&replica.committed());
    let replica = replica.restart(|files| damage_batch(&files[0], 0));
    replica.scrub_and_repair(&source);
    assert_eq!(table(&replica.committed()), expected);
}

/// Two replicas of a log in which `deleted` gets a value at offset 1 and a tombstone later.
fn with_tombstone() -> (Replica, Replica) {
    let mut first = Replica::new(compacted());
    for number in 0..24 {
        let pair = match number {
            1 => pair("deleted", Some("old")),
            15 => pair("deleted", None),
            _ => pair(&format!("key {number}"), Some(&format!("{number:0200}"))),
        };
        write(&mut first.log, NO_PRODUCER, &[pair]);
    }
    let mut second = first.follower();
    for after_ms in [0, 5_000, 10_000] {
        first.compact(after_ms);
        write(&mut second.log, NO_PRODUCER, &[pair("filler", Some("x"))]);
        second.log.roll(NOW).unwrap();
    }
    second.settle();
    assert!(first.committed().iter().all(|found| found.pair.0 != b"deleted"));
    (first, second)
}

#[test]
fn the_gaps_of_compaction_are_no_damage() {
    let (compacted, _) = with_tombstone();
    let compacted = compacted.restart(|_| ());
    assert_eq!((compacted.read_from(Offset(0)).1, compacted.scrub()), (None, vec![]));
}

#[test]
fn a_less_compacted_replica_brings_no_deleted_value_back() {
    let changes: [fn(&[PathBuf]); 2] = [|it| damage_batch(&it[0], 0), |it| set_len(&it[0], 0)];
    for change in changes {
        let (compacted, uncompacted) = with_tombstone();
        let expected = table(&compacted.committed());
        let mut replica = compacted.restart(change);
        assert_eq!(replica.scrub().len(), 1);
        assert_eq!(replica.repair_from(&uncompacted), Ok(()));
        assert_eq!(table(&replica.committed()), expected);
        for after_ms in [20_000, 30_000] {
            replica.compact(after_ms);
        }
        assert_eq!(table(&replica.committed()), expected);
    }
}

#[test]
fn a_more_compacted_replica_takes_no_tombstone_away() {
    let (compacted, uncompacted) = with_tombstone();
    let replica = uncompacted.restart(|files| {
        for path in files {
            let bytes = std::fs::read(path).unwrap();
            let mut offsets = Batches::new(&bytes).map(|batch| batch.base_offset());
            if let Some(n) = offsets.position(|offset| offset == Offset(15)) {
                damage_batch(path, n);
            }
        }
    });
    assert_eq!(replica.scrub().len(), 1);
    assert_eq!(replica.repair_from(&compacted), Ok(()));
    assert_eq!(table(&replica.committed()), table(&compacted.committed()));
}

#[test]
fn compaction_does_not_erase_a_hole() {
    let (_, replica) = with_tombstone();
    let replica = replica.restart(|files| set_len(&files[1], 0));
    let compacted = compact_once(&replica.log, NOW);
    assert!(compacted.is_err(), "{compacted:?}");
    assert_eq!(replica.scrub().len(), 1);
}
