//! Decodes a log's index and snapshot files for inspection tools. Files are decoded as they are:
//! preallocated zeros after the last entry are returned as entries if the format cannot distinguish
//! them.

use milena_protocol::ids::{Offset, Timestamp};

use crate::index::producers::{ActiveProducer, ProducerStateManager};
use crate::index::{AbortedTransaction, OffsetIndex, TimeIndex, TransactionIndex};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetIndexEntry {
    /// The offset relative to the segment's base offset.
    pub relative_offset: u32,
    /// The byte position of its batch in the segment.
    pub position: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeIndexEntry {
    /// The largest timestamp up to that offset.
    pub timestamp: Timestamp,
    /// The offset relative to the segment's base offset.
    pub relative_offset: u32,
}

/// Decodes an offset index file.
pub fn offset_index(bytes: &[u8]) -> Vec<OffsetIndexEntry> {
    let entries = OffsetIndex::entries(bytes);
    let displayed = entries.map(|entry| OffsetIndexEntry {
        relative_offset: entry.relative_offset,
        position: entry.position,
    });
    displayed.collect()
}

/// Decodes a time index file.
pub fn time_index(bytes: &[u8]) -> Vec<TimeIndexEntry> {
    let entries = TimeIndex::entries(bytes);
    let displayed = entries.map(|entry| TimeIndexEntry {
        timestamp: entry.timestamp,
        relative_offset: entry.relative_offset,
    });
    displayed.collect()
}

/// Decodes a transaction index file, up to the first invalid entry.
pub fn transaction_index(bytes: &[u8]) -> Vec<AbortedTransaction> {
    TransactionIndex::decode(bytes, Offset(i64::MAX)).into_entries()
}

/// Decodes a producer snapshot file. Returns `None` if it is damaged.
pub fn producer_snapshot(bytes: &[u8]) -> Option<Vec<ActiveProducer>> {
    ProducerStateManager::decode(bytes).map(|producers| producers.active())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_displayed_as_they_stand() {
        let entry = OffsetIndexEntry { relative_offset: 5, position: 70 };
        assert_eq!(offset_index(&[0, 0, 0, 5, 0, 0, 0, 70, 9]), [entry]);
        let entry = TimeIndexEntry { timestamp: Timestamp(258), relative_offset: 3 };
        assert_eq!(time_index(&[0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 3]), [entry]);
        assert!(transaction_index(&[0; 33]).is_empty());
        assert_eq!(producer_snapshot(&[0; 10]), None);
    }
}
