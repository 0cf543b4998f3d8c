//! Reads of the newest batches, and what else readers get without a search or a lock.

use std::sync::Arc;

use bytes::BytesMut;
use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_storage::{LogConfig, LogReader, LogRelocation, ReadLimit, ReadSlice, RealDisk};

use crate::support::*;

/// Compares reads of every range with the blocking read, which always searches.
fn assert_reads_agree(reader: &LogReader) {
    let (end, mut copies) = (reader.offsets().log_end_offset.0, BytesMut::new());
    let parts = |slice: ReadSlice| (slice.first_offset, slice.records);
    for (from, upper) in (0..end + 2).flat_map(|from| (0..end + 2).map(move |to| (from, to))) {
        for max_bytes in [1, 300, 1 << 20] {
            let (from, limit) = (Offset(from), ReadLimit::new(Offset(upper), max_bytes));
            let expected = reader.read_blocking(from, limit).map(parts);
            assert_eq!(reader.read(from, limit).map(parts), expected, "{from} {limit:?}");
            if let Some(read) = reader.read_in_memory_with(from, limit, &mut copies).transpose() {
                assert_eq!(read.map(parts), expected, "a copy at {from} {limit:?}");
            }
        }
    }
}

#[test]
fn recent_reads_equal_searches_through_truncations_rolls_and_deletions() {
    let (_root, _directory, mut log) = new_log(LogConfig::default());
    let reader = log.reader();
    for step in 0..12 {
        let value = vec![step; [10, 100, 3_000][usize::from(step % 3)]];
        append(&mut log, &vec![value; usize::from(1 + step % 2)]).unwrap();
        log.update_high_watermark(log.log_end_offset());
        match step {
            3 => log.truncate_to(Offset(3), NOW).unwrap(),
            6 => log.roll(NOW).unwrap(),
            10 => log.advance_log_start_offset(log.log_end_offset().plus(-1)).unwrap(),
            _ => {}
        }
        log.check_invariants();
        assert_reads_agree(&reader);
    }
}

#[test]
fn small_recent_reads_share_one_buffer() {
    let (_root, _directory, mut log) = new_log(LogConfig::default());
    append_each(&mut log, [vec![1], vec![2]]);
    let (reader, mut copies) = (log.reader(), BytesMut::new());
    let limit = ReadLimit::new(Offset(2), 1 << 20);
    let mut read = || reader.read_in_memory_with(Offset(1), limit, &mut copies).unwrap().unwrap();
    let (first, second) = (read().records, read().records);
    assert_eq!(first.as_ptr_range().end, second.as_ptr());
}

#[test]
fn no_copy_is_served_from_a_file_that_another_program_has_truncated() {
    let (_root, _directory, mut log) = new_log(LogConfig::default());
    append_each(&mut log, [vec![1; 100], vec![2; 100]]);
    let (reader, path) = (log.reader(), files_ending_in(log.path(), ".log").remove(0));
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.set_len(reader.size_bytes() - 10).unwrap();
    let limit = ReadLimit::new(Offset(2), 1 << 20);
    let read = reader.read_in_memory_with(Offset(1), limit, &mut BytesMut::new());
    assert!(read.unwrap_err().is_offline());
}

#[test]
fn a_reader_sees_the_offsets_and_epochs_of_a_log_that_has_moved_twice() {
    let root = tempfile::tempdir().unwrap();
    let open = |name| Arc::new(open_directory(&root.path().join(name), Arc::new(RealDisk)));
    let [a, b] = ["a", "b"].map(open);
    let mut log = open_log(&a, LogConfig::default());
    let reader = log.reader();
    append(&mut log, &[vec![0]]).unwrap();
    for (epoch, from, to) in [(1, &a, &b), (2, &b, &a)] {
        let mut moving = LogRelocation::begin(&reader, from.clone(), to.clone()).unwrap();
        while moving.copy(4096, NOW).unwrap() > 0 {}
        moving.settle().unwrap();
        assert!(moving.take_over(&mut log, NOW).unwrap());
        moving.finish().unwrap();
        log.append_as_leader(&batch(&[vec![1]]), context(epoch)).unwrap();
        let end = Offset(i64::from(epoch) + 1);
        log.update_high_watermark(end);
        log.flush().unwrap();
        let seen = reader.offsets();
        assert_eq!([seen.log_end_offset, seen.high_watermark, seen.flushed_offset], [end; 3]);
        for (epoch, end) in [(LeaderEpoch(epoch), end), (LeaderEpoch(epoch - 1), end.plus(-1))] {
            assert_eq!(reader.end_offset_for_epoch(epoch), Some((epoch, end)));
        }
        assert_reads_agree(&reader);
    }
}

#[test]
fn a_new_index_limit_applies_to_the_next_append() {
    let config = LogConfig { index_interval_bytes: 0, ..LogConfig::default() };
    let (_root, _directory, mut log) = new_log(config.clone());
    append_each(&mut log, vec![vec![1]; 5]);
    log.set_config(LogConfig { segment_index_bytes: 32, ..config });
    append(&mut log, &[vec![2]]).unwrap();
    assert_eq!(files_ending_in(log.path(), ".log").len(), 2);
}
