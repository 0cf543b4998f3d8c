//! Files that are truncated while they are mapped, and writes that find the disk full.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::support::keyed::{NO_PRODUCER, compacted, pair, write};
use crate::support::*;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::{
    AppendError, CompactionBudget, FailureScope, Log, LogConfig, LogDirectory, ReadLimit, RealDisk,
    StorageError,
};
use rustix::io::Errno;

struct Fixture {
    log: Log,
    directory: LogDirectory,
    root: tempfile::TempDir,
}

impl Fixture {
    /// A log with this many batches of about 1 kB in its active segment.
    fn new(batches: usize) -> Self {
        let root = tempfile::tempdir().unwrap();
        let directory = open_directory(root.path(), Arc::new(RealDisk));
        let mut log = open_log(&directory, LogConfig::default());
        for _ in 0..batches {
            append(&mut log, &[vec![7; 1_000]]).unwrap();
        }
        Self { log, directory, root }
    }

    fn seal(&mut self) {
        self.log.roll(NOW).unwrap();
        self.directory.maintain().unwrap();
    }

    fn read(&self, from: i64) -> Result<usize, milena_storage::ReadError> {
        let limit = ReadLimit::new(self.log.log_end_offset(), 1 << 20);
        self.log.reader().read(Offset(from), limit).map(|slice| slice.records.len())
    }

    fn assert_only_the_log_is_offline(&self) {
        let failures = self.directory.failures();
        let [failure] = failures.as_slice() else { panic!("{failures:?}") };
        assert_eq!(failure.scope, FailureScope::Log);
        assert_eq!(failure.path, first_file(self.root.path(), "log"));
        assert!(failure.cause.contains("truncated"), "{failure:?}");
        let config = LogConfig::default();
        let mut other =
            self.directory.open_log(TOPIC, TOPIC_ID, PartitionIndex(1), config).unwrap();
        append(&mut other, &[vec![1]]).unwrap();
        self.directory.maintain().unwrap();
        assert_eq!(other.reader().offsets().flushed_offset, Offset(1));
    }
}

fn first_file(root: &Path, extension: &str) -> PathBuf {
    root.join(format!("orders-0/{:020}.{extension}", 0))
}

fn truncate(root: &Path, extension: &str, len: u64) {
    File::options().write(true).open(first_file(root, extension)).unwrap().set_len(len).unwrap();
}

#[test]
fn reading_a_truncated_segment_takes_only_its_log_offline() {
    // In the first page, in a later one, and in the last one, where nothing faults.
    for (is_sealed, len) in [(false, 0), (true, 0), (true, 50_000), (false, 106_000)] {
        let mut fixture = Fixture::new(99);
        if is_sealed {
            fixture.seal();
        }
        let size = fixture.read(0).unwrap() as u64;
        truncate(fixture.root.path(), "log", len.min(size - 10));
        assert!(fixture.read(0).unwrap_err().is_offline(), "{len}");
        fixture.assert_only_the_log_is_offline();
    }
}

#[test]
fn no_batch_is_appended_to_a_truncated_segment() {
    // Small batches are copied into the map; large ones would extend the file with zeros.
    for (value_bytes, len) in [(10, 0), (10, 500), (100_000, 0), (20_000, 500)] {
        let mut fixture = Fixture::new(2);
        truncate(fixture.root.path(), "log", len);
        let appended = append(&mut fixture.log, &[vec![1; value_bytes]]);
        assert!(matches!(appended, Err(AppendError::Storage(StorageError::Offline { .. }))));
        assert_eq!(fixture.log.log_end_offset(), Offset(2));
        assert_eq!(first_file(fixture.root.path(), "log").metadata().unwrap().len(), len);
        fixture.assert_only_the_log_is_offline();
    }
}

#[test]
fn appending_to_a_truncated_segment_that_is_not_mapped_takes_its_log_offline() {
    let Fixture { log, directory, root } = Fixture::new(2);
    directory.maintain().unwrap();
    drop((log, directory));
    let directory = open_directory(root.path(), Arc::new(RealDisk));
    let log = open_log(&directory, LogConfig::default());
    let mut fixture = Fixture { log, directory, root };
    truncate(fixture.root.path(), "log", 0);
    let appended = append(&mut fixture.log, &[vec![1]]);
    assert!(matches!(appended, Err(AppendError::Storage(StorageError::Offline { .. }))));
    fixture.assert_only_the_log_is_offline();
}

#[test]
fn sealing_does_not_fill_a_truncated_segment_with_zeros() {
    let mut fixture = Fixture::new(20);
    fixture.log.roll(NOW).unwrap();
    truncate(fixture.root.path(), "log", 100);
    assert!(fixture.directory.maintain().unwrap_err().is_offline());
    assert_eq!(first_file(fixture.root.path(), "log").metadata().unwrap().len(), 100);
    fixture.assert_only_the_log_is_offline();
}

#[test]
fn a_fault_that_loses_no_record_does_not_interrupt_appends() {
    let mut fixture = Fixture::new(5);
    truncate(fixture.root.path(), "log", fixture.log.reader().size_bytes());
    for _ in 0..20 {
        append(&mut fixture.log, &[vec![8; 1_000]]).unwrap();
    }
    assert_eq!(read_all(&fixture.log, 3_000).len(), 25);
    assert_eq!(fixture.directory.failures(), []);
}

#[test]
fn a_view_that_was_handed_out_reports_its_fault() {
    let fixture = Fixture::new(50);
    let slice = fixture.log.reader().read(Offset(0), ReadLimit::new(Offset(50), 1 << 20)).unwrap();
    truncate(fixture.root.path(), "log", 0);
    std::hint::black_box(slice.records.to_vec());
    assert!(slice.ensure_intact().is_err());
}

#[test]
fn reads_go_on_without_a_truncated_index() {
    let mut fixture = Fixture::new(200);
    fixture.seal();
    let expected = fixture.read(150).unwrap();
    truncate(fixture.root.path(), "index", 0);
    assert_eq!(fixture.read(150), Ok(expected));
    assert_eq!(fixture.directory.failures(), []);
}

#[test]
fn the_cleaner_keeps_no_output_of_a_segment_that_is_truncated_under_it() {
    for truncate_at_step in 1.. {
        let root = tempfile::tempdir().unwrap();
        let directory = open_directory(root.path(), Arc::new(RealDisk));
        let mut log = open_log(&directory, LogConfig { segment_bytes: 1 << 20, ..compacted() });
        for number in 0..300 {
            write(&mut log, NO_PRODUCER, &[pair(&(number % 200).to_string(), Some("value"))]);
        }
        log.roll(NOW).unwrap();
        directory.maintain().unwrap();
        let mut steps = 0;
        let compacted = log.compaction().compact(&CompactionBudget::default(), NOW, &mut |_| {
            steps += 1;
            if steps == truncate_at_step {
                truncate(root.path(), "log", 0);
            }
            true
        });
        if compacted.is_ok() {
            // The segment had been read completely.
            assert!(truncate_at_step > 2);
            assert_eq!(read_all(&log, 1 << 20).len(), 200);
            return;
        }
        assert_eq!(first_file(root.path(), "log").metadata().unwrap().len(), 0);
        assert!(log.reader().has_failed());
    }
}

/// Simulates a copy-on-write file system, where allocated blocks do not guarantee space.
#[test]
fn a_write_without_space_is_a_full_disk_and_leaves_nothing_behind() {
    let root = tempfile::tempdir().unwrap();
    let disk = FaultDisk::new();
    let directory = open_directory(root.path(), Arc::new(disk.clone()));
    let mut log = open_log(&directory, LogConfig::default());
    append(&mut log, &[vec![1]]).unwrap();
    let size = log.reader().size_bytes();
    // The header of the batch is written, its records are not.
    disk.fail_in(2, InjectedFault::Error(Errno::NOSPC));
    assert_eq!(append(&mut log, &[vec![2; 20_000]]).err(), Some(StorageError::Full.into()));
    assert_eq!(first_file(root.path(), "log").metadata().unwrap().len(), size);
    append(&mut log, &[vec![3]]).unwrap();
    assert_eq!(read_all(&log, 1 << 20), [(Offset(0), vec![1]), (Offset(1), vec![3])]);
}

#[test]
fn a_log_that_went_offline_can_be_closed_and_opened_again() {
    let mut fixture = Fixture::new(9);
    fixture.seal();
    fixture.read(0).unwrap();
    truncate(fixture.root.path(), "log", 0);
    assert!(fixture.read(0).unwrap_err().is_offline());
    fixture.directory.close_failed_log(TOPIC, PARTITION);
    let log = open_log(&fixture.directory, LogConfig::default());
    assert_eq!((fixture.directory.failures(), log.has_gap()), (vec![], true));
    let appended = append(&mut fixture.log, &[vec![1]]);
    assert!(matches!(appended, Err(AppendError::Storage(StorageError::Deleted))));
}
