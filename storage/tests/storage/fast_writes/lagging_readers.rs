//! What stays in memory for a reader that lags.

use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;

use milena_protocol::ids::{NodeId, Offset, PartitionIndex};
use milena_storage::{FileView, Log, LogConfig, LogDirectory, ReadLimit, ReaderId};

use super::fixture::{CHUNK_BYTES, append_numbered, file_has, fill_buffer, new_fast_log};
use crate::support::{TOPIC, TOPIC_ID, values};

fn note_position(log: &Log, offset: Offset) {
    log.reader().note_position(offset, || ReaderId::Follower(NodeId(2)));
}

/// Appends a chunk, and returns whether its end has gone through the page cache.
fn append_chunk(directory: &LogDirectory, log: &mut Log) -> bool {
    append_numbered(log, CHUNK_BYTES);
    let is_cached = (0..3).all(|_| file_has(directory.path(), &append_numbered(log, 20)));
    directory.maintain().unwrap();
    is_cached
}

/// Whether a small record is served from the segment's file, and not from the buffer.
fn is_sent_from_file(log: &Log, offset: Offset) -> bool {
    let records = log.reader().read(offset, ReadLimit::new(offset.plus(1), 1)).unwrap().records;
    let (sender, _receiver) = UnixStream::pair().unwrap();
    let view = FileView::new(log.reader(), offset, records.clone());
    view.send(&records, sender.as_fd(), |_| true).unwrap().is_some()
}

#[test]
fn a_log_uses_the_page_cache_only_while_a_reader_lags() {
    let (_root, _disk, directory, mut log) = new_fast_log(LogConfig::default());
    fill_buffer(&directory, &mut log);
    let mut is_cached_after = |chunks, is_reading| {
        let appends = (0..chunks).map(|_| {
            let is_cached = append_chunk(&directory, &mut log);
            if is_reading {
                note_position(&log, log.log_end_offset());
            }
            is_cached
        });
        appends.fold(false, |_, is_cached| is_cached)
    };
    assert!(!is_cached_after(20, true), "with a reader at the end");
    assert!(is_cached_after(5, false), "early in a pause");
    assert!(is_cached_after(40, false), "late in a pause");
    assert!(!is_cached_after(40, true), "after the pause");
}

#[test]
fn the_buffer_keeps_what_a_paused_reader_lacks_while_another_log_reuses_its_slots() {
    let (_root, _disk, directory, mut log) = new_fast_log(LogConfig::default());
    let mut expected = fill_buffer(&directory, &mut log);
    let paused_at = log.log_end_offset().plus(-1);
    note_position(&log, paused_at);
    let other = directory.open_log(TOPIC, TOPIC_ID, PartitionIndex(1), LogConfig::default());
    let mut other = other.unwrap();
    for _ in 0..40 {
        expected.push(append_numbered(&mut log, CHUNK_BYTES));
        append_numbered(&mut other, CHUNK_BYTES);
        values(&other);
        directory.maintain().unwrap();
    }
    expected.push(append_numbered(&mut log, 100));
    assert!(!is_sent_from_file(&log, paused_at), "the record has left the buffer");
    assert!(is_sent_from_file(&log, log.log_end_offset().plus(-1)), "the newest is copied");
    assert_eq!(values(&log), expected);
}
