//! Queries of POSIX about the process and its machine, which need unsafe code.

use std::fs::File;
use std::os::fd::{FromRawFd as _, RawFd};
use std::{io, mem, ptr};

/// Returns the memory of the machine, in bytes.
pub fn physical_memory_bytes() -> Option<usize> {
    // SAFETY: no preconditions.
    let query = |name| usize::try_from(unsafe { libc::sysconf(name) }).ok();
    query(libc::_SC_PHYS_PAGES)?.checked_mul(query(libc::_SC_PAGESIZE)?)
}

/// Returns whether the process ignores a signal, as under `nohup`.
pub fn is_signal_ignored(signal: i32) -> bool {
    // SAFETY: all zeros are a valid `sigaction`. Without a new action, the call only fills it.
    unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        libc::sigaction(signal, ptr::null(), &raw mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}

/// Returns a copy of an inherited descriptor, which child processes do not inherit.
///
/// # Errors
/// If it is not open, or no descriptor is left.
pub fn duplicate_descriptor(descriptor: RawFd) -> io::Result<File> {
    // SAFETY: the call takes no pointer, and leaves `descriptor` as it is.
    match unsafe { libc::fcntl(descriptor, libc::F_DUPFD_CLOEXEC, 0) } {
        -1 => Err(io::Error::last_os_error()),
        // SAFETY: the copy is open, and has no other owner.
        copy => Ok(unsafe { File::from_raw_fd(copy) }),
    }
}
