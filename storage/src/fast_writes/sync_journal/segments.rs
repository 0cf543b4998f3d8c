//! The segments that a generation of the journal has bytes of.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use milena_protocol::ids::Offset;
use milena_protocol::partition::TopicPartition;

use crate::disk::descriptors::FileId;

/// A segment whose bytes the journal may take.
#[derive(Debug)]
pub(crate) struct JournaledSegment {
    pub(crate) partition: TopicPartition,
    pub(crate) base_offset: Offset,
    pub(crate) file_id: FileId,
    pub(crate) path: PathBuf,
    /// The size up to which its log has synced the file.
    pub(crate) synced_bytes: AtomicU64,
}

#[derive(Debug, Default)]
pub(super) struct JournaledSegments {
    /// Each with the position at which its entries end.
    by_file: HashMap<FileId, (Arc<JournaledSegment>, u64)>,
    /// The lowest base offset among the segments of each log.
    by_log: HashMap<TopicPartition, Offset>,
}

impl JournaledSegments {
    pub(super) fn is_empty(&self) -> bool {
        self.by_file.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.by_file.len()
    }

    /// Notes an entry that ends at position `end`.
    pub(super) fn add(&mut self, segment: Arc<JournaledSegment>, end: u64) {
        match self.by_file.entry(segment.file_id) {
            Entry::Occupied(mut known) => known.get_mut().1 = known.get().1.max(end),
            Entry::Vacant(free) => {
                let base_offset = segment.base_offset;
                let first = self.by_log.entry(segment.partition.clone()).or_insert(base_offset);
                *first = base_offset.min(*first);
                free.insert((segment, end));
            }
        }
    }

    /// Returns the base offset of a log's first segment, if it has any here.
    pub(super) fn first_of(&self, partition: &TopicPartition) -> Option<Offset> {
        self.by_log.get(partition).copied()
    }

    pub(super) fn has_file(&self, name: &str) -> bool {
        self.by_file.values().any(|(segment, _)| segment.path.ends_with(name))
    }

    /// Lists the files that their logs have not synced as far as the entries reach.
    pub(super) fn unsynced(&self) -> Vec<PathBuf> {
        let unsynced = self
            .by_file
            .values()
            .filter(|(segment, end)| segment.synced_bytes.load(Ordering::Acquire) < *end);
        let mut paths: Vec<_> = unsynced.map(|(segment, _)| segment.path.clone()).collect();
        // Keep the order deterministic for tests that count steps.
        paths.sort();
        paths
    }
}
