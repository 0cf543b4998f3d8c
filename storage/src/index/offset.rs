//! The offset index: maps an offset to the segment position at which to start searching for its
//! batch.
//!
//! | bytes | field |
//! |---|---|
//! | 0–3 | last offset of a batch, relative to the segment's base offset, big-endian |
//! | 4–7 | position of that batch in the `.log` file, big-endian |
//!
//! Both increase strictly from entry to entry and no entry points at position 0, so zeros end the
//! index (Kafka preallocates this file, and a power loss may leave a hole). New entries stay in
//! memory until [`OffsetIndex::persist`] appends them to the file; lookups among the newest never
//! touch the file.

use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arc_swap::ArcSwapOption;

use super::growing::AppendOnlyList;
use crate::disk::map::SegmentMap;
use crate::disk::{Disk, OpenMode};

const ENTRY_BYTES: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OffsetEntry {
    /// The batch's last offset minus the segment's base offset.
    pub(crate) relative_offset: u32,
    /// The batch's byte position in the log file.
    pub(crate) position: u32,
}

impl OffsetEntry {
    fn to_bits(self) -> u64 {
        u64::from(self.relative_offset) << 32 | u64::from(self.position)
    }

    fn from_bits(bits: u64) -> Self {
        Self { relative_offset: (bits >> 32) as u32, position: bits as u32 }
    }
}

/// The offset index of one segment.
#[derive(Debug, Default)]
pub(crate) struct OffsetIndex {
    /// The number of entries in the file when this index was created.
    in_file: usize,
    map: ArcSwapOption<SegmentMap>,
    recent: AppendOnlyList,
    /// How many of `recent` are in the file by now.
    persisted: AtomicUsize,
}

impl OffsetIndex {
    /// Creates an index whose file holds `in_file` valid entries.
    pub(crate) fn with_file(in_file: usize) -> Self {
        Self { in_file, ..Self::default() }
    }

    /// Returns the number of entries that fit in a file of `file_bytes` bytes.
    pub(crate) fn entries_in(file_bytes: u64) -> usize {
        usize::try_from(file_bytes).unwrap_or(usize::MAX) / ENTRY_BYTES
    }

    /// Decodes the entries of a file without validating them.
    pub(crate) fn entries(bytes: &[u8]) -> impl Iterator<Item = OffsetEntry> {
        bytes.as_chunks::<ENTRY_BYTES>().0.iter().map(|entry| decode(*entry))
    }

    /// Returns the number of entries, in the file and in memory.
    pub(crate) fn len(&self) -> usize {
        self.in_file + self.recent.len()
    }

    /// Returns the file size once all entries are written.
    pub(crate) fn file_bytes(&self) -> usize {
        self.len() * ENTRY_BYTES
    }

    /// Whether some entries are only in memory.
    pub(crate) fn is_dirty(&self) -> bool {
        self.persisted.load(Ordering::Relaxed) < self.recent.len()
    }

    /// Returns whether entries are held in memory that the file could serve instead.
    pub(crate) fn holds_memory(&self) -> bool {
        self.recent.len() > 0
    }

    /// Adds an entry. Only the log's writer may call this.
    pub(crate) fn push(&self, entry: OffsetEntry) {
        self.recent.push(entry.to_bits());
    }

    /// Returns the last entry at or below `relative_offset`, where the search for that offset
    /// starts. A damaged file affects only speed, because callers verify what they find there.
    pub(crate) fn floor(
        &self,
        path: &dyn Fn() -> PathBuf,
        disk: &dyn Disk,
        relative_offset: u32,
    ) -> OffsetEntry {
        // Most reads are of the newest batches.
        let newest = self.recent.len().checked_sub(1).map(|last| self.recent.at(last));
        let newest = newest.map(OffsetEntry::from_bits);
        if let Some(newest) = newest.filter(|entry| entry.relative_offset <= relative_offset) {
            return newest;
        }
        let count = self.recent.partition_point(|bits| {
            OffsetEntry::from_bits(bits).relative_offset <= relative_offset
        });
        if count > 0 {
            return OffsetEntry::from_bits(self.recent.at(count - 1));
        }
        self.floor_in_file(path, disk, relative_offset)
            .unwrap_or(OffsetEntry { relative_offset: 0, position: 0 })
    }

    /// Whether [`floor`](Self::floor) needs no file that is not mapped yet.
    pub(crate) fn is_lookup_in_memory(&self, relative_offset: u32) -> bool {
        let is_in_memory = || {
            self.recent.len() > 0
                && OffsetEntry::from_bits(self.recent.at(0)).relative_offset <= relative_offset
        };
        self.in_file == 0 || self.map.load().is_some() || is_in_memory()
    }

    fn floor_in_file(
        &self,
        path: &dyn Fn() -> PathBuf,
        disk: &dyn Disk,
        offset: u32,
    ) -> Option<OffsetEntry> {
        if self.in_file == 0 {
            return None;
        }
        let map = match self.map.load_full() {
            Some(map) => map,
            None => {
                let file = disk.open(&path(), OpenMode::Read).ok()?;
                let map = SegmentMap::read_only(&file, self.in_file * ENTRY_BYTES).ok()?;
                self.map.store(Some(Arc::clone(&map)));
                map
            }
        };
        let (entries, _) = map.bytes(0..map.published())?.as_chunks::<ENTRY_BYTES>();
        let count = entries.partition_point(|entry| decode(*entry).relative_offset <= offset);
        let entry = count.checked_sub(1).and_then(|last| entries.get(last)).copied().map(decode);
        if !map.is_intact() {
            // The search starts at the beginning of the segment instead.
            self.unmap();
            return None;
        }
        entry
    }

    /// Checks the entries in memory against a segment of `segment_bytes`.
    pub(crate) fn check_invariants(&self, segment_bytes: u64) {
        let entries = (0..self.recent.len()).map(|it| OffsetEntry::from_bits(self.recent.at(it)));
        let rises = |a: &OffsetEntry, b: &OffsetEntry| {
            a.relative_offset < b.relative_offset && a.position < b.position
        };
        assert!(entries.clone().is_sorted_by(rises), "the offset index is out of order");
        let last = entries.map(|entry| u64::from(entry.position)).next_back();
        assert!(last.is_none_or(|it| it < segment_bytes), "an entry points past the segment");
    }

    /// Drops the map of the file.
    pub(crate) fn unmap(&self) {
        self.map.store(None);
    }

    /// Encodes the in-memory entries in the file format.
    pub(crate) fn encode_recent(&self) -> Vec<u8> {
        (0..self.recent.len()).flat_map(|index| self.recent.at(index).to_be_bytes()).collect()
    }

    /// Appends the unwritten entries to the file. Only one thread at a time may call this.
    pub(crate) fn persist(&self, disk: &dyn Disk, file: &File) -> io::Result<()> {
        let from = self.persisted.load(Ordering::Relaxed);
        let to = self.recent.len();
        assert!(from <= to, "more entries were written than added");
        if from == to {
            return Ok(());
        }
        let mut bytes = Vec::with_capacity((to - from) * ENTRY_BYTES);
        let mut last = from.checked_sub(1).map(|last| OffsetEntry::from_bits(self.recent.at(last)));
        for index in from..to {
            let entry = OffsetEntry::from_bits(self.recent.at(index));
            // A search that relies on the order would start after the batch it is looking for.
            if last.is_some_and(|last| {
                entry.position <= last.position || entry.relative_offset < last.relative_offset
            }) {
                return Err(io::Error::other(format!("{entry:?} cannot follow {last:?}")));
            }
            last = Some(entry);
            bytes.extend_from_slice(&entry.to_bits().to_be_bytes());
        }
        disk.write_at(file, &bytes, ((self.in_file + from) * ENTRY_BYTES) as u64)?;
        self.persisted.store(to, Ordering::Relaxed);
        Ok(())
    }

    /// How many entries at the front of `bytes` are plausible and point below `log_end`.
    pub(crate) fn valid_prefix(bytes: &[u8], log_end: u64) -> usize {
        let mut last = OffsetEntry { relative_offset: 0, position: 0 };
        let (entries, _) = bytes.as_chunks::<ENTRY_BYTES>();
        for (index, entry) in entries.iter().enumerate() {
            let entry = decode(*entry);
            let rises = entry.position > last.position
                && (entry.relative_offset > last.relative_offset || index == 0);
            if !rises || u64::from(entry.position) >= log_end {
                return index;
            }
            last = entry;
        }
        entries.len()
    }
}

fn decode(entry: [u8; ENTRY_BYTES]) -> OffsetEntry {
    OffsetEntry::from_bits(u64::from_be_bytes(entry))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;

    fn entry(relative_offset: u32, position: u32) -> OffsetEntry {
        OffsetEntry { relative_offset, position }
    }

    /// A fetch must not start after the requested batch.
    #[test]
    fn floor_is_found_in_file_and_memory() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("0.index");
        let index = OffsetIndex::default();
        index.push(entry(10, 100));
        index.push(entry(20, 200));
        let file = RealDisk.open(&path, OpenMode::CreateNew).unwrap();
        index.persist(&RealDisk, &file).unwrap();
        assert!(!index.is_dirty());
        let index = OffsetIndex::with_file(2);
        index.push(entry(30, 300));
        index.persist(&RealDisk, &file).unwrap();
        assert_eq!(std::fs::read(&path).unwrap().len(), 24);
        for (offset, position) in [(0, 0), (9, 0), (10, 100), (25, 200), (30, 300), (99, 300)] {
            assert_eq!(index.floor(&|| path.clone(), &RealDisk, offset).position, position);
        }
    }

    /// Out-of-order entries would hide batches from every later search.
    #[test]
    fn entries_that_do_not_rise_are_not_written() {
        let directory = tempfile::tempdir().unwrap();
        let file = RealDisk.open(&directory.path().join("0.index"), OpenMode::CreateNew).unwrap();
        let index = OffsetIndex::default();
        index.push(entry(10, 100));
        index.persist(&RealDisk, &file).unwrap();
        index.push(entry(20, 90));
        assert!(index.persist(&RealDisk, &file).is_err());
        assert_eq!(file.metadata().unwrap().len(), 8);
    }

    /// Zeros from Kafka's preallocation or from a power loss are not entries.
    #[test]
    fn zeros_end_an_index() {
        let mut bytes = Vec::new();
        bytes.extend_from_slice(&entry(10, 100).to_bits().to_be_bytes());
        bytes.extend_from_slice(&entry(20, 200).to_bits().to_be_bytes());
        bytes.extend_from_slice(&[0; 64]);
        assert_eq!(OffsetIndex::valid_prefix(&bytes, 1000), 2);
        assert_eq!(OffsetIndex::valid_prefix(&bytes, 200), 1);
    }
}
