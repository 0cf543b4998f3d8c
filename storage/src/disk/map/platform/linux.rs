//! Linux's calls on maps and on the page cache.

use std::ffi::c_int;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd as _;

pub(crate) use libc::__errno_location as errno_location;
use memmap2::{Advice, MmapRaw};

use crate::disk::platform::file_systems::{BTRFS, EXT4, OVERLAY, TMPFS, XFS, identify_file};
use crate::disk::platform::kernel_version;

/// The codes of a SIGBUS for a page that a mapped file cannot provide.
pub(crate) const PAGE_FAULT_CODES: [c_int; 3] =
    [libc::BUS_ADRERR, libc::BUS_OBJERR, libc::BUS_MCEERR_AR];

/// `struct fiemap`: a start, a length, and four 32-bit fields for flags and counts.
type ExtentQuery = [u64; 4];

/// Reads the pages of a range and maps them. Blocks.
#[inline]
pub(crate) fn populate(raw: &MmapRaw, start: usize, len: usize) -> io::Result<()> {
    raw.advise_range(Advice::PopulateRead, start, len)
}

pub(crate) fn use_huge_pages(raw: &MmapRaw) -> io::Result<()> {
    raw.advise(Advice::HugePage)
}

/// Whether [`use_huge_pages`] makes a fault read a whole huge page, which it does since Linux 5.18.
pub(crate) fn faults_read_huge_pages() -> bool {
    kernel_version::is_at_least((5, 18))
}

/// Makes the next sync of a file include the stores to its map, which on Linux it always does.
#[inline]
pub(crate) fn prepare_sync(_raw: &MmapRaw) -> io::Result<()> {
    Ok(())
}

/// Whether the maps of a writable file and its system calls are known to use the same pages.
pub(crate) fn has_unified_cache(file: &File) -> bool {
    match identify_file(file, &[EXT4, XFS, BTRFS, TMPFS, OVERLAY]) {
        // An overlay uses the pages of its upper layer, whose type it hides. No share has extents.
        Ok(Some(OVERLAY)) => reports_extents(file),
        Ok(Some(_)) => true,
        Ok(None) | Err(_) => false,
    }
}

fn reports_extents(file: &File) -> bool {
    // `FS_IOC_FIEMAP`.
    let request = libc::_IOWR::<ExtentQuery>(u32::from(b'f'), 11);
    let mut query: ExtentQuery = [0, 1, 0, 0];
    // SAFETY: the query requests no extents, so the kernel writes only to the query itself.
    unsafe { libc::ioctl(file.as_raw_fd(), request, &raw mut query) == 0 }
}

/// Has the kernel begin to write a file's dirty pages. Only a later sync reports the outcome.
pub(crate) fn start_write_back(file: &File) {
    // SAFETY: the call takes no pointer, and `file` keeps the descriptor open.
    unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
}

/// Writes a file's dirty pages and waits for them, without a journal commit or a cache flush.
pub(crate) fn write_back(file: &File) -> io::Result<()> {
    let flags = libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    // SAFETY: the call takes no pointer, and `file` keeps the descriptor open.
    match unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, flags) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Has the kernel begin to write the dirty pages in `next`, and waits for those in `running`.
/// A later sync does not report a failure again.
pub(crate) fn write_back_next(
    file: &File,
    running: Range<u64>,
    next: Range<u64>,
) -> io::Result<()> {
    let steps = [(next, libc::SYNC_FILE_RANGE_WRITE), (running, libc::SYNC_FILE_RANGE_WAIT_AFTER)];
    // A length of 0 would mean the rest of the file.
    for (range, flags) in steps.into_iter().filter(|(range, _)| !range.is_empty()) {
        let (start, len) = (range.start.cast_signed(), (range.end - range.start).cast_signed());
        // SAFETY: the call takes no pointer, and `file` keeps the descriptor open.
        if unsafe { libc::sync_file_range(file.as_raw_fd(), start, len, flags) } != 0 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}
