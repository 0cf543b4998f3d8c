//! Open files within a budget.
//!
//! A log does not own its descriptors: it borrows them from here, and the least recently
//! borrowed ones are closed when there are too many. Ten thousand partitions can be written to
//! with a thousand descriptors, because small appends need none: they go through the map.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::disk::{Disk, OpenMode};

/// Fewer than this would be opened and closed all the time.
const MIN_OPEN_FILES: usize = 8;

/// A name for one file's descriptor, whatever the file's path becomes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FileId(u64);

/// The descriptors of one data directory.
#[derive(Debug)]
pub(crate) struct DescriptorCache {
    open: Mutex<HashMap<FileId, CachedFile>>,
    budget: AtomicUsize,
    next_id: AtomicU64,
    clock: AtomicU64,
}

#[derive(Debug)]
struct CachedFile {
    file: Arc<File>,
    used_at: u64,
}

impl DescriptorCache {
    pub(crate) fn new(budget: usize) -> Self {
        Self {
            open: Mutex::default(),
            budget: AtomicUsize::new(budget.max(MIN_OPEN_FILES)),
            next_id: AtomicU64::new(0),
            clock: AtomicU64::new(0),
        }
    }

    /// A new name.
    pub(crate) fn next_id(&self) -> FileId {
        FileId(self.next_id.fetch_add(1, Ordering::Relaxed))
    }

    /// The file of that name, opened to read and write at `path` if it is not open.
    pub(crate) fn get_or_open(
        &self,
        disk: &dyn Disk,
        id: FileId,
        path: &Path,
    ) -> io::Result<Arc<File>> {
        let now = self.clock.fetch_add(1, Ordering::Relaxed);
        let mut open = self.open.lock();
        if let Some(slot) = open.get_mut(&id) {
            slot.used_at = now;
            return Ok(Arc::clone(&slot.file));
        }
        drop(open);
        let file = Arc::new(disk.open(path, OpenMode::Write)?);
        self.insert(id, Arc::clone(&file));
        Ok(file)
    }

    /// Takes a file that was just made.
    pub(crate) fn insert(&self, id: FileId, file: Arc<File>) {
        let now = self.clock.fetch_add(1, Ordering::Relaxed);
        let mut open = self.open.lock();
        open.insert(id, CachedFile { file, used_at: now });
        self.evict_excess(&mut open);
    }

    /// Changes how many may be open.
    pub(crate) fn set_budget(&self, budget: usize) {
        self.budget.store(budget.max(MIN_OPEN_FILES), Ordering::Relaxed);
        self.evict_excess(&mut self.open.lock());
    }

    /// Closes those that were not used for longest, if there are too many.
    fn evict_excess(&self, open: &mut HashMap<FileId, CachedFile>) {
        let budget = self.budget.load(Ordering::Relaxed);
        if open.len() <= budget {
            return;
        }
        // Closing an eighth more than is needed makes the search cheap per file.
        let excess = open.len() - (budget - budget / 8);
        let mut ages: Vec<u64> = open.values().map(|slot| slot.used_at).collect();
        let (_, last_closed, _) = ages.select_nth_unstable(excess - 1);
        let last_closed = *last_closed;
        open.retain(|_, slot| slot.used_at > last_closed);
    }

    /// Closes a file, once its borrowers are done.
    pub(crate) fn close(&self, id: FileId) {
        self.open.lock().remove(&id);
    }

    /// How many are open.
    pub(crate) fn count(&self) -> usize {
        self.open.lock().len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;

    /// Ten thousand partitions would run out of descriptors.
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
