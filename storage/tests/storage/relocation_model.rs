//! Seeded random tests of logs that move while they are compacted, truncated and trimmed.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use crate::support::keyed::*;
use crate::support::*;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::control::ControlType;
use milena_seeds::{Rng, quick_or_long};
use milena_storage::disk::FaultDisk;
use milena_storage::{Log, LogConfig, LogDirectory, LogRelocation, locate_log};

type Table = BTreeMap<Vec<u8>, Vec<u8>>;

/// Opens two directories on a disk whose syncs are free.
fn open_both(root: &Path) -> Vec<Arc<LogDirectory>> {
    ["a", "b"]
        .map(|name| Arc::new(open_directory(&root.join(name), Arc::new(FaultDisk::new()))))
        .into()
}

/// Moves a log, calling `change` after each copy step and once the copy is renamed. Returns the
/// directories and the moved log.
fn relocate(
    random: &mut Rng,
    (directories, mut log): (Vec<Arc<LogDirectory>>, Log),
    steps: usize,
    mut change: impl FnMut(&mut Rng, &mut Log),
) -> (Vec<Arc<LogDirectory>>, Log) {
    let (from, to) = (Arc::clone(&directories[0]), Arc::clone(&directories[1]));
    let mut moving = LogRelocation::begin(&log.reader(), from, to).unwrap();
    for step in 0..steps {
        if random.below(3) > 0 {
            moving.copy(1 + random.below(3000) as usize, NOW).unwrap();
        }
        change(random, &mut log);
        if step == steps / 2 && random.below(2) == 0 {
            // Simulate a restart that resumes the move.
            drop(moving);
            let (from, to) = (Arc::clone(&directories[0]), Arc::clone(&directories[1]));
            moving = LogRelocation::begin(&log.reader(), from, to).unwrap();
        }
    }
    while moving.copy(3000, NOW).unwrap() > 0 {}
    moving.settle().unwrap();
    change(random, &mut log);
    while !moving.take_over(&mut log, NOW).unwrap() {
        while moving.copy(3000, NOW).unwrap() > 0 {}
    }
    moving.finish().unwrap();
    (directories, log)
}

fn reopen(root: &Path, moved: (Vec<Arc<LogDirectory>>, Log), config: LogConfig) -> Log {
    drop(moved);
    let directories = open_both(root);
    let key = (TOPIC, TOPIC_ID, PARTITION);
    let found = locate_log(&directories, key, None).unwrap().unwrap();
    assert_eq!(found.directory.id(), directories[1].id());
    found.directory.open_log(TOPIC, TOPIC_ID, PARTITION, config).unwrap()
}

/// Deleted keys and aborted transactions must not reappear after the move.
#[test]
fn compaction_goes_on_during_a_move() {
    let mut passes = 0;
    for seed in (0..quick_or_long(2, 8)).chain([seed()]) {
        let mut random = Rng::from_state(seed);
        let root = tempfile::tempdir().unwrap();
        let config = LogConfig { delete_retention_ms: 0, segment_bytes: 700, ..compacted() };
        let directories = open_both(root.path());
        let log = directories[0].open_log(TOPIC, TOPIC_ID, PARTITION, config.clone()).unwrap();
        let (mut table, mut now, mut sequence) = (Table::new(), NOW.0, 0);
        let mut change = |random: &mut Rng, log: &mut Log| match random.below(8) {
            0 | 1 => {
                now += 10;
                log.roll(Timestamp(now)).unwrap();
                log.flush().unwrap();
                // A pass that began before the copy is disturbed by it; none did here.
                let done = compact_once(log, Timestamp(now));
                passes += usize::from(done.unwrap().is_some());
            }
            2 => {
                let writer = in_transaction(7, sequence);
                write(log, writer, &[pair(&format!("k{}", random.below(9)), Some("aborted"))]);
                sequence += 1;
                end(log, 7, 0, ControlType::Abort);
            }
            _ => {
                let key = format!("k{}", random.below(9));
                let value = (random.below(3) > 0).then(|| format!("{}", random.draw()));
                let pair = pair(&key, value.as_deref());
                write(log, NO_PRODUCER, std::slice::from_ref(&pair));
                match pair {
                    (key, Some(value)) => table.insert(key, value),
                    (key, None) => table.remove(&key),
                };
            }
        };
        let mut log = log;
        (0..40).for_each(|_| change(&mut random, &mut log));
        let moved = relocate(&mut random, (directories, log), 60, &mut change);
        let displayed =
            |log: &Log| crate::support::keyed::table(&consume(log, Offset(0), 900, true));
        assert_eq!(displayed(&moved.1), table, "seed {seed}");
        assert_eq!(moved.1.first_open_transaction_offset(), None, "seed {seed}");
        let mut log = reopen(root.path(), moved, config);
        log.update_high_watermark(log.log_end_offset());
        assert_eq!(displayed(&log), table, "seed {seed}, after a restart");
    }
    assert!(passes > quick_or_long(6, 60), "{passes}");
}

/// A copy must not keep truncated records or expose deleted ones.
#[test]
fn a_copy_follows_what_is_cut_and_deleted() {
    // With the seed 483996, a truncation during the copy of a segment reaches the one before it.
    for seed in (0..quick_or_long(1, 12)).chain([483_996, seed()]) {
        let mut random = Rng::from_state(seed);
        let root = tempfile::tempdir().unwrap();
        let config = LogConfig {
            segment_bytes: 700,
            index_interval_bytes: 100,
            file_delete_delay_ms: 0,
            ..LogConfig::default()
        };
        let directories = open_both(root.path());
        let mut log = directories[0].open_log(TOPIC, TOPIC_ID, PARTITION, config.clone()).unwrap();
        let mut epoch = 0;
        let mut change = |random: &mut Rng, log: &mut Log| {
            let (start, end) = (log.log_start_offset(), log.log_end_offset());
            let length = (end.0 - start.0).unsigned_abs();
            match random.below(12) {
                0 => {
                    // Another leader, which lacks the last records.
                    let cut = end.0 - random.below(length.min(30) + 1) as i64;
                    log.truncate_to(Offset(cut), NOW).unwrap();
                    epoch += 1;
                }
                1 if random.below(4) == 0 => {
                    log.truncate_fully_and_start_at(Offset(end.0 + 5), NOW).unwrap();
                    epoch += 1;
                }
                2 => {
                    let offset = start.0 + random.below(length.min(20) + 1) as i64;
                    log.advance_log_start_offset(Offset(offset)).unwrap();
                    log.apply_retention(NOW).unwrap();
                }
                _ => {
                    let values = random_values(random, 4, 90);
                    log.append_as_leader(&batch(&values), context(epoch)).unwrap();
                    log.update_high_watermark(log.log_end_offset());
                }
            }
        };
        (0..60).for_each(|_| change(&mut random, &mut log));
        let mut expected = Vec::new();
        let state = |log: &Log| (log.log_start_offset(), log.reader().epochs(), read_all(log, 900));
        let moved = relocate(&mut random, (directories, log), 60, |random, log| {
            change(random, log);
            expected = vec![state(log)];
        });
        assert_eq!(state(&moved.1), expected[0], "seed {seed}");
        let log = reopen(root.path(), moved, config);
        assert_eq!(state(&log), expected[0], "seed {seed}, after a restart");
    }
}
