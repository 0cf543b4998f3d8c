//! The ids of a boot, a mount and a superblock.
//!
//! | file system | its superblock is known by |
//! |---|---|
//! | ext4, XFS | the inode number of `/sys/fs/TYPE/DEVICE` |
//! | Btrfs | those of `/sys/fs/btrfs/*/allocation` |
//! | tmpfs | its device: the files do not outlive it |
//!
//! The kernel creates those directories with the superblock, and numbers them from a counter.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, StatxFlags};

use super::file_systems::{BTRFS, EXT4, TMPFS, XFS, identify};
use super::kernel_version;

pub(crate) fn boot_id() -> Option<String> {
    Some(std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?.trim().to_owned())
}

pub(crate) fn unique_mount_id(path: &Path) -> Option<u64> {
    /// `STATX_MNT_ID_UNIQUE`.
    const UNIQUE: StatxFlags = StatxFlags::from_bits_retain(0x4000);
    let stat = rustix::fs::statx(CWD, path, AtFlags::empty(), UNIQUE).ok()?;
    (stat.stx_mask & UNIQUE.bits() != 0).then_some(stat.stx_mnt_id)
}

pub(crate) fn file_system_id(path: &Path) -> Option<String> {
    let device = std::fs::metadata(path).ok()?.dev();
    let device = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
    let (name, superblock) = match identify(path, &[TMPFS, EXT4, XFS, BTRFS]).ok()?? {
        TMPFS => ("tmpfs", 0),
        // Until then, a new entry of sysfs got the lowest free number.
        _ if !kernel_version::is_at_least((4, 14)) => return None,
        EXT4 => ("ext4", block_superblock("ext4", &device)?),
        XFS => ("xfs", block_superblock("xfs", &device)?),
        BTRFS => ("btrfs", newest_btrfs_superblock()?),
        _ => return None,
    };
    Some(format!("{name}/{device}/{superblock}"))
}

fn block_superblock(file_system: &str, device: &str) -> Option<u64> {
    let link = std::fs::read_link(Path::new("/sys/dev/block").join(device)).ok()?;
    let entry = Path::new("/sys/fs").join(file_system).join(link.file_name()?);
    Some(std::fs::metadata(entry).ok()?.ino())
}

/// Btrfs does not report the device of a file. If any of its file systems is mounted again, the
/// highest number is a new one.
fn newest_btrfs_superblock() -> Option<u64> {
    let entries = std::fs::read_dir("/sys/fs/btrfs").ok()?.flatten();
    let superblocks = entries.flat_map(|entry| std::fs::metadata(entry.path().join("allocation")));
    superblocks.map(|superblock| superblock.ino()).max()
}
