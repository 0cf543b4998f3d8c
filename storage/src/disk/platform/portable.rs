//! The calls on files without Linux. Each one that is unsupported has a fallback in its caller.
//!
//! Syncs need nothing here: on macOS, those of the standard library use `F_FULLFSYNC`.

use std::fs::File;
use std::io;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};

use rustix::io::Errno;

pub(crate) const NO_ACCESS_TIME: i32 = 0;

/// Without it, a start after a kill assumes that unsynced records may be lost.
pub(crate) fn boot_id() -> Option<String> {
    None
}

pub(crate) fn unique_mount_id(_path: &Path) -> Option<u64> {
    None
}

pub(crate) fn file_system_id(_path: &Path) -> Option<String> {
    None
}

/// This turns fast writes off. `F_NOCACHE` would not do, because it uses pages that are cached.
pub(crate) fn open_direct(_path: &Path) -> io::Result<File> {
    Err(Errno::OPNOTSUPP.into())
}

pub(crate) fn open_direct_to_read(_path: &Path) -> Option<File> {
    None
}

pub(crate) fn direct_alignment(_file: &File) -> Option<usize> {
    None
}

pub(crate) fn copy_range(_: &File, _: &File, _position: u64, _len: usize) -> Result<usize, Errno> {
    Err(Errno::OPNOTSUPP)
}

/// On macOS, rustix's `fallocate` can shorten the file, and reserves its whole length again.
pub(crate) fn allocate(_file: &File, _start: u64, _len: u64) -> Result<(), Errno> {
    Err(Errno::OPNOTSUPP)
}

/// `sync` reports no errors, and does not flush the drive's cache.
pub(crate) fn sync_file_system(_directory: &File) -> io::Result<()> {
    Err(Errno::OPNOTSUPP.into())
}

pub(crate) fn evict(_file: &File, _start: u64, _len: u64) {}

pub(crate) fn disable_read_ahead(_file: &File) {}

pub(crate) fn send_file(
    _socket: BorrowedFd<'_>,
    _file: &File,
    _position: u64,
    _len: usize,
) -> Result<usize, Errno> {
    Err(Errno::OPNOTSUPP)
}

pub(crate) fn max_map_count() -> Option<usize> {
    None
}

pub(crate) fn page_table_bytes() -> Option<usize> {
    None
}

pub(crate) fn path_of(_file: &File) -> Option<PathBuf> {
    None
}

pub(crate) fn mapped_file(_address: usize) -> Option<PathBuf> {
    None
}
