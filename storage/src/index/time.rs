//! The time index: maps a timestamp to the offset at which to start searching.
//!
//! | bytes | field |
//! |---|---|
//! | 0–7 | largest timestamp so far, milliseconds, big-endian |
//! | 8–11 | last offset of the batch that has it, relative to the base offset, big-endian |
//!
//! Both increase strictly. No record before an entry's offset has a larger timestamp. The last
//! entry of a sealed segment holds its largest timestamp, which time-based retention uses.

use std::fs::File;
use std::io;

use milena_protocol::ids::Timestamp;

use crate::disk::Disk;

const ENTRY_BYTES: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeEntry {
    /// The largest timestamp up to here.
    pub(crate) timestamp: Timestamp,
    /// Offset of the record, or of its batch's last, minus the segment's base offset.
    pub(crate) relative_offset: u32,
}

/// The time index of one segment, including entries not yet written to the file.
#[derive(Debug, Default)]
pub(crate) struct TimeIndex {
    in_file: usize,
    last: Option<TimeEntry>,
    recent: Vec<TimeEntry>,
}

impl TimeIndex {
    /// Creates an index whose file holds `in_file` valid entries, ending with `last`.
    pub(crate) fn with_file(in_file: usize, last: Option<TimeEntry>) -> Self {
        Self { in_file, last, recent: Vec::new() }
    }

    /// Returns the number of entries that fit in a file of `file_bytes` bytes.
    pub(crate) fn entries_in(file_bytes: u64) -> usize {
        usize::try_from(file_bytes).unwrap_or(usize::MAX) / ENTRY_BYTES
    }

    /// Decodes the entries of a file without validating them.
    pub(crate) fn entries(bytes: &[u8]) -> impl Iterator<Item = TimeEntry> {
        bytes.as_chunks::<ENTRY_BYTES>().0.iter().map(|entry| decode(*entry))
    }

    /// Returns the file size once all entries are written.
    pub(crate) fn file_bytes(&self) -> usize {
        (self.in_file + self.recent.len()) * ENTRY_BYTES
    }

    /// Adds an entry if both its timestamp and its offset exceed the last entry's.
    pub(crate) fn push(&mut self, entry: TimeEntry) {
        let is_new = self.last.is_none_or(|last| {
            entry.timestamp > last.timestamp && entry.relative_offset > last.relative_offset
        });
        if is_new && entry.timestamp.0 >= 0 {
            self.recent.push(entry);
            self.last = Some(entry);
        }
    }

    pub(crate) fn check_invariants(&self) {
        let rises = |a: &TimeEntry, b: &TimeEntry| {
            a.timestamp < b.timestamp && a.relative_offset < b.relative_offset
        };
        assert!(self.recent.is_sorted_by(rises), "the time index is out of order");
        assert!(self.recent.last().is_none_or(|it| Some(*it) == self.last), "a stale last entry");
    }

    /// Returns the unwritten entries and the entry number at which they belong.
    pub(crate) fn unwritten(&self) -> (usize, Vec<TimeEntry>) {
        (self.in_file, self.recent.clone())
    }

    /// Records that `count` of the in-memory entries were written to the file.
    pub(crate) fn written(&mut self, count: usize) {
        self.in_file += self.recent.drain(..count.min(self.recent.len())).count();
    }

    /// Returns the relative offset at which to start searching for the first record at or after
    /// `timestamp`. `file` is the content of the index file.
    pub(crate) fn floor(&self, file: &[u8], timestamp: Timestamp) -> u32 {
        let below = |entry: &TimeEntry| entry.timestamp < timestamp;
        let count = self.recent.partition_point(below);
        if let Some(entry) = count.checked_sub(1).and_then(|last| self.recent.get(last)) {
            return entry.relative_offset;
        }
        let (entries, _) = file.as_chunks::<ENTRY_BYTES>();
        let entries = entries.get(..self.in_file.min(entries.len())).unwrap_or_default();
        let count = entries.partition_point(|entry| below(&decode(*entry)));
        let entries = entries.get(..count).unwrap_or_default();
        let mut pairs = entries.windows(2).rev();
        pairs.find_map(|pair| Self::safe_floor(pair.as_flattened(), timestamp)).unwrap_or(0)
    }

    /// The relative offset of the first of two consecutive entries, if they are in order and below
    /// a timestamp. No record before that offset reaches the timestamp, even if one of the two
    /// entries is damaged.
    pub(crate) fn safe_floor(pair: &[u8], timestamp: Timestamp) -> Option<u32> {
        let (first, second) = (Self::entry_of(pair, 0)?, Self::entry_of(pair, 1)?);
        let is_ordered =
            first.timestamp < second.timestamp && first.relative_offset < second.relative_offset;
        (is_ordered && second.timestamp < timestamp).then_some(first.relative_offset)
    }

    /// Returns the number of leading entries in `bytes` that are plausible and below an offset, and
    /// the last of them.
    pub(crate) fn valid_prefix(bytes: &[u8], below: u32) -> (usize, Option<TimeEntry>) {
        let mut last: Option<TimeEntry> = None;
        let (entries, _) = bytes.as_chunks::<ENTRY_BYTES>();
        for (index, entry) in entries.iter().enumerate() {
            let entry = decode(*entry);
            let rises = last.is_none_or(|last| {
                entry.timestamp > last.timestamp && entry.relative_offset > last.relative_offset
            });
            let is_zero = entry.timestamp.0 == 0 && entry.relative_offset == 0;
            if !rises || is_zero || entry.relative_offset >= below {
                return (index, last);
            }
            last = Some(entry);
        }
        (entries.len(), last)
    }

    /// Decodes entry number `index` from the bytes of a file.
    pub(crate) fn entry_of(bytes: &[u8], index: usize) -> Option<TimeEntry> {
        bytes.as_chunks::<ENTRY_BYTES>().0.get(index).map(|entry| decode(*entry))
    }

    /// Writes entries at their position in the file.
    pub(crate) fn write(
        disk: &dyn Disk,
        file: &File,
        start: usize,
        entries: &[TimeEntry],
    ) -> io::Result<()> {
        disk.write_at(file, &Self::encode(entries), (start * ENTRY_BYTES) as u64)
    }

    /// Encodes entries in the file format.
    pub(crate) fn encode(entries: &[TimeEntry]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(entries.len() * ENTRY_BYTES);
        for entry in entries {
            bytes.extend_from_slice(&entry.timestamp.0.to_be_bytes());
            bytes.extend_from_slice(&entry.relative_offset.to_be_bytes());
        }
        bytes
    }
}

fn decode(entry: [u8; ENTRY_BYTES]) -> TimeEntry {
    let [a, b, c, d, e, f, g, h, i, j, k, l] = entry;
    TimeEntry {
        timestamp: Timestamp(i64::from_be_bytes([a, b, c, d, e, f, g, h])),
        relative_offset: u32::from_be_bytes([i, j, k, l]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;
    use std::io::Read;

    fn entry(timestamp: i64, relative_offset: u32) -> TimeEntry {
        TimeEntry { timestamp: Timestamp(timestamp), relative_offset }
    }

    /// A search by timestamp must not skip records.
    #[test]
    fn floor_is_an_entry_below() {
        let mut index = TimeIndex::default();
        index.push(entry(100, 5));
        index.push(entry(100, 9));
        index.push(entry(200, 10));
        let (start, entries) = index.unwritten();
        let mut file = tempfile::tempfile().unwrap();
        TimeIndex::write(&RealDisk, &file, start, &entries).unwrap();
        index.written(entries.len());
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).unwrap();
        assert_eq!(bytes.len(), 24);
        index.push(entry(300, 20));
        for (timestamp, offset) in [(100, 0), (101, 0), (200, 0), (201, 5), (301, 20)] {
            assert_eq!(index.floor(&bytes, Timestamp(timestamp)), offset, "{timestamp}");
        }
        bytes.extend_from_slice(&[0; 24]);
        assert_eq!(TimeIndex::valid_prefix(&bytes, 1000), (2, Some(entry(200, 10))));
        assert_eq!(TimeIndex::valid_prefix(&bytes, 10), (1, Some(entry(100, 5))));
    }
}
