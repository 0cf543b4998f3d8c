//! Tests of background syncs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::support::*;
use milena_protocol::ids::NodeId;
use milena_storage::{DirectoryOptions, Log, LogConfig, LogDirectory, RealDisk};

const POLL_PAUSE: Duration = Duration::from_millis(2);

const TIMEOUT: Duration = Duration::from_secs(60);
const MIN_ROUNDS: u32 = 20;
/// Half the interval of the periodic sync.
const MAX_MEAN_ROUND: Duration = Duration::from_millis(500);

/// A directory that runs its own threads.
fn open(root: &std::path::Path) -> LogDirectory {
    let options = DirectoryOptions { runs_threads: true, ..DirectoryOptions::new(NodeId(1)) };
    LogDirectory::open(root, options, Arc::new(RealDisk)).unwrap()
}

/// Writes and waits for the sync, until there were more syncs than the periodic one explains. After
/// a stall of the machine, that only takes more rounds.
fn assert_syncs_early(log: &mut Log, write: impl Fn(&mut Log)) {
    let (began, mut rounds) = (Instant::now(), 0);
    while rounds < MIN_ROUNDS || began.elapsed() >= MAX_MEAN_ROUND * rounds {
        write(log);
        while log.flushed_offset() < log.log_end_offset() {
            assert!(began.elapsed() < TIMEOUT, "only {rounds} syncs");
            std::thread::sleep(POLL_PAUSE);
        }
        rounds += 1;
    }
}

/// `flush.messages` must trigger a sync before the periodic one.
#[test]
fn records_are_synced_when_there_are_enough_of_them() {
    let root = tempfile::tempdir().unwrap();
    let directory = open(root.path());
    let mut log = open_log(&directory, LogConfig { flush_messages: 3, ..LogConfig::default() });
    assert_syncs_early(&mut log, |log| {
        append(log, &[vec![1], vec![2]]).unwrap();
        append(log, &[vec![3]]).unwrap();
    });
}

/// `flush.ms` must trigger a sync before the periodic one.
#[test]
fn records_are_synced_when_they_have_waited_long_enough() {
    let root = tempfile::tempdir().unwrap();
    let directory = open(root.path());
    let mut log = open_log(&directory, LogConfig::default());
    // A change of the setting counts from the next append on.
    log.set_config(LogConfig { flush_ms: 5, ..LogConfig::default() });
    let began = Instant::now();
    assert_syncs_early(&mut log, |log| {
        append(log, &[vec![1]]).unwrap();
    });
    assert!(began.elapsed() >= Duration::from_millis(5));
}
