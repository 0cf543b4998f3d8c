//! Files that are truncated while they are mapped, and writes that find the disk full.

use std::fs::File;
use std::path::{Path, PathBuf};

use crate::segment_repair::fixture::Replica;
use crate::support::keyed::{NO_PRODUCER, compacted, pair, write};
use crate::support::*;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_storage::disk::InjectedFault;
use milena_storage::{
    AppendError, CompactionBudget, FailureScope, LogConfig, ReadLimit, StorageError,
};
use rustix::io::Errno;

/// A log with this many batches of about 1 kB in its active segment.
fn filled(batches: usize) -> Replica {
    let mut fixture = Replica::new(LogConfig::default());
    (0..batches).for_each(|_| _ = append(&mut fixture.log, &[vec![7; 1_000]]).unwrap());
    fixture
}

fn read(fixture: &Replica, from: i64) -> Result<usize, milena_storage::ReadError> {
    let limit = ReadLimit::new(fixture.log.log_end_offset(), 1 << 20);
    fixture.log.reader().read(Offset(from), limit).map(|slice| slice.records.len())
}

fn assert_only_the_log_is_offline(Replica { directory, root, .. }: &Replica) {
    let failures = directory.failures();
    let [failure] = failures.as_slice() else { panic!("{failures:?}") };
    assert_eq!(failure.scope, FailureScope::Log);
    assert_eq!(failure.path, first_file(root.path(), "log"));
    assert!(failure.cause.contains("truncated"), "{failure:?}");
    let config = LogConfig::default();
    let mut other = directory.open_log(TOPIC, TOPIC_ID, PartitionIndex(1), config).unwrap();
    append(&mut other, &[vec![1]]).unwrap();
    directory.maintain().unwrap();
    assert_eq!(other.reader().offsets().flushed_offset, Offset(1));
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
        let mut fixture = filled(99);
        if is_sealed {
            fixture.seal();
        }
        let size = read(&fixture, 0).unwrap() as u64;
        truncate(fixture.root.path(), "log", len.min(size - 10));
        assert!(read(&fixture, 0).unwrap_err().is_offline(), "{len}");
        assert_only_the_log_is_offline(&fixture);
    }
}

#[test]
fn no_batch_is_appended_to_a_truncated_segment() {
    // Small batches are copied into the map; large ones would extend the file with zeros.
    for (value_bytes, len) in [(10, 0), (10, 500), (100_000, 0), (20_000, 500)] {
        let mut fixture = filled(2);
        truncate(fixture.root.path(), "log", len);
        let appended = append(&mut fixture.log, &[vec![1; value_bytes]]);
        assert!(matches!(appended, Err(AppendError::Storage(StorageError::Offline { .. }))));
        assert_eq!(fixture.log.log_end_offset(), Offset(2));
        assert_eq!(first_file(fixture.root.path(), "log").metadata().unwrap().len(), len);
        assert_only_the_log_is_offline(&fixture);
    }
}

#[test]
fn appending_to_a_truncated_segment_that_is_not_mapped_takes_its_log_offline() {
    let fixture = filled(2);
    fixture.directory.maintain().unwrap();
    let mut fixture = fixture.restart(|_| ());
    truncate(fixture.root.path(), "log", 0);
    let appended = append(&mut fixture.log, &[vec![1]]);
    assert!(matches!(appended, Err(AppendError::Storage(StorageError::Offline { .. }))));
    assert_only_the_log_is_offline(&fixture);
}

#[test]
fn sealing_does_not_fill_a_truncated_segment_with_zeros() {
    let mut fixture = filled(20);
    fixture.log.roll(NOW).unwrap();
    truncate(fixture.root.path(), "log", 100);
    assert!(fixture.directory.maintain().unwrap_err().is_offline());
    assert_eq!(first_file(fixture.root.path(), "log").metadata().unwrap().len(), 100);
    assert_only_the_log_is_offline(&fixture);
}

#[test]
fn a_fault_that_loses_no_record_does_not_interrupt_appends() {
    let mut fixture = filled(5);
    truncate(fixture.root.path(), "log", fixture.log.reader().size_bytes());
    append_each(&mut fixture.log, vec![vec![8; 1_000]; 20]);
    assert_eq!(read_all(&fixture.log, 3_000).len(), 25);
    assert_eq!(fixture.directory.failures(), []);
}

#[test]
fn a_view_that_was_handed_out_reports_its_fault() {
    let fixture = filled(50);
    let slice = fixture.log.reader().read(Offset(0), ReadLimit::new(Offset(50), 1 << 20)).unwrap();
    truncate(fixture.root.path(), "log", 0);
    std::hint::black_box(slice.records.to_vec());
    assert!(slice.ensure_intact().is_err());
}

#[test]
fn reads_go_on_without_a_truncated_index() {
    let mut fixture = filled(200);
    fixture.seal();
    let expected = read(&fixture, 150).unwrap();
    truncate(fixture.root.path(), "index", 0);
    assert_eq!(read(&fixture, 150), Ok(expected));
    assert_eq!(fixture.directory.failures(), []);
}

#[test]
fn the_cleaner_keeps_no_output_of_a_segment_that_is_truncated_under_it() {
    for truncate_at_step in 1.. {
        let (root, directory, mut log) =
            new_log(LogConfig { segment_bytes: 1 << 20, ..compacted() });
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
    let (root, disk, _directory, mut log) = new_faulty_log(LogConfig::default());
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
    let mut fixture = filled(9);
    fixture.seal();
    read(&fixture, 0).unwrap();
    truncate(fixture.root.path(), "log", 0);
    assert!(read(&fixture, 0).unwrap_err().is_offline());
    fixture.directory.close_failed_log(TOPIC, PARTITION);
    let log = open_log(&fixture.directory, LogConfig::default());
    assert_eq!((fixture.directory.failures(), log.has_gap()), (vec![], true));
    let appended = append(&mut fixture.log, &[vec![1]]);
    assert!(matches!(appended, Err(AppendError::Storage(StorageError::Deleted))));
}
