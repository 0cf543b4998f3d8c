//! Directories whose buffer and journal are small, and used from the start.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use milena_protocol::ids::NodeId;
use milena_storage::{DirectoryOptions, Disk, Log, LogConfig, LogDirectory, WriteOptions};

use crate::support::{append, read_all};

pub const CHUNK_BYTES: usize = 8 << 10;

pub fn options() -> DirectoryOptions {
    let writes = WriteOptions {
        buffer_bytes: 16 * CHUNK_BYTES,
        chunk_bytes: CHUNK_BYTES,
        chunk_time: Duration::from_secs(3600),
        journal_bytes: 128 << 10,
        journal_from_syncs: 0,
    };
    DirectoryOptions { runs_threads: false, writes, ..DirectoryOptions::new(NodeId(1)) }
}

pub fn open(root: &Path, disk: Arc<dyn Disk>) -> LogDirectory {
    let directory = LogDirectory::open(root, options(), disk).unwrap();
    directory.set_fast_writes(true);
    directory
}

pub fn durable() -> LogConfig {
    LogConfig { flush_messages: 1, ..LogConfig::default() }
}

/// Appends one record that no other offset or length shares, and returns its value.
pub fn append_numbered(log: &mut Log, bytes: usize) -> Vec<u8> {
    let value = numbered(log.log_end_offset().0 as u64, bytes);
    append(log, std::slice::from_ref(&value)).unwrap();
    value
}

/// A value without zeros.
pub fn numbered(number: u64, bytes: usize) -> Vec<u8> {
    format!("{number}/{bytes};").bytes().cycle().take(bytes).collect()
}

pub fn values(log: &Log) -> Vec<Vec<u8>> {
    read_all(log, 1 << 20).into_iter().map(|(_, value)| value).collect()
}

pub fn first_segment(root: &Path) -> PathBuf {
    root.join("orders-0/00000000000000000000.log")
}

/// Whether the first segment's file has a value.
pub fn file_has(root: &Path, value: &[u8]) -> bool {
    std::fs::read(first_segment(root)).unwrap().windows(value.len()).any(|it| it == value)
}

/// Appends until the newest record is in the write buffer alone. Returns all values.
pub fn fill_buffer(directory: &LogDirectory, log: &mut Log) -> Vec<Vec<u8>> {
    let mut values: Vec<_> = (0..20).map(|_| append_numbered(log, 1000)).collect();
    directory.maintain().unwrap();
    values.extend((0..20).map(|_| append_numbered(log, 1000)));
    assert!(!file_has(directory.path(), values.last().unwrap()), "the buffer is not used");
    values
}

pub fn commit(log: &mut Log) -> Vec<u8> {
    let value = append_numbered(log, 100);
    log.flush_handle().flush(log.log_end_offset()).unwrap();
    assert_eq!(log.flushed_offset(), log.log_end_offset());
    value
}

/// Commits one record to the segment, and five to the journal.
pub fn fill_journal(directory: &LogDirectory, log: &mut Log) -> Vec<Vec<u8>> {
    let first = commit(log);
    directory.maintain().unwrap();
    std::iter::once(first).chain((0..5).map(|_| commit(log))).collect()
}
