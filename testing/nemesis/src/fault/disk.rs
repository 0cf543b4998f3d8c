//! A full disk: each node's directory is a small file system, which one large file fills.
//!
//! The file systems are in this process's mount namespace, so the kernel removes them when the
//! process and its children have exited.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;
use rustix::mount::{MountFlags, mount};

/// The increments by which the file grows, in bytes. The next is used when one no longer fits.
const PIECES: [u64; 4] = [64 << 20, 1 << 20, 1 << 16, 1 << 12];

/// Mounts an in-memory file system of this many MiB on a directory.
pub fn mount_small(directory: &Path, mib: u64) -> io::Result<()> {
    std::fs::create_dir_all(directory)?;
    let size = std::ffi::CString::new(format!("size={mib}m"))?;
    Ok(mount("nemesis", directory, "tmpfs", MountFlags::empty(), Some(size.as_c_str()))?)
}

/// Fills the file system of a directory, and returns the path of the ballast file.
pub fn fill(directory: &Path) -> io::Result<PathBuf> {
    let ballast = directory.with_extension("ballast");
    let file = File::create(&ballast)?;
    let mut end = 0;
    for piece in PIECES {
        loop {
            match fallocate(&file, FallocateFlags::empty(), end, piece) {
                Ok(()) => end += piece,
                Err(Errno::NOSPC) => break,
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(ballast)
}
