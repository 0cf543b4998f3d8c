//! The calls on maps without Linux. Each one that is unsupported has a fallback in its caller, or
//! only saves time.

use std::ffi::c_int;
use std::fs::File;
use std::io;
use std::ops::Range;

#[cfg(not(target_vendor = "apple"))]
pub(crate) use libc::__errno_location as errno_location;
#[cfg(target_vendor = "apple")]
pub(crate) use libc::__error as errno_location;
use memmap2::MmapRaw;
use rustix::io::Errno;

/// On arm64, macOS reports every SIGBUS as one of alignment.
pub(crate) const PAGE_FAULT_CODES: [c_int; 3] =
    [libc::BUS_ADRERR, libc::BUS_OBJERR, libc::BUS_ADRALN];

pub(crate) fn populate(_raw: &MmapRaw, _start: usize, _len: usize) -> io::Result<()> {
    Err(Errno::OPNOTSUPP.into())
}

pub(crate) fn use_huge_pages(_raw: &MmapRaw) -> io::Result<()> {
    Err(Errno::OPNOTSUPP.into())
}

pub(crate) fn faults_read_huge_pages() -> bool {
    false
}

/// POSIX does not promise that a sync of a file includes the stores to its maps.
pub(crate) fn prepare_sync(raw: &MmapRaw) -> io::Result<()> {
    raw.flush()
}

/// So segments are written only with system calls, and need no [`prepare_sync`].
pub(crate) fn has_unified_cache(_file: &File) -> bool {
    false
}

pub(crate) fn start_write_back(_file: &File) {}

pub(crate) fn write_back(_file: &File) -> io::Result<()> {
    Err(Errno::OPNOTSUPP.into())
}

pub(crate) fn write_back_next(_: &File, _running: Range<u64>, _next: Range<u64>) -> io::Result<()> {
    Err(Errno::OPNOTSUPP.into())
}
