//! Files of zeros that hold space for the time when another program has filled the disk, or a
//! quota is used up. Each purpose has its own, which is removed when that purpose finds no space,
//! and recreated once there is plenty.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::disk::{Disk, DiskSpace, OpenMode};

/// Each file is this large, or a 128th of the file system if that is less.
const MAX_FILE_BYTES: u64 = 1 << 20;
/// A file is only created if this multiple of its size is free.
const FREE_SPACE_FACTOR: u64 = 8;

static ARE_OMITTED: AtomicBool = AtomicBool::new(false);

/// Keeps this process from creating reserve files, which saves 4 MiB in each data directory. Only
/// for temporary data: without them, a node may not recover from a full disk.
pub fn omit_reserve_files() {
    ARE_OMITTED.store(true, Ordering::Relaxed);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReserveFile {
    Start,
    Metadata,
    Coordinators,
    Deletion,
}

impl ReserveFile {
    const ALL: [Self; 4] = [Self::Start, Self::Metadata, Self::Coordinators, Self::Deletion];

    fn path(self, root: &Path) -> PathBuf {
        root.join(match self {
            Self::Start => "reserve-start",
            Self::Metadata => "reserve-metadata",
            Self::Coordinators => "reserve-coordinators",
            Self::Deletion => "reserve",
        })
    }

    pub(crate) fn size_bytes(total_bytes: u64) -> u64 {
        MAX_FILE_BYTES.min(total_bytes / 128)
    }

    /// Removes the file, and returns its size if there was one.
    pub(crate) fn release(self, disk: &dyn Disk, root: &Path) -> Option<u64> {
        let path = self.path(root);
        let bytes = std::fs::metadata(&path).ok()?.len();
        disk.remove_file(&path).ok().map(|()| bytes)
    }

    /// Creates the missing files while there is plenty of space. They are only a precaution, so a
    /// failure is left to the next call.
    pub(super) fn replenish_all(disk: &dyn Disk, root: &Path, total_bytes: u64) {
        if ARE_OMITTED.load(Ordering::Relaxed) {
            return;
        }
        let bytes = Self::size_bytes(total_bytes);
        let is_plenty = |space: DiskSpace| space.usable_bytes >= FREE_SPACE_FACTOR * bytes;
        for path in Self::ALL.map(|file| file.path(root)) {
            let is_kept = std::fs::metadata(&path).map_or(0, |file| file.len()) >= bytes;
            if is_kept || !disk.space(root).is_ok_and(|space| space.is_some_and(is_plenty)) {
                continue;
            }
            let file = disk.open(&path, OpenMode::Replace);
            if file.and_then(|file| disk.allocate(&file, 0, bytes)).is_err() {
                let _ = disk.remove_file(&path);
            }
        }
    }
}
