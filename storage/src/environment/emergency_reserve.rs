//! A file of zeros that reserves space for the time when the disk is full.
//!
//! Client records leave some space free, but another process may fill it. On a completely full disk
//! the broker could neither start nor record a topic deletion, and so could never free space by
//! itself. The file `reserve` is removed when an internal log or startup runs out of space, and
//! recreated once there is plenty.

use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use crate::disk::{Disk, DiskSpace, OpenMode};

const RESERVE_FILE_NAME: &str = "reserve";
/// The file is this large, or a 64th of the file system if that is less.
const MAX_RESERVE_BYTES: u64 = 1 << 20;
/// The file is only created if this multiple of its size is free.
const FREE_SPACE_FACTOR: u64 = 8;

#[derive(Debug)]
pub(crate) struct EmergencyReserve {
    path: PathBuf,
    bytes: u64,
    is_kept: Mutex<bool>,
}

impl EmergencyReserve {
    /// Finds the file, and removes it at once if the disk is full.
    pub(crate) fn find(root: &Path, space: Option<DiskSpace>, disk: &dyn Disk) -> Self {
        let path = root.join(RESERVE_FILE_NAME);
        let is_kept = Mutex::new(path.exists());
        // No reserve is kept if the disk does not report its size.
        let bytes = space.map_or(0, |space| MAX_RESERVE_BYTES.min(space.total_bytes / 64));
        let reserve = Self { path, bytes, is_kept };
        if space.is_some_and(|space| space.usable_bytes < reserve.bytes) {
            reserve.release(disk);
        }
        reserve
    }

    /// Frees the space and returns whether there was any to free.
    pub(crate) fn release(&self, disk: &dyn Disk) -> bool {
        let mut is_kept = self.is_kept.lock();
        std::mem::take(&mut *is_kept) && disk.remove_file(&self.path).is_ok()
    }

    /// Recreates the file if there is plenty of space. Failures are ignored, because the file is
    /// only a precaution.
    pub(crate) fn replenish(&self, root: &Path, disk: &dyn Disk) {
        let mut is_kept = self.is_kept.lock();
        if *is_kept {
            return;
        }
        let is_plenty = |space: DiskSpace| space.usable_bytes >= FREE_SPACE_FACTOR * self.bytes;
        if self.bytes > 0 && disk.space(root).is_ok_and(|space| space.is_some_and(is_plenty)) {
            let made = disk.open(&self.path, OpenMode::Replace);
            *is_kept = made.is_ok_and(|file| disk.allocate(&file, 0, self.bytes).is_ok());
        }
    }
}
