//! Chunks that share a mapping, and that are written at once and in any order.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use milena_seeds::{Rng, quick_or_long};
use milena_storage::disk::{DiskCalls, FaultDisk, InjectedFault};
use milena_storage::{DirectoryOptions, Log, LogConfig, LogDirectory};

use super::fixture::{
    CHUNK_BYTES, append_numbered, file_has, fill_buffer, open_with, span_options,
};
use crate::support::{open_log, values, values_at_start};

const POLL_PAUSE: Duration = Duration::from_millis(10);

/// A log with 40 synced records, and then about `chunks` that wait for the disk.
fn with_backlog(root: &Path, disk: &FaultDisk, chunks: usize) -> (LogDirectory, Log, Vec<Vec<u8>>) {
    let directory = open_with(root, span_options(), Arc::new(disk.clone()));
    let mut log = open_log(&directory, LogConfig::default());
    let mut expected = fill_buffer(&directory, &mut log);
    directory.maintain().unwrap();
    expected.extend((0..4 * chunks).map(|_| append_numbered(&mut log, CHUNK_BYTES / 4)));
    (directory, log, expected)
}

#[test]
fn a_fast_log_takes_four_chunks_at_once() {
    let root = tempfile::tempdir().unwrap();
    let (directory, mut log, mut expected) = with_backlog(root.path(), &FaultDisk::new(), 4);
    let before = directory.buffered_bytes();
    let taken = (0..20).find_map(|_| {
        expected.push(append_numbered(&mut log, CHUNK_BYTES / 4));
        Some(directory.buffered_bytes() - before).filter(|bytes| *bytes > 0)
    });
    assert_eq!(taken, Some(4 * CHUNK_BYTES));
    assert_eq!(values(&log), expected);
}

#[test]
fn a_span_can_be_released_in_any_of_its_chunks() {
    for chunks in 4..8 {
        let root = tempfile::tempdir().unwrap();
        let (directory, mut log, mut expected) =
            with_backlog(root.path(), &FaultDisk::new(), chunks);
        directory.end_fast_writes().unwrap();
        expected.push(append_numbered(&mut log, 4 * CHUNK_BYTES));
        assert_eq!(values(&log), expected);
        drop((log, directory));
        assert_eq!(values_at_start(root.path(), FaultDisk::new(), LogConfig::default()), expected);
    }
}

/// The larger backlog spills into the page cache.
#[test]
fn a_crash_between_writes_that_end_out_of_order_keeps_what_was_promised() {
    let cases = [(6, true), (44, false), (6, false), (44, true)];
    for (chunks, cuts_power) in cases.into_iter().take(quick_or_long(2, cases.len())) {
        let mut has_left_hole = false;
        for step in 1..=12 {
            let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
            let (directory, log, expected) = with_backlog(root.path(), &disk, chunks);
            disk.fail_in(step, InjectedFault::Torn);
            let _ = directory.maintain();
            drop((log, directory));
            let has = |index: usize| file_has(root.path(), &expected[index]);
            has_left_hole = has_left_hole || !has(40) && has(expected.len() - 6);
            if cuts_power {
                let mut random = Rng::new(step);
                disk.cut_power_torn(root.path(), || random.draw()).unwrap();
            }
            let found = values_at_start(root.path(), disk.restarted(), LogConfig::default());
            let at = format!("{chunks} chunks, step {step}, power cut {cuts_power}");
            let least = if cuts_power { 40 } else { expected.len() };
            assert!(found.len() >= least, "{at}: {} of {least} records", found.len());
            assert!(expected.starts_with(&found), "{at}: wrong records");
        }
        assert!(has_left_hole, "{chunks} chunks were written in order");
    }
}

#[test]
fn several_chunks_of_one_log_are_written_at_once() {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    let options = DirectoryOptions { runs_threads: true, ..span_options() };
    let buffer_bytes = options.writes.buffer_bytes as u64;
    let directory = open_with(root.path(), options, Arc::new(disk.clone()));
    let config = LogConfig { preallocate: true, segment_bytes: 8 << 20, ..LogConfig::default() };
    let mut log = open_log(&directory, config.clone());
    let mut expected = vec![append_numbered(&mut log, 2 * CHUNK_BYTES)];
    let buffer = root.path().join("write-buffer");
    let mut polls = (0..6_000).inspect(|_| std::thread::sleep(POLL_PAUSE));
    let has_grown = polls.any(|_| fs::metadata(&buffer).is_ok_and(|it| it.len() == buffer_bytes));
    assert!(has_grown);
    expected.push(append_numbered(&mut log, CHUNK_BYTES));

    let hang = disk.hang(log.path(), DiskCalls::System);
    expected.push(append_numbered(&mut log, 8 * CHUNK_BYTES));
    hang.wait_for(4);
    assert_eq!(values(&log), expected);
    drop(hang);
    log.flush().unwrap();
    drop((log, directory));
    disk.cut_power(root.path()).unwrap();
    assert_eq!(values_at_start(root.path(), disk, config), expected);
}
