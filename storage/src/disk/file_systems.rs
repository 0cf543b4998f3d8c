//! The file systems whose behaviour is known, by the type that `statfs` reports.

use std::fs::File;

pub(super) const EXT4: u32 = 0xef53;
pub(super) const XFS: u32 = 0x5846_5342;
pub(super) const BTRFS: u32 = 0x9123_683e;
pub(super) const TMPFS: u32 = 0x0102_1994;

/// Whether the maps of a file and its system calls are known to use the same pages. A probe could
/// only disprove it, because a loss depends on when pages are written back.
pub(super) fn has_unified_cache(file: &File) -> bool {
    // The type of the field differs between targets, and the values have 32 bits.
    rustix::fs::fstatfs(file).is_ok_and(|it| matches!(it.f_type as u32, EXT4 | XFS | BTRFS | TMPFS))
}
