//! Hides from the tests how full their machine's disk is.
//!
//! Health, placement and retention depend on a disk's free share. If `IGNORE_HOST_DISK_USAGE` is
//! set, a build with debug assertions sees every large file system as three quarters free. The
//! small ones that tests create and fill keep their values, and so does a release build.

use std::sync::LazyLock;

use rustix::fs::StatVfs;

/// No quick test creates a file system of this size.
const LARGE_BYTES: u64 = 1 << 30;

static IS_REQUESTED: LazyLock<bool> =
    LazyLock::new(|| std::env::var_os("IGNORE_HOST_DISK_USAGE").is_some());

pub(super) fn hide_usage_if_requested(space: StatVfs) -> StatVfs {
    if cfg!(debug_assertions) && *IS_REQUESTED { hide_usage(space) } else { space }
}

fn hide_usage(space: StatVfs) -> StatVfs {
    if space.f_blocks.saturating_mul(space.f_frsize) < LARGE_BYTES {
        return space;
    }
    let (blocks, inodes) = (space.f_blocks / 4 * 3, space.f_files / 4 * 3);
    StatVfs { f_bavail: blocks, f_bfree: blocks, f_ffree: inodes, ..space }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_file_system_has_its_usage_hidden() {
        for (f_blocks, free_blocks) in [(1023, 5), (1024, 768)] {
            let any = rustix::fs::statvfs("/").unwrap();
            let space = StatVfs { f_frsize: 1 << 20, f_blocks, f_bavail: 5, ..any };
            assert_eq!(hide_usage(space).f_bavail, free_blocks);
        }
    }
}
