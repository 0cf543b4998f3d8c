//! Distinguishes unsupported system calls from failed ones.

use std::io;

use rustix::io::Errno;

/// Returns whether a system call is unsupported and needs a fallback: on an old kernel (ENOSYS, or
/// EINVAL for unknown flags), a file system (EOPNOTSUPP) or in a sandbox (EPERM). This does not
/// indicate a disk failure.
pub(crate) fn is_unsupported(error: &io::Error) -> bool {
    // ENOTSUP differs from EOPNOTSUPP on macOS.
    let codes = [Errno::NOSYS, Errno::INVAL, Errno::OPNOTSUPP, Errno::NOTSUP, Errno::PERM];
    Errno::from_io_error(error).is_some_and(|code| codes.contains(&code))
}
