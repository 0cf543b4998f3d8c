//! Identifies the page cache that holds a directory.
//!
//! Dirty pages belong to the file system's superblock, not to a mount. A container restart makes a
//! new mount of a superblock that the host keeps, and loses nothing. Once the last mount is gone,
//! so is the superblock, with every page that a failed device did not take.

use std::path::Path;

use super::platform;

/// The kernel, the mount and the mounted file system that hold a directory. Within one boot, an id
/// never names two different things.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountIdentity {
    /// Changes with every boot. It has no white space.
    pub boot_id: String,
    /// Changes with every mount. `None` if the kernel reuses these ids, as it does before Linux
    /// 6.8.
    pub mount_id: Option<u64>,
    /// The same for all mounts of a file system, until the last one is gone. It has no white space.
    pub file_system_id: Option<String>,
}

impl MountIdentity {
    /// Queries the system. Returns `None` if it hides the boot id.
    pub(super) fn of(path: &Path) -> Option<Self> {
        Some(Self {
            boot_id: platform::boot_id()?,
            mount_id: platform::unique_mount_id(path),
            file_system_id: platform::file_system_id(path),
        })
    }

    /// Returns whether both are known to have the same page cache.
    pub(crate) fn shares_page_cache_with(&self, other: &Self) -> bool {
        self.boot_id == other.boot_id
            && (self.mount_id.is_some() && self.mount_id == other.mount_id
                || self.file_system_id.is_some() && self.file_system_id == other.file_system_id)
    }
}
