//! Tests of log compaction.

use crate::segment_repair::fixture::Replica;
use crate::support::keyed::*;
use crate::support::*;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::Batch;
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};
use milena_protocol::record::compression::Compression;
use milena_protocol::record::control::ControlType;
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;
use milena_storage::{
    CompactError, CompactionAssessment, CompactionBudget, CompactionStats, Log, LogCleanupPolicy,
    LogConfig, ReadLimit, RealDisk,
};

fn after(millis: i64) -> Timestamp {
    Timestamp(NOW.0 + millis)
}

fn compact(log: &Log, now: Timestamp) -> Option<CompactionStats> {
    compact_once(log, now).unwrap()
}

/// Compacts everything that can be compacted, as a background task would.
fn settle_and_compact(world: &mut Replica, now: Timestamp) -> CompactionStats {
    // Something new, or there would be nothing to do.
    write(&mut world.log, NO_PRODUCER, &[pair("settle", Some("x"))]);
    world.seal();
    compact(&world.log, now).unwrap()
}

fn all(log: &Log) -> Vec<Found> {
    consume(log, Offset(0), 700, false)
}

fn is(records: &[Found], expected: &[(i64, &str)]) {
    let found = records.iter().map(|it| (it.offset, str::from_utf8(&it.pair.0).unwrap()));
    assert_eq!(Vec::from_iter(found), expected);
}

/// Also checks that order is preserved and that older values are removed.
#[test]
fn the_last_record_of_each_key_stays_at_its_offset() {
    for id in 0..5 {
        let compression = Compression::from_id(id).unwrap();
        let mut world = Replica::new(compacted());
        let writer = Writer { compression, ..NO_PRODUCER };
        for round in 0..40 {
            let value = format!("value {round}");
            let pairs: Vec<Pair> =
                (0..5).map(|key| pair(&format!("k{}", (round + key) % 7), Some(&value))).collect();
            write(&mut world.log, writer, &pairs);
        }
        let before = all(&world.log);
        let expected = table(&before);
        let (start, end) = (world.log.log_start_offset(), world.log.log_end_offset());
        let done = settle_and_compact(&mut world, after(0));
        assert_eq!(done.first_dirty_offset, end.plus(1));
        assert!(done.after_bytes * 3 < done.before_bytes, "{done:?}");
        let left = all(&world.log);
        assert_eq!(left.len(), 8, "{compression:?}");
        let (last, rest) = left.split_last().unwrap();
        assert_eq!(last.pair, pair("settle", Some("x")));
        assert!(rest.iter().all(|found| before.contains(found)));
        assert!(left.is_sorted_by_key(|found| found.offset));
        assert_eq!(table(rest), expected);
        assert_eq!(world.log.log_start_offset(), start);
        assert_eq!(world.log.log_end_offset(), end.plus(1));
        // Any offset can be read from, also those that are gone.
        for from in 0..end.0 {
            let rest: Vec<Found> = left.iter().filter(|f| f.offset >= from).cloned().collect();
            assert_eq!(consume(&world.log, Offset(from), 300, false), rest);
            assert_eq!(consume_by_records(&world.log, Offset(from), 300, end.plus(1)), rest);
        }
        let mut world = world.restart(|_| ());
        assert_eq!(all(&world.log), left);
        settle_and_compact(&mut world, after(0));
        assert_eq!(world.segments().len(), 2, "small neighbours become one");
        assert_eq!(table(&all(&world.log)), table(&left));
    }
}

/// A consumer that reads during compaction must get intact records.
#[test]
fn views_of_the_old_segments_stay() {
    let mut world = Replica::new(compacted());
    for number in 0..30 {
        write(&mut world.log, NO_PRODUCER, &[pair("k", Some(&format!("{number:0100}")))]);
    }
    let reader = world.log.reader();
    let limit = ReadLimit::new(Offset(30), 1 << 20);
    let view = reader.read(Offset(0), limit).unwrap();
    let copy = view.records.to_vec();
    settle_and_compact(&mut world, after(0));
    world.directory.maintain().unwrap();
    assert_eq!(view.records, copy);
    assert_eq!(all(&world.log).len(), 2);
}

/// A tombstone is retained long enough for consumers to see it, then removed without resurrecting
/// its key.
#[test]
fn tombstones_stay_for_their_time_from_the_first_pass_on() {
    let mut world = Replica::new(compacted());
    write(&mut world.log, NO_PRODUCER, &[pair("a", Some("1")), pair("b", Some("1"))]);
    write(&mut world.log, NO_PRODUCER, &[pair("a", None), pair("c", Some("1"))]);
    settle_and_compact(&mut world, after(5000));
    is(&all(&world.log), &[(1, "b"), (2, "a"), (3, "c"), (4, "settle")]);
    let timestamps: Vec<i64> = all(&world.log).iter().map(|found| found.timestamp).collect();
    assert_eq!(timestamps, [NOW.0 + 1, NOW.0, NOW.0 + 1, NOW.0], "the horizon is no timestamp");
    settle_and_compact(&mut world, after(5999));
    is(&all(&world.log), &[(1, "b"), (2, "a"), (3, "c"), (5, "settle")]);
    settle_and_compact(&mut world, after(6000));
    is(&all(&world.log), &[(1, "b"), (3, "c"), (6, "settle")]);
}

/// Aborted records are removed and never supersede committed ones, and the remains of a transaction
/// never look open.
#[test]
fn aborted_records_go_and_markers_follow() {
    let mut world = Replica::new(compacted());
    let writer = in_transaction(5, 0);
    write(&mut world.log, NO_PRODUCER, &[pair("a", Some("plain")), pair("b", Some("plain"))]);
    write(&mut world.log, writer, &[pair("a", Some("aborted"))]);
    end(&mut world.log, 5, 0, ControlType::Abort);
    let writer = Writer { sequence: 1, ..writer };
    write(&mut world.log, writer, &[pair("b", Some("committed"))]);
    end(&mut world.log, 5, 0, ControlType::Commit);
    let writer = Writer { sequence: 2, ..writer };
    write(&mut world.log, writer, &[pair("c", Some("committed"))]);
    end(&mut world.log, 5, 0, ControlType::Commit);
    let left = |world: &Replica, committed| consume(&world.log, Offset(0), 99, committed);
    let markers = |world: &Replica| -> Vec<i64> {
        let batches = batches(&world.log);
        let batches = batches.iter().map(|batch| Batch::parse(batch).unwrap().0);
        batches.filter(|batch| batch.attributes().is_control()).map(|b| b.base_offset().0).collect()
    };
    settle_and_compact(&mut world, after(0));
    let expected = &[(0, "a"), (4, "b"), (6, "c"), (8, "settle")];
    is(&left(&world, true), expected);
    is(&left(&world, false), expected);
    assert_eq!(markers(&world), [3, 5, 7]);
    // A consumer that has the old bytes must still learn that they were aborted.
    assert_eq!(world.log.reader().aborted_transactions(Offset(0), Offset(99)).len(), 1);
    write(&mut world.log, NO_PRODUCER, &[pair("b", Some("plain"))]);
    // The marker of the aborted transaction gets its horizon now.
    settle_and_compact(&mut world, after(10));
    assert_eq!(markers(&world), [3, 5, 7]);
    settle_and_compact(&mut world, after(1010));
    // That of the second transaction did so only now.
    assert_eq!(markers(&world), [5, 7]);
    settle_and_compact(&mut world, after(2010));
    assert_eq!(markers(&world), [7], "its transaction is still there");
    assert!(world.log.reader().aborted_transactions(Offset(0), Offset(99)).is_empty());
    let before = world.log.producers();
    let mut world = rebuilt(world);
    assert_eq!(world.log.first_open_transaction_offset(), None);
    assert_eq!(world.log.producers(), before);
    let expected = &[(0, "a"), (6, "c"), (9, "b"), (12, "settle")];
    is(&left(&world, true), expected);
    settle_and_compact(&mut world, after(3010));
}

/// A response with only an empty batch resets clients that advance by records. This could happen
/// where an open transaction follows an aborted one.
#[test]
fn what_comes_before_an_open_transaction_ends_with_a_record() {
    let mut world = Replica::new(compacted());
    let writer = in_transaction(5, 0);
    write(&mut world.log, NO_PRODUCER, &[pair("a", Some("plain"))]);
    write(&mut world.log, writer, &[pair("b", Some("aborted")), pair("b", Some("aborted"))]);
    world.seal();
    write(&mut world.log, Writer { producer: 6, ..writer }, &[pair("c", Some("open"))]);
    end(&mut world.log, 5, 0, ControlType::Abort);
    world.seal();
    compact(&world.log, after(0)).unwrap();
    let found = consume_by_records(&world.log, Offset(0), 300, Offset(3));
    is(&found, &[(0, "a"), (2, "b")]);
    is(&consume(&world.log, Offset(0), 300, true), &[(0, "a")]);
}

/// Reopens the log without its derived files.
fn rebuilt(world: Replica) -> Replica {
    world.files("snapshot").iter().for_each(|path| std::fs::remove_file(path).unwrap());
    for file in ["milena-tail-checkpoint", "recovery-point-offset-checkpoint"] {
        let _ = std::fs::remove_file(world.root.path().join(file));
    }
    world.restart(|_| ())
}

/// Otherwise a producer is rejected after a restart, or its retry is stored twice.
#[test]
fn the_last_sequence_of_a_producer_survives() {
    let mut world = Replica::new(compacted());
    for sequence in 0..20 {
        let writer = Writer { producer: 7, epoch: 2, sequence, ..NO_PRODUCER };
        write(&mut world.log, writer, &[pair("k", Some("v"))]);
    }
    write(&mut world.log, NO_PRODUCER, &[pair("k", Some("last"))]);
    settle_and_compact(&mut world, after(0));
    is(&all(&world.log), &[(20, "k"), (21, "settle")]);
    let kept = batches(&world.log);
    let first = Batch::parse(&kept[0]).unwrap().0;
    assert_eq!((first.base_offset(), first.record_count()), (Offset(19), 0));
    let before = world.log.producers();
    let mut world = rebuilt(world);
    assert_eq!(world.log.producers(), before);
    let writer = Writer { producer: 7, epoch: 2, sequence: 19, ..NO_PRODUCER };
    assert!(write(&mut world.log, writer, &[pair("k", Some("v"))]).duplicate);
    let writer = Writer { sequence: 20, ..writer };
    write(&mut world.log, writer, &[pair("k", Some("v"))]);
    // It has written since, so the empty batch is of no use any more.
    settle_and_compact(&mut world, after(0));
    assert_eq!(Batch::parse(&batches(&world.log)[0]).unwrap().0.base_offset(), Offset(22));
}

/// A fenced producer must stay fenced after its last marker is compacted and the broker restarts.
#[test]
fn the_last_epoch_of_a_producer_survives() {
    let mut world = Replica::new(compacted());
    let writer = in_transaction(5, 0);
    write(&mut world.log, writer, &[pair("k", Some("1"))]);
    // The marker begins the next epoch (KIP-890).
    end(&mut world.log, 5, 1, ControlType::Commit);
    write(&mut world.log, NO_PRODUCER, &[pair("k", Some("2"))]);
    for now in [0, 10, 2000] {
        settle_and_compact(&mut world, after(now));
    }
    let kept = batches(&world.log);
    let first = Batch::parse(&kept[0]).unwrap().0;
    assert!(first.attributes().is_control());
    assert_eq!((first.base_offset(), first.record_count()), (Offset(1), 0));
    let epochs =
        |it: &Replica| Vec::from_iter(producer_states(&it.log).iter().map(|it| (it.0, it.1)));
    let before = epochs(&world);
    assert_eq!(before.len(), 1);
    let world = rebuilt(world);
    assert_eq!(epochs(&world), before);
}

/// Compaction skips records of open transactions, uncommitted records, and those within the minimum
/// compaction lag.
#[test]
fn the_undecided_and_the_young_are_left_alone() {
    let lag = LogConfig { min_compaction_lag_ms: 500, ..compacted() };
    let mut world = Replica::new(lag.clone());
    write(&mut world.log, NO_PRODUCER, &[pair("k", Some("1")), pair("k", Some("2"))]);
    world.seal();
    let assess = |world: &Replica, now| world.log.compaction().assess(now).unwrap().unwrap();
    assert_eq!(assess(&world, after(500)).cleanable_bytes, 0);
    assert!(assess(&world, after(501)).is_due());
    let writer = in_transaction(1, 0);
    let open = write(&mut world.log, writer, &[pair("k", Some("3"))]);
    world.seal();
    write(&mut world.log, NO_PRODUCER, &[pair("k", Some("4"))]);
    world.seal();
    assert_eq!(assess(&world, after(999)).first_uncleanable_offset, open.base_offset);
    end(&mut world.log, 1, 0, ControlType::Commit);
    assert_eq!(assess(&world, after(999)).first_uncleanable_offset, Offset(4));
    world.log.set_config(LogConfig {
        cleanup: LogCleanupPolicy { delete: true, compact: false },
        ..lag
    });
    assert_eq!(world.log.compaction().assess(after(999)), Ok(None));
}

/// `max.compaction.lag.ms` also applies to the last records of an idle log.
#[test]
fn an_idle_log_is_compacted_in_time() {
    let config = LogConfig {
        max_compaction_lag_ms: 5000,
        min_cleanable_dirty_ratio: 1.0,
        segment_bytes: 1 << 20,
        ..compacted()
    };
    let mut world = Replica::new(config.clone());
    write(&mut world.log, NO_PRODUCER, &[pair("k", Some("1")), pair("k", Some("2"))]);
    let compaction = world.log.compaction();
    assert!(!compaction.roll_if_overdue(after(5000)).unwrap());
    assert!(compaction.roll_if_overdue(after(5002)).unwrap());
    assert!(!compaction.roll_if_overdue(after(5002)).unwrap(), "an empty segment is not rolled");
    world.directory.maintain().unwrap();
    assert!(compaction.assess(after(5002)).unwrap().unwrap().is_due());
    compact(&world.log, after(5002)).unwrap();
    is(&all(&world.log), &[(1, "k")]);
    // While it is written to, it is rolled by the append.
    let mut busy = Replica::new(config);
    write(&mut busy.log, NO_PRODUCER, &[pair("k", Some("1"))]);
    let late = keyed_batch(NO_PRODUCER, after(5003), &[pair("k", Some("2"))]);
    busy.log.append_as_leader(&late, context(0)).unwrap();
    assert_eq!(busy.segments().len(), 2);
}

#[test]
fn time_and_size_only_count_where_the_policy_says_delete() {
    for delete in [false, true] {
        let config = LogConfig {
            cleanup: LogCleanupPolicy { delete, compact: true },
            retention_ms: 1000,
            retention_bytes: 1,
            ..compacted()
        };
        let mut world = Replica::new(config);
        for number in 0..50 {
            write(&mut world.log, NO_PRODUCER, &[pair(&format!("{number:0200}"), Some("v"))]);
        }
        settle_and_compact(&mut world, after(0));
        let removed = world.log.apply_retention(after(2000)).unwrap();
        assert_eq!(removed.is_empty(), !delete);
        assert_eq!(all(&world.log).is_empty(), delete);
        assert_eq!(world.log.log_end_offset(), Offset(51));
        if !delete {
            world.log.advance_log_start_offset(Offset(40)).unwrap();
            world.log.apply_retention(after(2000)).unwrap();
            assert_eq!(all(&world.log).len(), 11);
        }
    }
}

/// With more keys than fit into the map, compaction still completes and loses no value.
#[test]
fn a_small_map_takes_more_passes() {
    let mut world = Replica::new(compacted());
    for round in 0..10 {
        for number in 0..100 {
            let pairs =
                [pair(&format!("k{number}"), Some(&round.to_string())), pair("hot", Some("x"))];
            write(&mut world.log, NO_PRODUCER, &pairs);
        }
    }
    world.seal();
    let expected = table(&all(&world.log));
    let small = CompactionBudget { dedupe_buffer_bytes: 24 * 30, ..CompactionBudget::default() };
    let compaction = world.log.compaction();
    let (mut passes, mut reached) = (0, Offset(0));
    while let Some(done) = compaction.compact(&small, after(0), &mut |_| true).unwrap() {
        assert!(done.keys <= 27 && done.first_dirty_offset > reached, "{done:?}");
        reached = done.first_dirty_offset;
        passes += 1;
        assert_eq!(table(&all(&world.log)), expected);
    }
    assert!(passes > 2, "{passes}");
    assert_eq!(all(&world.log).len(), 101);
}

/// Runs passes while one is due, with a map for 200 keys. Returns the bytes that they wrote.
fn compact_while_due(log: &Log) -> u64 {
    let budget = CompactionBudget { dedupe_buffer_bytes: 24 * 240, ..CompactionBudget::default() };
    let (compaction, mut moved_bytes, mut read_bytes) = (log.compaction(), 0, 0);
    while compaction.assess(after(0)).unwrap().unwrap().is_due() {
        let mut count = |bytes| {
            moved_bytes += bytes;
            true
        };
        let done = compaction.compact(&budget, after(0), &mut count).unwrap().unwrap();
        read_bytes += done.read_bytes;
    }
    moved_bytes - read_bytes
}

/// One sealed segment that has a value for each key in each of `versions`.
fn segment_of_keys(keys: usize, versions: usize) -> Replica {
    let (segment_bytes, min_cleanable_dirty_ratio) = (1 << 20, 0.5);
    let mut world =
        Replica::new(LogConfig { segment_bytes, min_cleanable_dirty_ratio, ..compacted() });
    for version in 0..versions {
        let value = version.to_string();
        let pairs = Vec::from_iter((0..keys).map(|key| pair(&format!("k{key}"), Some(&value))));
        for batch in pairs.chunks(50) {
            write(&mut world.log, NO_PRODUCER, batch);
        }
    }
    world.seal();
    world
}

#[test]
fn a_segment_with_more_keys_than_the_map_is_written_once() {
    let world = segment_of_keys(1000, 2);
    let expected = all(&world.log).split_off(1000);
    let written_bytes = compact_while_due(&world.log);
    assert_eq!(all(&world.log), expected);
    assert_eq!(written_bytes, batches(&world.log).concat().len() as u64);
}

#[test]
fn a_segment_that_takes_several_passes_is_finished() {
    let world = segment_of_keys(1000, 5);
    let expected = all(&world.log).split_off(4000);
    compact_while_due(&world.log);
    assert_eq!(all(&world.log), expected);
}

#[test]
fn a_segment_without_superseded_records_is_not_written() {
    let world = segment_of_keys(1000, 1);
    assert_eq!(compact_while_due(&world.log), 0);
    assert_eq!(compact(&world.log, after(0)), None);
}

/// Offsets that are far apart take the most.
#[test]
fn a_pass_ends_early_if_the_superseded_offsets_exceed_their_memory() {
    let mut world = Replica::new(LogConfig { segment_bytes: 1 << 20, ..compacted() });
    for number in 0..800_i64 {
        let key = (number % 400).to_string();
        let mut bytes = keyed_batch(NO_PRODUCER, NOW, &[pair(&key, Some("value"))]);
        bytes[..8].copy_from_slice(&(number << 16).to_be_bytes());
        bytes[12..16].fill(0);
        world.log.append_as_follower(&bytes, NOW).unwrap();
    }
    world.seal();
    let expected = all(&world.log).split_off(400);
    let budget = CompactionBudget { dedupe_buffer_bytes: 24 * 240, ..CompactionBudget::default() };
    let done = world.log.compaction().compact(&budget, after(0), &mut |_| true).unwrap().unwrap();
    assert!(done.rounds < 5 && done.first_dirty_offset < world.log.log_end_offset(), "{done:?}");
    compact_while_due(&world.log);
    assert_eq!(all(&world.log), expected);
}

/// A restart resumes from a valid checkpoint and ignores an invalid one.
#[test]
fn the_checkpoint_is_kafkas_and_is_not_trusted() {
    let mut world = Replica::new(compacted());
    write(&mut world.log, NO_PRODUCER, &[pair("k", Some("1"))]);
    settle_and_compact(&mut world, after(0));
    let path = world.root.path().join("cleaner-offset-checkpoint");
    assert_eq!(std::fs::read(&path).unwrap(), b"0\n1\norders 0 2\n");
    assert_eq!(compact(&world.log, after(0)), None);
    let world = world.restart(|_| ());
    assert_eq!(compact(&world.log, after(0)), None);
    std::fs::write(&path, b"0\n1\norders 0 99\n").unwrap();
    let world = world.restart(|_| ());
    let assessment = |world: &Replica| -> CompactionAssessment {
        world.log.compaction().assess(after(0)).unwrap().unwrap()
    };
    assert_eq!(assessment(&world).first_dirty_offset, Offset(0), "behind the log's end");
    std::fs::write(&path, b"0\n2\norders 0 2\n").unwrap();
    let mut world = world.restart(|_| ());
    assert_eq!(assessment(&world).first_dirty_offset, Offset(0), "not whole");
    compact(&world.log, after(0)).unwrap();
    // Records written after the truncation are dirty.
    world.log.truncate_to(Offset(1), NOW).unwrap();
    assert_eq!(assessment(&world).first_dirty_offset, Offset(1));
    assert_eq!(std::fs::read(&path).unwrap(), b"0\n1\norders 0 1\n");
}

/// Otherwise recovery after a kill -9 would start in the middle of a batch and truncate the log
/// there.
#[test]
fn a_tail_mark_into_a_replaced_segment_is_taken_back() {
    let mut world = Replica::new(compacted());
    // The mark points after a batch that is removed, and the following batches have another size.
    write(&mut world.log, NO_PRODUCER, &[pair("a", Some("1"))]);
    world.directory.maintain().unwrap();
    let path = world.root.path().join("milena-tail-checkpoint");
    let mark = std::fs::read(&path).unwrap();
    for number in 1..29 {
        let key = format!("k{number}");
        write(&mut world.log, NO_PRODUCER, &[pair(&key, Some(&"v".repeat(150)))]);
    }
    write(&mut world.log, NO_PRODUCER, &[pair("a", Some("2"))]);
    world.seal();
    // Simulate a kill after the log was updated but before the file was.
    std::fs::write(&path, mark).unwrap();
    compact(&world.log, after(0)).unwrap();
    let expected = all(&world.log);
    let world = world.restart(|_| ());
    assert_eq!(world.log.log_end_offset(), Offset(30));
    assert_eq!(expected.len(), 29);
    assert_eq!(all(&world.log), expected);
}

/// Compaction must neither hide the damage in a new segment nor discard intact data.
#[test]
fn a_damaged_segment_is_reported_and_kept() {
    let mut world = Replica::new(compacted());
    for number in 0..30 {
        write(&mut world.log, NO_PRODUCER, &[pair("k", Some(&format!("{number:0100}")))]);
    }
    world.seal();
    let path = world.root.path().join("orders-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    drop(world.log);
    drop(world.directory);
    std::fs::write(&path, &bytes).unwrap();
    let (directory, log) = start_log(world.root.path(), RealDisk, compacted());
    let result = compact_once(&log, after(0));
    assert!(matches!(result, Err(CompactError::Damaged { segment: Offset(0), .. })), "{result:?}");
    assert!(!directory.is_offline());
    assert_eq!(std::fs::read(&path).unwrap(), bytes);
    assert!([".cleaned", ".swap"].iter().all(|it| files_ending_in(log.path(), it).is_empty()));
}

/// A cancelled pass, or one whose log is deleted, stops and leaves no files behind.
#[test]
fn a_pass_can_be_stopped_and_its_log_deleted() {
    let mut world = Replica::new(compacted());
    for _ in 0..30 {
        write(&mut world.log, NO_PRODUCER, &[pair("k", Some(&"v".repeat(200)))]);
    }
    world.seal();
    let compaction = world.log.compaction();
    let mut calls = 0;
    let stopped = compaction.compact(&CompactionBudget::default(), after(0), &mut |_| {
        calls += 1;
        calls < 5
    });
    assert_eq!((stopped, calls), (Err(CompactError::Stopped), 5));
    let before = all(&world.log);
    let directory = &world.directory;
    let (mut calls, mut is_deleted) = (0, false);
    let deleted = compaction.compact(&CompactionBudget::default(), after(0), &mut |_| {
        calls += 1;
        if calls == 5 {
            directory.delete_log(TOPIC, PARTITION).unwrap();
            open_log(directory, compacted());
            is_deleted = true;
        }
        true
    });
    assert!(matches!(deleted, Err(CompactError::Storage(_))) && is_deleted, "{deleted:?}");
    assert_eq!(before.len(), 30);
    assert!(world.files("cleaned").is_empty());
}

/// A truncation must not remove a running pass's new files as crash leftovers, or the pass would
/// replace the old segments with nothing.
#[test]
fn a_truncation_beyond_a_pass_leaves_its_files_alone() {
    let mut world = Replica::new(compacted());
    for number in 0..60 {
        let key = format!("k{}", number / 2);
        write(&mut world.log, NO_PRODUCER, &[pair(&key, Some(&"v".repeat(200)))]);
    }
    world.seal();
    let compaction = world.log.compaction();
    let log = &mut world.log;
    let mut is_cut = false;
    let path = world.root.path().join("orders-0/00000000000000000000.log.cleaned");
    let result = compaction.compact(&CompactionBudget::default(), after(0), &mut |_| {
        // The new files are there, and not swapped in yet.
        if !is_cut && path.exists() {
            log.truncate_to(Offset(50), NOW).unwrap();
            is_cut = true;
        }
        true
    });
    assert!(is_cut);
    assert_eq!(result, Err(CompactError::Disturbed));
    let expected: Vec<i64> = (0..50).collect();
    let left = all(&world.log);
    assert!(left.iter().all(|found| expected.contains(&found.offset)));
    let keys: std::collections::BTreeSet<_> = left.iter().map(|found| &found.pair.0).collect();
    assert_eq!(keys.len(), 25, "{left:?}");
    let world = world.restart(|_| ());
    assert_eq!(all(&world.log), left);
}

/// A pass must not undo a concurrent retention or truncation.
#[test]
fn a_pass_gives_way_to_retention_and_truncation() {
    for truncates in [false, true] {
        let mut world = Replica::new(compacted());
        for number in 0..30 {
            write(&mut world.log, NO_PRODUCER, &[pair("k", Some(&format!("{number:0200}")))]);
        }
        world.seal();
        let compaction = world.log.compaction();
        let log = &mut world.log;
        // Five segments are mapped, then the first is written.
        let mut calls = 0;
        let disturbed = compaction.compact(&CompactionBudget::default(), after(0), &mut |_| {
            calls += 1;
            if calls == 6 && truncates {
                log.truncate_to(Offset(3), NOW).unwrap();
            } else if calls == 6 {
                log.advance_log_start_offset(Offset(25)).unwrap();
                assert!(!log.apply_retention(NOW).unwrap().is_empty());
            }
            true
        });
        assert_eq!(disturbed, Err(CompactError::Disturbed));
        let left = all(&world.log);
        let offsets = if truncates { 0..3 } else { 25..30 };
        assert!(left.iter().map(|found| found.offset).eq(offsets), "{left:?}");
    }
}

/// A reader that races with a swap must not see another segment's bytes, take the directory offline
/// or get a wrong end offset.
#[test]
fn readers_beside_a_compaction_see_every_last_value() {
    use std::sync::atomic::{AtomicBool, Ordering};
    let mut world = Replica::new(compacted());
    let (is_over, reader) = (AtomicBool::new(false), world.log.reader());
    let key_count = milena_seeds::quick_or_long(20, 60);
    let read = |from: Offset| {
        let mut at = from;
        let mut seen = std::collections::BTreeMap::new();
        // Reload the end each time, as a fetch does: records before an older end may be gone by
        // now, and their replacements may be after it.
        loop {
            let upper = reader.offsets().high_watermark;
            if at >= upper {
                break seen;
            }
            let limit = ReadLimit::new(upper, 900);
            let slice = reader.read(at, limit).unwrap();
            for batch in Batches::new(&slice.records) {
                batch.verify_crc().unwrap();
                assert!(batch.next_offset() > at);
                at = batch.next_offset();
                for record in Records::new(batch.records_bytes(), batch.record_count()) {
                    let record = record.unwrap();
                    seen.insert(record.key.unwrap().to_vec(), record.value.unwrap().to_vec());
                }
            }
        }
    };
    std::thread::scope(|scope| {
        let readers: Vec<_> = (0..2)
            .map(|_| {
                scope.spawn(|| {
                    let mut count = 0;
                    let mut known = 0;
                    while !is_over.load(Ordering::Acquire) {
                        let seen = read(Offset(0));
                        // Keys appear in order and never disappear.
                        assert!(seen.len() >= known, "{} keys after {known}", seen.len());
                        known = seen.len();
                        count += 1;
                    }
                    count
                })
            })
            .collect();
        for number in 0..2 * key_count {
            for _ in 0..5 {
                let key = format!("key {:05}", number / 2);
                write(&mut world.log, NO_PRODUCER, &[pair(&key, Some(&"v".repeat(150)))]);
            }
            world.seal();
            compact(&world.log, after(0));
        }
        is_over.store(true, Ordering::Release);
        for reader in readers {
            assert!(reader.join().unwrap() > 0);
        }
    });
    assert_eq!(read(Offset(0)).len(), key_count);
    assert!(!world.directory.is_offline());
}

/// A group's lag must use the next existing record. The header timestamp of a batch with tombstones
/// is not that of its first record.
#[test]
fn the_record_at_a_hole_is_the_next_one() {
    let mut world = Replica::new(compacted());
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for (age_ms, key, value) in [(40, "a", Some("1")), (30, "b", Some("1")), (20, "c", None)] {
        let value = value.map(str::as_bytes);
        builder.append(after(-age_ms), Some(key.as_bytes()), value, &[]);
    }
    world.log.append_as_leader(&builder.build().unwrap(), context(0)).unwrap();
    write(&mut world.log, NO_PRODUCER, &[pair("a", Some("2"))]);
    settle_and_compact(&mut world, NOW);
    let end = world.log.reader().offsets().log_end_offset;
    let found = [0, 1, 2].map(|offset| {
        let found = world.log.reader().first_record_from(Offset(offset), end, |_| false).unwrap();
        found.map(|found| (found.offset.0, NOW.0 - found.timestamp.0))
    });
    assert_eq!(found, [Some((1, 30)), Some((1, 30)), Some((2, 20))]);
}
