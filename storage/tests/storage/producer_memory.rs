//! Tests of the memory that producer state takes.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::support::*;
use milena_protocol::ids::{Offset, ProducerId, Timestamp};
use milena_protocol::record::control::ControlType;
use milena_storage::{
    AppendContext, Log, LogConfig, LogDirectory, PRODUCER_ENTRY_BYTES, ProducerBudget, RealDisk,
};

const PRODUCERS: usize = 1000;
const ALL_BYTES: usize = PRODUCERS * PRODUCER_ENTRY_BYTES;
const DAY_MS: i64 = 86_400_000;

#[derive(Debug, Default)]
struct Budget {
    used_bytes: AtomicUsize,
    scarce_bytes: usize,
    /// The most that was in use when a log has asked.
    peak_bytes: AtomicUsize,
    elapsed_ms: i64,
}

impl Budget {
    fn scarce_from(scarce_bytes: usize, elapsed_ms: i64) -> Arc<Self> {
        Arc::new(Self { scarce_bytes, elapsed_ms, ..Self::default() })
    }

    fn used(&self) -> usize {
        self.used_bytes.load(Ordering::Relaxed)
    }
}

impl ProducerBudget for Budget {
    fn used_bytes(&self) -> &AtomicUsize {
        &self.used_bytes
    }

    fn is_scarce(&self) -> bool {
        self.peak_bytes.fetch_max(self.used(), Ordering::Relaxed);
        self.used() >= self.scarce_bytes
    }

    fn expiry_time(&self) -> Timestamp {
        Timestamp(NOW.0 + self.elapsed_ms)
    }
}

fn expiring(producer_id_expiration_ms: i64) -> LogConfig {
    LogConfig { producer_id_expiration_ms, ..LogConfig::default() }
}

fn start(root: &Path, budget: &Arc<Budget>, expiration_ms: i64) -> (LogDirectory, Log) {
    let directory = open_directory(root, Arc::new(RealDisk));
    directory.set_producer_budget(budget.clone());
    let log = open_log(&directory, expiring(expiration_ms));
    (directory, log)
}

fn add_producers(log: &mut Log, count: usize) {
    for id in (0..).take(count) {
        log.append_as_leader(&idempotent(id, 0, 0, &[vec![1]]), context(0)).unwrap();
    }
}

#[test]
fn the_budget_follows_appends_truncation_expiry_and_the_end_of_a_log() {
    let (root, budget) = (tempfile::tempdir().unwrap(), Budget::scarce_from(usize::MAX, 0));
    let (directory, mut log) = start(root.path(), &budget, DAY_MS);
    add_producers(&mut log, PRODUCERS);
    assert_eq!(budget.used(), ALL_BYTES);
    log.append_as_leader(&idempotent(0, 0, 1, &[vec![1]]), context(0)).unwrap();
    let with_history = budget.used();
    append_marker(&mut log, 1, ControlType::Abort, Timestamp(NOW.0 + 1), 0);
    assert!(ALL_BYTES < with_history && with_history < budget.used());
    log.truncate_to(Offset(10), NOW).unwrap();
    assert_eq!(budget.used(), 10 * PRODUCER_ENTRY_BYTES);
    log.apply_retention(Timestamp(NOW.0 + DAY_MS)).unwrap();
    assert_eq!(budget.used(), 0);
    add_producers(&mut log, 1);
    drop((log, directory));
    assert_eq!(budget.used(), 0);
}

#[test]
fn a_start_drops_expired_producers_while_it_loads_and_keeps_all_others() {
    // From the batches, from `.producers`, and from the snapshot.
    for (is_saved, has_window) in [(false, false), (true, true), (true, false)] {
        let (root, directory, mut log) = new_log(LogConfig::default());
        add_producers(&mut log, PRODUCERS);
        if is_saved {
            directory.stop().unwrap();
        }
        drop((log, directory));
        if is_saved && !has_window {
            let window = format!("orders-0/{PRODUCERS:020}.producers");
            std::fs::remove_file(root.path().join(window)).unwrap();
        }
        let budget = Budget::scarce_from(0, 60_000);
        let (directory, log) = start(root.path(), &budget, DAY_MS);
        assert_eq!((log.producers().len(), budget.used()), (PRODUCERS, ALL_BYTES));
        drop((log, directory));

        let budget = Budget::scarce_from(0, 60_000);
        let (_directory, log) = start(root.path(), &budget, 60_000);
        assert_eq!((log.producers().len(), budget.used()), (0, 0));
        assert!(budget.peak_bytes.load(Ordering::Relaxed) < ALL_BYTES / 10);
    }
}

#[test]
fn a_follower_does_not_collect_the_expired_producers_of_a_long_history() {
    let (root, budget) = (tempfile::tempdir().unwrap(), Budget::scarce_from(8192, 2 * DAY_MS));
    let (_directory, mut log) = start(root.path(), &budget, DAY_MS);
    for id in (0..).take(PRODUCERS) {
        let mut batch = idempotent(id, 0, 0, &[vec![1]]);
        batch[..8].copy_from_slice(&i64::to_be_bytes(id));
        log.append_as_follower(&batch, NOW).unwrap();
        assert!(budget.used() < 2 * 8192);
    }
}

#[test]
fn a_shorter_expiry_applies_at_once_and_outlasts_a_restart() {
    let (root, budget) = (tempfile::tempdir().unwrap(), Budget::scarce_from(usize::MAX, 60_000));
    let (directory, mut log) = start(root.path(), &budget, DAY_MS);
    add_producers(&mut log, PRODUCERS);
    append_marker(&mut log, 7, ControlType::Abort, Timestamp(NOW.0 + 60_000), 0);
    directory.stop().unwrap();
    drop((log, directory));

    let (directory, mut log) = start(root.path(), &budget, DAY_MS);
    log.set_config(expiring(60_001));
    assert_eq!(log.producers().len(), PRODUCERS);
    log.set_config(expiring(60_000));
    assert_eq!(log.producers().len(), 1);
    directory.maintain().unwrap();
    drop((log, directory));
    let (_directory, log) = start(root.path(), &budget, DAY_MS);
    assert_eq!(log.producers().len(), 1);
}

#[test]
fn a_leader_keeps_an_active_producer_of_old_records() {
    let (_root, _directory, mut log) = new_log(LogConfig::default());
    let later = |days: i64| Timestamp(NOW.0 + days * DAY_MS);
    let batch = idempotent(7, 0, 0, &[vec![1]]);
    log.append_as_leader(&batch, AppendContext { now: later(2), ..context(0) }).unwrap();
    log.apply_retention(later(2)).unwrap();
    assert!(log.append_as_leader(&batch, context(0)).unwrap().duplicate);
    log.apply_retention(later(3)).unwrap();
    assert!(!log.knows_producer(ProducerId(7)));
}

#[test]
fn rolls_that_outrun_their_saves_queue_few_snapshots_and_lose_no_producer() {
    let (root, directory, mut log) = new_log(LogConfig::default());
    add_producers(&mut log, PRODUCERS);
    for sequence in 1..=30 {
        log.append_as_leader(&idempotent(0, 0, sequence, &[vec![1]]), context(0)).unwrap();
        log.roll(NOW).unwrap();
    }
    directory.maintain().unwrap();
    let files = std::fs::read_dir(root.path().join("orders-0")).unwrap();
    let paths = files.map(|file| file.unwrap().path());
    let snapshots = paths.filter(|path| path.extension().is_some_and(|it| it == "snapshot"));
    assert!(snapshots.count() < 10);
    log.truncate_to(Offset(1020), NOW).unwrap();
    assert_eq!(log.producers().len(), PRODUCERS);
    assert_eq!(log.producer(ProducerId(0)).unwrap().last_sequence.0, 20);
}
