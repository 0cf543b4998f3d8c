//! Removing a tombstone or a transaction marker never brings a record back.

use crate::segment_repair::fixture::Replica;
use crate::support::keyed::*;
use crate::support::*;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::compression::Compression;
use milena_protocol::record::control::ControlType;
use milena_protocol::record::run::Batches;
use milena_storage::{CompactionBudget, CompactionStats, LogConfig};

const ZSTD: Writer = Writer { compression: Compression::Zstd, ..NO_PRODUCER };
const ALL_REPLICATED: Offset = Offset(i64::MAX);

fn new_replica() -> Replica {
    Replica::new(LogConfig { segment_bytes: 1 << 20, delete_retention_ms: 0, ..compacted() })
}

fn pass(world: &mut Replica, replicated_end: Offset) -> CompactionStats {
    pass_within(world, replicated_end, &CompactionBudget::default())
}

fn pass_within(world: &mut Replica, end: Offset, budget: &CompactionBudget) -> CompactionStats {
    write(&mut world.log, NO_PRODUCER, &[pair("filler", Some("x"))]);
    world.seal();
    let compaction = world.log.compaction().with_replicated_end(end);
    compaction.compact(budget, Timestamp(NOW.0 + 1), &mut |_| true).unwrap().unwrap()
}

/// The value sizes of a key's committed records; `None` for a tombstone.
fn history(world: &Replica, key: &str) -> Vec<Option<usize>> {
    let records = consume(&world.log, Offset(0), 1 << 20, true).into_iter();
    let of_key = records.filter(|record| record.pair.0 == key.as_bytes());
    of_key.map(|record| record.pair.1.map(|value| value.len())).collect()
}

fn marker_count(world: &Replica) -> usize {
    let stored = batches(&world.log).concat();
    Batches::new(&stored).filter(|it| it.attributes().is_control() && it.record_count() > 0).count()
}

#[test]
fn a_batch_above_the_decompression_limit_is_compacted() {
    let mut world = new_replica();
    let value = "v".repeat(1 << 20);
    let pairs: Vec<Pair> = (0..34).map(|key| pair(&format!("k{key}"), Some(&value))).collect();
    write(&mut world.log, NO_PRODUCER, &[pair("k9", Some("older"))]);
    write(&mut world.log, ZSTD, &pairs);
    let mut expected = consume(&world.log, Offset(1), 1 << 20, true);
    expected.remove(7);
    write(&mut world.log, NO_PRODUCER, &[pair("k7", None)]);
    pass(&mut world, ALL_REPLICATED);
    pass(&mut world, ALL_REPLICATED);
    let mut found = consume(&world.log, Offset(0), 1 << 20, true);
    assert_eq!(found.pop().unwrap().pair.0, b"filler");
    assert_eq!(found.len(), expected.len());
    assert!(found == expected, "the other records keep their offsets, timestamps and values");
}

#[test]
fn a_pass_by_an_earlier_time_does_not_shorten_the_life_of_a_tombstone() {
    let mut world = new_replica();
    write(&mut world.log, NO_PRODUCER, &[pair("k", None)]);
    write(&mut world.log, NO_PRODUCER, &[pair("filler", Some("x"))]);
    world.seal();
    let compaction = world.log.compaction().with_horizons_from(Timestamp(NOW.0 + 100));
    let earlier = Timestamp(NOW.0 + 1);
    compaction.compact(&CompactionBudget::default(), earlier, &mut |_| true).unwrap().unwrap();
    world.compact(99);
    assert_eq!(history(&world, "k"), [None]);
    world.compact(100);
    assert_eq!(history(&world, "k"), []);
}

#[test]
fn a_batch_that_is_kept_whole_holds_back_later_tombstones() {
    let mut world = new_replica();
    write(&mut world.log, NO_PRODUCER, &[pair("earlier", None)]);
    write(&mut world.log, ZSTD, &[pair("huge", Some(&"v".repeat(33 << 20))), pair("k", Some("v"))]);
    write(&mut world.log, NO_PRODUCER, &[pair("k", None)]);
    pass(&mut world, ALL_REPLICATED);
    assert_eq!(pass(&mut world, ALL_REPLICATED).retained_expired, 1);
    assert_eq!(history(&world, "k"), [Some(1), None]);
    assert_eq!(history(&world, "earlier"), []);
}

#[test]
fn a_cleaner_checkpoint_that_skips_a_tombstone_brings_nothing_back() {
    let mut world = new_replica();
    write(&mut world.log, NO_PRODUCER, &[pair("k", Some("v"))]);
    write(&mut world.log, NO_PRODUCER, &[pair("k", None)]);
    world.seal();
    let checkpoint = world.root.path().join("cleaner-offset-checkpoint");
    let mut world = world.restart(|_| std::fs::write(checkpoint, "0\n1\norders 0 2\n").unwrap());
    pass(&mut world, ALL_REPLICATED);
    assert_eq!(history(&world, "k"), [Some(1), None]);
    pass(&mut world, ALL_REPLICATED);
    assert_eq!(history(&world, "k"), []);
}

#[test]
fn expired_tombstones_that_do_not_fit_into_the_map_go_in_later_rounds_and_passes() {
    let mut world = new_replica();
    let tombstones: Vec<Pair> = (0..140).map(|key| pair(&format!("k{key}"), None)).collect();
    write(&mut world.log, NO_PRODUCER, &tombstones);
    pass(&mut world, ALL_REPLICATED);
    let small = CompactionBudget { dedupe_buffer_bytes: 24 * 11, ..CompactionBudget::default() };
    let retained =
        [(); 3].map(|()| pass_within(&mut world, ALL_REPLICATED, &small).retained_expired);
    assert_eq!(retained, [76, 12, 0], "four in each of 16 rounds");
}

#[test]
fn tombstones_and_markers_stay_until_they_are_replicated() {
    let mut world = new_replica();
    let writer = in_transaction(5, 0);
    write(&mut world.log, NO_PRODUCER, &[pair("k", Some("v"))]);
    write(&mut world.log, writer, &[pair("aborted", Some("v"))]);
    let follower_end = world.log.log_end_offset();
    write(&mut world.log, NO_PRODUCER, &[pair("k", None)]);
    end(&mut world.log, 5, 1, ControlType::Abort);
    let retained = [(); 3].map(|()| pass(&mut world, follower_end).retained_expired);
    assert_eq!(retained, [0, 1, 2]);
    assert_eq!((history(&world, "k"), marker_count(&world)), (vec![None], 1));
    assert_eq!(pass(&mut world, ALL_REPLICATED).retained_expired, 0);
    assert_eq!((history(&world, "k"), marker_count(&world)), (vec![], 0));
}
