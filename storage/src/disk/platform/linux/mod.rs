//! Linux's calls on files.

pub(crate) mod file_systems;
pub(crate) mod kernel_version;
mod mounts;

use std::fs::{self, File, OpenOptions};
use std::io;
use std::num::NonZero;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use rustix::fs::{Advice, AtFlags, FallocateFlags, StatxFlags, fadvise};
use rustix::io::Errno;

use self::file_systems::{EXT4, XFS, identify};
pub(crate) use self::mounts::{boot_id, file_system_id, unique_mount_id};

/// The flag of `open` that keeps reads from updating the access time.
pub(crate) const NO_ACCESS_TIME: i32 = libc::O_NOATIME;

/// The file systems on which direct writes are tested: ext4 and XFS.
const DIRECT_FILE_SYSTEMS: [u32; 2] = [EXT4, XFS];

/// Whether `syncfs` reports writeback errors, which it does since Linux 5.8.
static SYNCFS_REPORTS_ERRORS: LazyLock<bool> =
    LazyLock::new(|| kernel_version::is_at_least((5, 8)));

/// Opens a file for reads and writes that bypass the page cache.
pub(crate) fn open_direct(path: &Path) -> io::Result<File> {
    if identify(path, &DIRECT_FILE_SYSTEMS)?.is_none() {
        return Err(Errno::OPNOTSUPP.into());
    }
    OpenOptions::new().read(true).write(true).custom_flags(libc::O_DIRECT).open(path)
}

/// Opens a file for reads that bypass the page cache, on any file system that permits it.
pub(crate) fn open_direct_to_read(path: &Path) -> Option<File> {
    File::options().read(true).custom_flags(libc::O_DIRECT).open(path).ok()
}

/// Returns the alignment that a file's direct I/O needs, if the kernel reports it.
pub(crate) fn direct_alignment(file: &File) -> Option<usize> {
    let stat = rustix::fs::statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).ok()?;
    Some(stat.stx_dio_offset_align.max(stat.stx_dio_mem_align) as usize)
}

/// Copies up to `len` bytes to the same position of another file, within the kernel.
pub(crate) fn copy_range(
    from: &File,
    to: &File,
    position: u64,
    len: usize,
) -> Result<usize, Errno> {
    let (mut read_at, mut write_at) = (position, position);
    rustix::fs::copy_file_range(from, Some(&mut read_at), to, Some(&mut write_at), len)
}

/// Allocates blocks without writing them.
pub(crate) fn allocate(file: &File, start: u64, len: u64) -> Result<(), Errno> {
    rustix::fs::fallocate(file, FallocateFlags::empty(), start, len)
}

/// Syncs the file system of a directory. Unsupported unless the call reports failed writes.
pub(crate) fn sync_file_system(directory: &File) -> io::Result<()> {
    if !*SYNCFS_REPORTS_ERRORS {
        return Err(Errno::OPNOTSUPP.into());
    }
    Ok(rustix::fs::syncfs(directory)?)
}

/// Drops the clean, unmapped pages of a range from the page cache. Best effort.
pub(crate) fn evict(file: &File, start: u64, len: u64) {
    let _ = fadvise(file, start, NonZero::new(len), Advice::DontNeed);
}

/// Turns read-ahead off for a descriptor. Best effort.
pub(crate) fn disable_read_ahead(file: &File) {
    let _ = fadvise(file, 0, None, Advice::Random);
}

/// Queues a file's pages in a socket, and returns the number of bytes.
#[inline]
pub(crate) fn send_file(
    socket: BorrowedFd<'_>,
    file: &File,
    mut position: u64,
    len: usize,
) -> Result<usize, Errno> {
    rustix::fs::sendfile(socket, file, Some(&mut position), len)
}

/// Returns the limit on the mappings of a process.
pub(crate) fn max_map_count() -> Option<usize> {
    fs::read_to_string("/proc/sys/vm/max_map_count").ok()?.trim().parse().ok()
}

/// Returns the size of this process's page tables.
pub(crate) fn page_table_bytes() -> Option<usize> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let value = status.lines().find_map(|line| line.strip_prefix("VmPTE:"))?;
    value.split_whitespace().next()?.parse::<usize>().ok()?.checked_mul(1024)
}

pub(crate) fn path_of(file: &File) -> Option<PathBuf> {
    fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd())).ok()
}

/// Returns the path of the file that is mapped at an address.
pub(crate) fn mapped_file(address: usize) -> Option<PathBuf> {
    fs::read_to_string("/proc/self/maps").ok()?.lines().find_map(|line| {
        let mut bounds = line.split(['-', ' ']).map(|hex| usize::from_str_radix(hex, 16).ok());
        let (range, path) = (bounds.next()??..bounds.next()??, line.get(line.find('/')?..)?);
        range.contains(&address).then(|| path.into())
    })
}
