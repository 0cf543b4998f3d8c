//! An LRU cache of file descriptors.
//!
//! A log borrows its descriptors from this cache, which closes the least recently used ones when it
//! is over budget. Ten thousand partitions can be written with a thousand descriptors, because
//! small appends go through the mapping and need none.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::{Mutex, MutexGuard};

use crate::disk::{Disk, OpenMode};
use crate::id_map::IdMap;

/// The minimum budget. A smaller cache would thrash.
const MIN_OPEN_FILES: usize = 8;
/// Files are found under this many different locks, since every large append and read needs one.
const SHARDS: usize = 32;

/// Identifies a file in the cache, even across renames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FileId(u64);

/// The descriptors of one data directory.
#[derive(Debug)]
pub(crate) struct DescriptorCache {
    shards: Box<[Shard; SHARDS]>,
    /// The number of open files. Locked before a shard, whenever a file is added or removed.
    /// Not held while a file is closed, which frees the blocks of an unlinked one.
    count: Mutex<usize>,
    budget: AtomicUsize,
    next_id: AtomicU64,
    /// Advances only when a file is added, so that lookups share no cache line that is written.
    clock: AtomicU64,
}

#[derive(Debug, Default)]
#[repr(align(64))]
struct Shard(Mutex<IdMap<FileId, CachedFile>>);

#[derive(Debug)]
struct CachedFile {
    file: Arc<File>,
    used_at: u64,
}

impl DescriptorCache {
    pub(crate) fn new(budget: usize) -> Self {
        Self {
            shards: Box::default(),
            count: Mutex::default(),
            budget: AtomicUsize::new(budget.max(MIN_OPEN_FILES)),
            next_id: AtomicU64::new(0),
            clock: AtomicU64::new(0),
        }
    }

    pub(crate) fn next_id(&self) -> FileId {
        FileId(self.next_id.fetch_add(1, Ordering::Relaxed))
    }

    fn shard(&self, id: FileId) -> &Mutex<IdMap<FileId, CachedFile>> {
        let [first, ..] = &*self.shards;
        &self.shards.get(id.0 as usize % SHARDS).unwrap_or(first).0
    }

    /// Returns a file if it is open.
    pub(crate) fn get(&self, id: FileId) -> Option<Arc<File>> {
        let now = self.clock.load(Ordering::Relaxed);
        let mut open = self.shard(id).lock();
        let slot = open.get_mut(&id)?;
        slot.used_at = now;
        Some(Arc::clone(&slot.file))
    }

    /// Returns the cached file, or opens `path` for reading and writing.
    pub(crate) fn get_or_open(
        &self,
        disk: &dyn Disk,
        id: FileId,
        path: &Path,
    ) -> io::Result<Arc<File>> {
        if let Some(file) = self.get(id) {
            return Ok(file);
        }
        let file = Arc::new(disk.open(path, OpenMode::Write)?);
        self.insert(id, Arc::clone(&file));
        Ok(file)
    }

    /// Adds a newly created file.
    pub(crate) fn insert(&self, id: FileId, file: Arc<File>) {
        let mut count = self.count.lock();
        // Later than all earlier uses, and earlier than the next ones.
        let used_at = self.clock.fetch_add(2, Ordering::Relaxed) + 1;
        let replaced = self.shard(id).lock().insert(id, CachedFile { file, used_at });
        *count += usize::from(replaced.is_none());
        self.evict_excess(count);
    }

    /// Sets the maximum number of open files.
    pub(crate) fn set_budget(&self, budget: usize) {
        self.budget.store(budget.max(MIN_OPEN_FILES), Ordering::Relaxed);
        self.evict_excess(self.count.lock());
    }

    /// Closes the least recently used files if the cache is over budget.
    fn evict_excess(&self, mut count: MutexGuard<'_, usize>) {
        let budget = self.budget.load(Ordering::Relaxed);
        if *count <= budget {
            return;
        }
        // Closing an extra eighth amortises the cost of the search.
        let excess = *count - (budget - budget / 8);
        let mut ages = Vec::with_capacity(*count);
        for Shard(shard) in self.shards.iter() {
            ages.extend(shard.lock().iter().map(|(id, slot)| (slot.used_at, *id)));
        }
        assert_eq!(ages.len(), *count, "the number of open files");
        ages.select_nth_unstable_by_key(excess - 1, |(used_at, id)| (*used_at, id.0));
        let remove = |(_, id)| self.shard(id).lock().remove(&id);
        let closed: Vec<_> = ages.into_iter().take(excess).filter_map(remove).collect();
        *count -= closed.len();
        drop((count, closed));
    }

    /// Closes a file, once its borrowers are done.
    pub(crate) fn close(&self, id: FileId) {
        let mut count = self.count.lock();
        let closed = self.shard(id).lock().remove(&id);
        *count -= usize::from(closed.is_some());
        drop((count, closed));
    }

    /// Returns the number of open files.
    pub(crate) fn count(&self) -> usize {
        *self.count.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;

    #[test]
    fn descriptors_stay_within_their_budget() {
        let directory = tempfile::tempdir().unwrap();
        let descriptors = DescriptorCache::new(16);
        let mut ids = Vec::new();
        for number in 0..100 {
            let path = directory.path().join(number.to_string());
            std::fs::write(&path, number.to_string()).unwrap();
            let id = descriptors.next_id();
            ids.push((id, path));
        }
        for _ in 0..3 {
            for (id, path) in &ids {
                descriptors.get_or_open(&RealDisk, *id, path).unwrap();
                assert!(descriptors.count() <= 16);
            }
        }
        descriptors.set_budget(10);
        assert!((8..=10).contains(&descriptors.count()), "{}", descriptors.count());
    }
}
