//! The free space of a node's disk, and the logs that have unsynced records there.

use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use milena_protocol::record::run::Batches;
use milena_storage::disk::FaultDisk;
use parking_lot::Mutex;
use rustix::io::Errno;

/// The unit in which files and directories take space.
pub(super) const BLOCK_BYTES: u64 = 4096;

#[derive(Debug)]
pub(super) struct Volume {
    pub(super) root: PathBuf,
    pub(super) disk: FaultDisk,
    /// The space that the node's files may take while the disk is full.
    capacity: Mutex<Option<u64>>,
    /// The size of the batches that each file had at its last sync, by inode.
    synced_bytes: Mutex<HashMap<u64, usize>>,
}

impl Volume {
    pub(super) fn new(disk: &FaultDisk, root: &Path) -> Self {
        let (capacity, synced_bytes) = Default::default();
        Self { root: root.to_owned(), disk: disk.clone(), capacity, synced_bytes }
    }

    /// Takes all but this much of the free space. What the node deletes later is free again.
    pub(super) fn fill(&self, free_bytes: u64) {
        *self.capacity.lock() = Some(used_bytes(&self.root) + free_bytes);
    }

    pub(super) fn free(&self) {
        *self.capacity.lock() = None;
    }

    /// Returns the free space, or `None` unless the disk is filled.
    pub(super) fn free_bytes(&self) -> Option<u64> {
        self.capacity.lock().map(|capacity| capacity.saturating_sub(used_bytes(&self.root)))
    }

    /// Fails if a file of `len` bytes cannot grow to `end`.
    pub(super) fn admit_growth(&self, len: u64, end: u64) -> io::Result<()> {
        let needed = end.saturating_sub(len.next_multiple_of(BLOCK_BYTES));
        let is_full = needed > 0 && self.free_bytes().is_some_and(|free| free < needed);
        if is_full { Err(Errno::NOSPC.into()) } else { Ok(()) }
    }

    /// Returns the entries of the data directory that belong to a topic.
    pub(super) fn entries_of(&self, topic: &str) -> Vec<PathBuf> {
        self.entries_from(&format!("{topic}-"))
    }

    /// Returns the entries of the data directory whose names have a prefix.
    pub(super) fn entries_from(&self, prefix: &str) -> Vec<PathBuf> {
        entries(&self.root).into_iter().filter(|it| name_of(it).starts_with(prefix)).collect()
    }

    pub(super) fn delete_quarantined_metadata(&self) -> io::Result<()> {
        let files = entries(&self.root.join("__cluster_metadata-0")).into_iter();
        files.filter(|it| name_of(it).ends_with(".quarantined")).try_for_each(std::fs::remove_file)
    }

    pub(super) fn note_sync(&self, segment: &File) -> io::Result<()> {
        self.synced_bytes.lock().insert(segment.metadata()?.ino(), batch_bytes(segment)?);
        Ok(())
    }

    /// Returns the names of the directories with a segment that has changed since its last sync.
    pub(super) fn unsynced_logs(&self) -> BTreeSet<String> {
        let is_unsynced = |segment: &Path| -> io::Result<bool> {
            let file = File::open(segment)?;
            let synced = self.synced_bytes.lock().get(&file.metadata()?.ino()).copied();
            Ok(batch_bytes(&file)? != synced.unwrap_or(0))
        };
        let has_unsynced = |log: &&PathBuf| {
            entries(log).iter().any(|it| is_segment(it) && is_unsynced(it).unwrap_or(false))
        };
        entries(&self.root).iter().filter(has_unsynced).map(|it| name_of(it).to_owned()).collect()
    }
}

pub(super) fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// Returns whether a file is a segment, or is about to replace one.
pub(super) fn is_segment(path: &Path) -> bool {
    name_of(path).contains(".log")
}

/// Returns the space that a file or a directory tree takes.
pub(super) fn used_bytes(path: &Path) -> u64 {
    match std::fs::metadata(path) {
        Ok(found) if found.is_dir() => {
            BLOCK_BYTES + entries(path).iter().map(|entry| used_bytes(entry)).sum::<u64>()
        }
        Ok(found) => found.len().next_multiple_of(BLOCK_BYTES),
        Err(_) => 0,
    }
}

/// Sorted, and empty unless the path is a directory.
fn entries(directory: &Path) -> BTreeSet<PathBuf> {
    std::fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path()).collect()
}

fn batch_bytes(segment: &File) -> io::Result<usize> {
    let mut bytes = vec![0; segment.metadata()?.len() as usize];
    segment.read_exact_at(&mut bytes, 0)?;
    Ok(Batches::new(&bytes).map(|batch| batch.total_bytes()).sum())
}
