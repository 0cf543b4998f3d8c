//! The file systems whose behaviour is known, by the type that `statfs` reports.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

pub(super) const EXT4: u32 = 0xef53;
pub(super) const XFS: u32 = 0x5846_5342;
pub(super) const BTRFS: u32 = 0x9123_683e;
pub(super) const TMPFS: u32 = 0x0102_1994;
pub(super) const OVERLAY: u32 = 0x794c_7630;

/// Returns which of the `wanted` file systems holds a path. A 9p share is none of them, although it
/// reports the type of its server's.
pub(super) fn identify(path: &Path, wanted: &[u32]) -> io::Result<Option<u32>> {
    // The type of the field differs between targets, and the values have 32 bits.
    let reported = rustix::fs::statfs(path)?.f_type as u32;
    if !wanted.contains(&reported) {
        return Ok(None);
    }
    let device = std::fs::metadata(path)?.dev();
    // No share has a block device.
    if rustix::fs::major(device) != 0 {
        return Ok(Some(reported));
    }
    let mounts = std::fs::read("/proc/self/mountinfo")?;
    let device = format!("0:{}", rustix::fs::minor(device));
    Ok((!is_share(&String::from_utf8_lossy(&mounts), &device)).then_some(reported))
}

fn is_share(mounts: &str, device: &str) -> bool {
    mounts.lines().any(|line| line.split(' ').nth(2) == Some(device) && line.contains(" - 9p "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_recognized_by_its_device() {
        let mounts = "30 1 0:25 / /data rw shared:1 - 9p host rw\n31 1 0:2 / /9p rw - tmpfs 9p rw";
        assert!(is_share(mounts, "0:25"));
        assert!(!is_share(mounts, "0:2"));
    }
}
