//! Identifies the file systems whose behaviour is known.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{Mode, OFlags};

pub(crate) const EXT4: u32 = 0xef53;
pub(crate) const XFS: u32 = 0x5846_5342;
pub(crate) const BTRFS: u32 = 0x9123_683e;
pub(crate) const TMPFS: u32 = 0x0102_1994;
pub(crate) const OVERLAY: u32 = 0x794c_7630;

/// As [`identify_file`], for a path.
pub(crate) fn identify(path: &Path, wanted: &[u32]) -> io::Result<Option<u32>> {
    let handle = rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    identify_file(&File::from(handle), wanted)
}

/// Returns which of the `wanted` file systems holds a file.
pub(crate) fn identify_file(file: &File, wanted: &[u32]) -> io::Result<Option<u32>> {
    // The type of the field differs between targets, and the values have 32 bits.
    let reported = rustix::fs::fstatfs(file)?.f_type as u32;
    Ok((wanted.contains(&reported) && is_confirmed(reported, file)?).then_some(reported))
}

/// A 9p share reports the type of its server's file system. So the file must also be on a block
/// device, which no share has, or on a mount of that type.
fn is_confirmed(reported: u32, file: &File) -> io::Result<bool> {
    if rustix::fs::major(file.metadata()?.dev()) != 0 {
        return Ok(true);
    }
    let name = match reported {
        BTRFS => "btrfs",
        TMPFS => "tmpfs",
        OVERLAY => "overlay",
        _ => return Ok(false),
    };
    let descriptor = std::fs::read_to_string(format!("/proc/self/fdinfo/{}", file.as_raw_fd()))?;
    let mounts = std::fs::read("/proc/self/mountinfo")?;
    Ok(mount_type(&descriptor, &String::from_utf8_lossy(&mounts)) == Some(name))
}

fn mount_type<'a>(descriptor: &str, mounts: &'a str) -> Option<&'a str> {
    let id = descriptor.lines().find_map(|line| line.strip_prefix("mnt_id:"))?.trim();
    let mount = mounts.lines().find(|line| line.split(' ').next() == Some(id))?;
    mount.split_once(" - ")?.1.split(' ').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_descriptor_has_the_type_of_its_mount() {
        let mounts = "30 1 0:25 / /data rw shared:1 - 9p host rw\n3 1 0:2 / /9p rw - tmpfs 9p rw";
        for (id, name) in [(30, Some("9p")), (3, Some("tmpfs")), (1, None)] {
            assert_eq!(mount_type(&format!("pos:\t0\nmnt_id:\t{id}\n"), mounts), name);
        }
    }

    #[test]
    fn a_file_system_that_only_reports_a_local_type_is_not_trusted() {
        let file = File::open("/proc/self/stat").unwrap();
        for reported in [EXT4, XFS, BTRFS, OVERLAY, TMPFS] {
            assert!(!is_confirmed(reported, &file).unwrap(), "{reported:x}");
        }
    }
}
