//! When background work yields to appends.

use std::time::{Duration, Instant};

use super::*;
use crate::disk::{DiskCalls, FaultDisk};
use crate::environment::background::BackgroundPacer;

/// Opens a directory whose last sample has seen an append.
fn open_busy(root: &Path) -> (Arc<FaultDisk>, LogDirectory, Log) {
    let disk = Arc::new(FaultDisk::new());
    let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
    let directory = LogDirectory::open(root, options, disk.clone()).unwrap();
    let (id, config) = (Uuid::from_u128(9 << 64), LogConfig::default());
    let mut log = directory.open_log("t", id, PartitionIndex(0), config).unwrap();
    append(&mut log, 0).unwrap();
    directory.registry.sample_appends(&directory.registry.active_logs());
    (disk, directory, log)
}

fn pause_after(directory: &LogDirectory, step_ms: u64) -> Duration {
    let mut pacer = directory.pacer();
    pacer.step_began_at -= Duration::from_millis(step_ms);
    pacer.end_step()
}

#[test]
fn a_job_pauses_as_long_as_it_worked_but_only_while_there_are_appends() {
    let root = tempfile::tempdir().unwrap();
    let (_disk, directory, _log) = open_busy(root.path());
    let began_at = Instant::now() - Duration::from_millis(2);
    let pause = pause_after(&directory, 2);
    assert!((Duration::from_millis(2)..=began_at.elapsed()).contains(&pause), "{pause:?}");
    assert_eq!(pause_after(&directory, 110), BackgroundPacer::MAX_PAUSE);
    directory.registry.sample_appends(&directory.registry.active_logs());
    assert_eq!(pause_after(&directory, 2), Duration::ZERO);
}

#[test]
fn nothing_yields_on_a_full_disk() {
    let root = tempfile::tempdir().unwrap();
    let (disk, directory, _log) = open_busy(root.path());
    disk.limit_space(Some(0));
    directory.measure_space();
    assert_eq!(pause_after(&directory, 2), Duration::ZERO);
}

#[test]
fn a_slow_deletion_spans_rounds_and_leaves_open_files_whole() {
    let root = tempfile::tempdir().unwrap();
    let (disk, directory, _log) = open_busy(root.path());
    let deleted = root.path().join("deleted");
    std::fs::create_dir(&deleted).unwrap();
    let files = ["a", "b"].map(|name| std::fs::File::create(deleted.join(name)).unwrap());
    files.iter().for_each(|file| file.set_len(9 << 20).unwrap());
    directory.registry.unlink_directory(deleted.clone(), Duration::ZERO);
    let slow = disk.delay(&deleted, DiskCalls::System, Duration::from_secs(1));
    directory.registry.unlink_due(Instant::now());
    assert!(deleted.exists(), "saves have waited for the whole deletion");
    drop(slow);
    directory.registry.unlink_due(Instant::now());
    assert!(!deleted.exists(), "the rest of the deletion was forgotten");
    assert_eq!(files.map(|file| file.metadata().unwrap().len()), [9 << 20; 2]);
}

#[test]
fn a_write_back_does_not_count_as_a_sync() {
    let root = tempfile::tempdir().unwrap();
    let (_disk, _directory, log) = open_busy(root.path());
    log.reader().write_back().unwrap();
    assert!(log.flushed_offset() < log.log_end_offset());
}
