//! Records in the write buffer.

use std::fs::{self, OpenOptions};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use milena_protocol::ids::{NodeId, Offset, PartitionIndex};
use milena_protocol::record::run::Batches;
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::{
    DirectoryOptions, FileView, Log, LogConfig, LogDirectory, ReadLimit, RealDisk, StorageError,
};
use rustix::io::Errno;

use super::fixture::{
    CHUNK_BYTES, append_numbered, file_has, fill_buffer, first_segment, new_fast_log, open,
    open_with, options,
};
use crate::support::{
    NOW, TOPIC, TOPIC_ID, append, open_directory, open_log, values, values_at_start,
};

const POLL_PAUSE: Duration = Duration::from_millis(50);

#[test]
fn buffered_records_survive_a_kill() {
    let (root, _disk, directory, mut log) = new_fast_log(LogConfig::default());
    let expected = fill_buffer(&directory, &mut log);
    assert_eq!(values(&log), expected, "readers see the buffer");
    drop((log, directory));

    let directory = open_directory(root.path(), Arc::new(RealDisk));
    assert_eq!(values(&open_log(&directory, LogConfig::default())), expected);
    assert!(directory.is_lossless_restart());
    assert!(!root.path().join("write-buffer").exists());
}

/// Recovery would have to read all records after the tail mark from the disk.
#[test]
fn a_buffered_log_is_saved_at_the_next_tick() {
    let root = tempfile::tempdir().unwrap();
    let options = DirectoryOptions { runs_threads: true, ..options() };
    let directory = LogDirectory::open(root.path(), options, Arc::new(FaultDisk::new())).unwrap();
    directory.set_fast_writes(true);
    let mut log = open_log(&directory, LogConfig::default());
    // The log stays active, and far below the size at which any log is saved.
    let is_saved = (0..600).any(|_| {
        append_numbered(&mut log, 2 * CHUNK_BYTES);
        std::thread::sleep(POLL_PAUSE);
        root.path().join("milena-tail-checkpoint").exists()
    });
    assert!(is_saved);
}

/// Apache Kafka reads only the segments.
#[test]
fn ending_fast_writes_leaves_everything_in_the_segments() {
    let (root, _disk, directory, mut log) = new_fast_log(LogConfig::default());
    let mut expected = fill_buffer(&directory, &mut log);
    directory.end_fast_writes().unwrap();
    expected.extend((0..20).map(|_| append_numbered(&mut log, 1000)));
    directory.maintain().unwrap();
    assert!(expected.iter().all(|value| file_has(root.path(), value)));
    assert!(!root.path().join("write-buffer").exists());
    assert_eq!(values(&log), expected);
}

/// Its server needs version 1, and the last line with a key counts.
#[test]
fn kafka_cannot_open_a_directory_until_it_is_replayed() {
    let root = tempfile::tempdir().unwrap();
    let meta = || fs::read_to_string(root.path().join("meta.properties")).unwrap();
    let directory = open(root.path(), Arc::new(FaultDisk::new()));
    let original = meta();
    fill_buffer(&directory, &mut open_log(&directory, LogConfig::default()));
    drop(directory);
    assert!(meta().ends_with("\nversion=00\n"), "{}", meta());

    let directory = open(root.path(), Arc::new(FaultDisk::new()));
    assert_eq!(meta(), original, "after the replay");
    directory.maintain().unwrap();
    assert_ne!(meta(), original, "with only a journal");
    directory.end_fast_writes().unwrap();
    assert_eq!(meta(), original, "after a shutdown");
}

#[test]
fn a_view_keeps_its_bytes_when_its_chunk_is_reused() {
    let (_root, _disk, directory, mut log) = new_fast_log(LogConfig::default());
    fill_buffer(&directory, &mut log);
    let view = log.reader().read(Offset(30), ReadLimit::new(Offset(40), 1 << 20)).unwrap().records;
    let copy = view.to_vec();
    for _ in 0..40 {
        append_numbered(&mut log, CHUNK_BYTES);
        directory.maintain().unwrap();
    }
    assert_eq!(view, copy);
}

/// Followers would otherwise take two thirds of the buffer from the leaders' consumers.
#[test]
fn written_chunks_stay_only_while_their_log_has_readers() {
    let (_root, _disk, directory, mut log) = new_fast_log(LogConfig::default());
    let mut expected = fill_buffer(&directory, &mut log);
    let mut chunks_after = |count, log: &mut Log| {
        for _ in 0..count {
            expected.push(append_numbered(log, CHUNK_BYTES / 2));
            directory.maintain().unwrap();
        }
        directory.buffered_bytes() / CHUNK_BYTES
    };
    assert_eq!(chunks_after(10, &mut log), 1, "before the first read");
    values(&log);
    assert!(chunks_after(10, &mut log) >= 5, "after a read");
    assert_eq!(chunks_after(30, &mut log), 1, "long after it");
    assert_eq!(values(&log), expected);
}

#[test]
fn a_chunk_restores_saved_records_that_are_damaged_in_the_segment() {
    let (root, _disk, directory, mut log) = new_fast_log(LogConfig::default());
    let mut expected = fill_buffer(&directory, &mut log);
    let saved_bytes = log.reader().size_bytes();
    directory.maintain().unwrap();
    expected.push(append_numbered(&mut log, 100));
    drop((log, directory));
    let segment = OpenOptions::new().write(true).open(first_segment(root.path())).unwrap();
    segment.write_all_at(b"damage", saved_bytes - 20).unwrap();

    let directory = open_directory(root.path(), Arc::new(RealDisk));
    assert!(!directory.has_lost_buffer());
    assert_eq!(values(&open_log(&directory, LogConfig::default())), expected);
}

#[test]
fn a_chunk_restores_saved_records_that_were_cut_from_the_segment() {
    let (root, _disk, directory, mut log) = new_fast_log(LogConfig::default());
    let expected = fill_buffer(&directory, &mut log);
    let saved_bytes = log.reader().size_bytes();
    directory.maintain().unwrap();
    drop((log, directory));
    let segment = OpenOptions::new().write(true).open(first_segment(root.path())).unwrap();
    segment.set_len(saved_bytes - 20).unwrap();

    assert_eq!(values_at_start(root.path(), RealDisk, LogConfig::default()), expected);
}

/// `sendfile` would send the zeros that the file still has.
#[test]
fn buffered_records_are_not_sent_from_the_file() {
    let (_root, _disk, directory, mut log) = new_fast_log(LogConfig::default());
    fill_buffer(&directory, &mut log);
    let records = log.reader().read(Offset(39), ReadLimit::new(Offset(40), 1)).unwrap().records;
    let view = FileView::new(log.reader(), Offset(39), records.clone());
    let (sender, _receiver) = UnixStream::pair().unwrap();
    assert_eq!(view.send(&records, sender.as_fd(), |_| true).unwrap(), None);
}

/// The table is on the disk with its entries when the log is truncated, as after a writeback.
#[test]
fn a_power_cut_does_not_undo_a_truncation() {
    let (root, disk, directory, mut log) = new_fast_log(LogConfig::default());
    let mut expected = fill_buffer(&directory, &mut log);
    log.flush().unwrap();
    directory.disk().sync_all(root.path()).unwrap();
    log.truncate_to(Offset(39), NOW).unwrap();
    expected.truncate(39);
    drop((log, directory));
    disk.cut_power(root.path()).unwrap();

    assert_eq!(values_at_start(root.path(), disk, LogConfig::default()), expected);
}

#[test]
fn a_segment_that_another_program_truncated_is_not_extended() {
    let (root, _disk, directory, mut log) = new_fast_log(LogConfig::default());
    fill_buffer(&directory, &mut log);
    OpenOptions::new().write(true).open(first_segment(root.path())).unwrap().set_len(100).unwrap();
    let _ = directory.maintain();
    assert!(log.reader().has_failed());
    assert_eq!(fs::metadata(first_segment(root.path())).unwrap().len(), 100);
}

#[test]
fn a_log_whose_chunks_are_not_written_is_paced_and_loses_nothing() {
    let now = std::time::Instant::now();
    let delay = |log: &milena_storage::Log| log.reader().pace(CHUNK_BYTES, || now);
    let is_paced = |log: &milena_storage::Log| delay(log) < delay(log);
    let (_root, _disk, directory, mut log) = new_fast_log(LogConfig::default());
    let mut expected = fill_buffer(&directory, &mut log);
    while directory.buffered_bytes() < 12 * CHUNK_BYTES {
        expected.push(append_numbered(&mut log, CHUNK_BYTES));
        assert_eq!(values(&log), expected);
        directory.maintain().unwrap();
    }
    assert!(!is_paced(&log));
    expected.extend((0..40).map(|_| append_numbered(&mut log, CHUNK_BYTES)));
    assert!(is_paced(&log));
    directory.maintain().unwrap();
    assert!(!is_paced(&log));
    assert_eq!(values(&log), expected);
}

/// Their backlog is a small share of the size that the buffer may grow to.
#[test]
fn producers_that_outrun_the_growth_of_the_buffer_are_paced() {
    let (root, mut options, chunk_bytes) = (tempfile::tempdir().unwrap(), options(), 512 << 10);
    (options.writes.chunk_bytes, options.writes.buffer_bytes) = (chunk_bytes, 256 * chunk_bytes);
    let directory = open_with(root.path(), options, Arc::new(FaultDisk::new()));
    let mut log = open_log(&directory, LogConfig::default());
    let (reader, now) = (log.reader(), std::time::Instant::now());
    let is_paced = || reader.pace(chunk_bytes, || now) < reader.pace(chunk_bytes, || now);
    let mut append_chunks = |count| {
        (0..count).for_each(|_| _ = append(&mut log, &[vec![7; chunk_bytes]]).unwrap());
    };
    append_chunks(2);
    directory.maintain().unwrap();
    append_chunks(4);
    assert!(!is_paced(), "with free slots");
    append_chunks(14);
    assert!(is_paced(), "without them");
    directory.maintain().unwrap();
    assert!(!is_paced(), "after the writes");
}

/// With the real sizes, threads and direct writes, where the file system has them.
#[test]
fn readers_at_the_end_and_behind_it_see_intact_batches() {
    let root = tempfile::tempdir().unwrap();
    let mut options = DirectoryOptions::new(NodeId(1));
    options.writes.buffer_bytes = 32 << 20;
    let directory = LogDirectory::open(root.path(), options, Arc::new(RealDisk)).unwrap();
    directory.set_fast_writes(true);
    let config = LogConfig { segment_bytes: 45 << 20, ..LogConfig::default() };
    let mut log = open_log(&directory, config.clone());
    let (reader, is_done) = (log.reader(), AtomicBool::new(false));
    let read_to_end = |mut at: Offset| {
        loop {
            let end = reader.offsets().log_end_offset;
            let slice = reader.read_blocking(at, ReadLimit::new(end, 1 << 20)).unwrap();
            for batch in Batches::new(&slice.records) {
                assert_eq!((batch.base_offset(), batch.verify_crc().is_ok()), (at, true));
                at = batch.next_offset();
            }
            if at == end {
                return at;
            }
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut at = Offset(0);
            while !is_done.load(Ordering::Acquire) {
                at = read_to_end(at);
                std::thread::yield_now();
            }
        });
        let batch = crate::support::batch(&[vec![7; 300_001]]);
        for _ in 0..400 {
            log.append_as_leader(&batch, crate::support::context(0)).unwrap();
        }
        is_done.store(true, Ordering::Release);
    });
    assert_eq!(read_to_end(Offset(0)), Offset(400));
    drop((reader, log, directory));
    assert_eq!(values_at_start(root.path(), RealDisk, config).len(), 400);
}

/// If a copy shares its blocks, an append to the buffer needs new ones.
#[test]
fn the_buffer_is_removed_before_the_disk_is_full() {
    let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    let directory = open(root.path(), Arc::new(disk.clone()));
    let expected = fill_buffer(&directory, &mut open_log(&directory, LogConfig::default()));
    disk.limit_space(Some(CHUNK_BYTES as u64));
    directory.maintain().unwrap();
    assert!(!root.path().join("write-buffer").exists());
    assert!(file_has(root.path(), expected.last().unwrap()));
}

/// That makes 48 logs for the 128 chunks of the default size.
#[test]
fn at_most_three_logs_for_every_eight_chunks_use_the_buffer() {
    let root = tempfile::tempdir().unwrap();
    let directory = open(root.path(), Arc::new(FaultDisk::new()));
    let open_partition =
        |index| directory.open_log(TOPIC, TOPIC_ID, PartitionIndex(index), LogConfig::default());
    let mut logs: Vec<_> = (0..10).map(|index| open_partition(index).unwrap()).collect();
    for _ in 0..6 {
        for log in &mut logs {
            (0..9).for_each(|_| _ = append_numbered(log, 1000));
        }
        directory.maintain().unwrap();
    }
    logs.retain_mut(|log| {
        let value = append_numbered(log, 20);
        let file = fs::read(log.path().join("00000000000000000000.log")).unwrap();
        !file.windows(value.len()).any(|it| it == value)
    });
    assert!((1..=6).contains(&logs.len()), "{} logs", logs.len());
}

/// Truncating the table makes the next store fault, as shared blocks do on a full disk.
#[test]
fn a_fault_of_the_buffer_ends_its_use_and_loses_nothing() {
    let (root, _disk, directory, mut log) = new_fast_log(LogConfig::default());
    let mut expected = fill_buffer(&directory, &mut log);
    let table = root.path().join("write-buffer-table");
    OpenOptions::new().write(true).open(&table).unwrap().set_len(0).unwrap();
    expected.push(append_numbered(&mut log, CHUNK_BYTES));
    assert!(!table.exists(), "its entries cannot be cleared any more");
    assert_eq!(values(&log), expected);
    drop((log, directory));
    assert_eq!(values_at_start(root.path(), RealDisk, LogConfig::default()), expected);
}

#[test]
fn a_chunk_whose_segment_has_no_space_is_written_later() {
    let (root, disk, directory, mut log) = new_fast_log(LogConfig::default());
    let expected = fill_buffer(&directory, &mut log);
    disk.fail_in(1, InjectedFault::Error(Errno::NOSPC));
    assert_eq!(log.flush(), Err(StorageError::Full));
    assert!(directory.is_full());
    assert_eq!(values(&log), expected);
    log.flush().unwrap();
    drop((log, directory));
    disk.cut_power(root.path()).unwrap();
    assert_eq!(values_at_start(root.path(), disk, LogConfig::default()), expected);
}

/// The batch begins in a chunk, and its end goes to the file because no slot is free.
#[test]
fn a_batch_that_is_partly_buffered_when_the_disk_is_full_leaves_nothing_behind() {
    let (root, disk, directory, mut log) = new_fast_log(LogConfig::default());
    let mut expected = fill_buffer(&directory, &mut log);
    directory.set_fast_writes(false);
    // The first step is the copy into the chunk.
    disk.fail_in(2, InjectedFault::Error(Errno::NOSPC));
    assert_eq!(append(&mut log, &[vec![9; CHUNK_BYTES]]).err(), Some(StorageError::Full.into()));
    expected.push(append_numbered(&mut log, 100));
    assert_eq!(values(&log), expected);
    drop((log, directory));
    assert_eq!(values_at_start(root.path(), RealDisk, LogConfig::default()), expected);
}
