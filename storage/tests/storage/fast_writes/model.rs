//! Random appends, syncs, truncations and writebacks on two logs, ended by a crash or a failed
//! sync at a random step of the disk, and perhaps a power cut.

use std::sync::Arc;

use milena_protocol::ids::{Offset, PartitionIndex};
use milena_seeds::{Rng, quick_or_long};
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::{DirectoryOptions, Log, LogConfig, LogDirectory, OpenLogError};

use super::fixture::{
    CHUNK_BYTES, numbered, open_with, options, shared_options, slow_options, span_options,
};
use crate::support::{NOW, TOPIC, TOPIC_ID, append, seeds, values};

/// A seed whose power cut keeps unsynced records, but not their topic id.
const LOSES_TOPIC_ID: u64 = 107;

/// What a log must hold.
#[derive(Default)]
struct Expected {
    /// The records that it may have.
    values: Vec<Vec<u8>>,
    /// The number of them that survive a kill.
    appended: usize,
    /// The number of them that survive a power cut.
    durable: usize,
    /// Whether a power cut has come before the first durable record, which needs the topic id.
    may_lack_topic_id: bool,
    had_durable_records: bool,
}

/// Partition 1 syncs every write, so it uses the journal. Partition 0 uses the buffer. With
/// [`slow_options`], only partition 0 uses the journal.
fn open_logs(directory: &LogDirectory, expected: &[Expected; 2], at: &str) -> [Log; 2] {
    [(u64::MAX, &expected[0]), (1, &expected[1])].map(|(flush_messages, expected)| {
        let config = LogConfig { flush_messages, segment_bytes: 100_000, ..LogConfig::default() };
        let index = PartitionIndex(i32::from(flush_messages == 1));
        let open = || directory.open_log(TOPIC, TOPIC_ID, index, config.clone());
        let opened = match open() {
            // As the broker does.
            Err(OpenLogError::TopicIdMissing { .. }) if expected.may_lack_topic_id => {
                directory.quarantine_mismatched_log(TOPIC, TOPIC_ID, index).unwrap();
                open()
            }
            opened => opened,
        };
        opened.unwrap_or_else(|error| panic!("{at}: {error}"))
    })
}

/// Returns `None` at the fault.
fn step(
    random: &mut Rng,
    directory: &LogDirectory,
    log: &mut Log,
    expected: &mut Expected,
) -> Option<()> {
    match random.below(40) {
        0 => {
            let end = expected.appended.saturating_sub(random.below(6) as usize);
            (expected.appended, expected.durable) = (end, expected.durable.min(end));
            log.truncate_to(Offset(end as i64), NOW).ok()?;
            expected.values.truncate(end);
        }
        1 => directory.disk().sync_all(directory.path()).ok()?,
        2..=4 => {
            directory.maintain().ok()?;
            expected.durable = expected.appended;
        }
        5..=14 => {
            log.flush_handle().flush(log.log_end_offset()).ok()?;
            expected.durable = expected.appended;
        }
        kind => {
            let most = if kind == 15 { 3 * CHUNK_BYTES } else { 3000 };
            let value = numbered(random.draw(), 1 + random.below(most as u64) as usize);
            expected.values.push(value.clone());
            append(log, &[value]).ok()?;
            expected.appended += 1;
        }
    }
    expected.had_durable_records |= expected.durable > 0;
    Some(())
}

#[test]
fn a_crash_or_power_cut_keeps_what_was_promised() {
    let (buffered, journaled) = run_model(&options());
    assert!(buffered > 0 && journaled > 0, "the buffer or the journal was never used");
}

#[test]
fn a_crash_or_power_cut_keeps_what_was_promised_to_a_slow_log() {
    assert!(run_model(&slow_options()).1 > 0, "the journal was never used");
}

#[test]
fn a_crash_or_power_cut_keeps_what_was_promised_to_a_log_with_long_spans() {
    assert!(run_model(&span_options()).0 > 0, "the buffer was never used");
}

#[test]
fn a_crash_or_power_cut_keeps_what_was_promised_to_logs_that_share_the_journal() {
    assert!(run_model(&shared_options()).1 > 0, "the journal was never used");
}

/// Returns the number of processes that have ended with a buffer, and with a journal.
fn run_model(options: &DirectoryOptions) -> (usize, usize) {
    let (mut buffered, mut journaled) = (0, 0);
    for seed in seeds(&(0..quick_or_long(1, 600)).chain([LOSES_TOPIC_ID]).collect::<Vec<_>>()) {
        let (root, mut disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let mut random = Rng::new(seed);
        let mut expected = [Expected::default(), Expected::default()];
        let mut was_power_cut = false;
        for round in 0..4 {
            let directory = open_with(root.path(), options.clone(), Arc::new(disk.clone()));
            assert!(was_power_cut || !directory.has_lost_buffer(), "SEED={seed}");
            assert!(!directory.has_damaged_journal(), "SEED={seed}");
            let at = format!("SEED={seed}, round {round}");
            let mut logs = open_logs(&directory, &expected, &at);
            for (log, expected) in logs.iter().zip(&mut expected) {
                let found = values(log);
                let least = if was_power_cut { expected.durable } else { expected.appended };
                let count = found.len();
                assert!(count >= least, "{at}: {count} records instead of {least}");
                assert!(expected.values.starts_with(&found), "{at}: wrong records");
                (expected.values, expected.appended) = (found, count);
            }
            let faults = [InjectedFault::Crash, InjectedFault::Torn, InjectedFault::FailedSync];
            let fault = faults[random.below(3) as usize];
            disk.fail_in(1 + random.below(900), fault);
            // A failed sync of a journal or buffer that is being created stops nothing.
            for _ in 0..900 {
                let index = random.below(2) as usize;
                let done = step(&mut random, &directory, &mut logs[index], &mut expected[index]);
                let has_failed = done.is_none() && fault == InjectedFault::FailedSync;
                if disk.has_crashed() || directory.is_offline() || has_failed {
                    break;
                }
                assert!(done.is_some(), "SEED={seed}: {:?}", directory.failures());
                directory.check_fast_write_invariants();
            }
            buffered += usize::from(directory.buffered_bytes() > 0);
            journaled += usize::from(root.path().join("sync-journal").exists());
            drop((logs, directory));
            was_power_cut = random.below(2) == 0;
            for expected in &mut expected {
                expected.may_lack_topic_id = was_power_cut && !expected.had_durable_records;
            }
            if was_power_cut {
                disk.cut_power_torn(root.path(), || random.draw()).unwrap();
            }
            disk = disk.restarted();
        }
    }
    (buffered, journaled)
}
