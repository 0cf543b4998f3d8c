//! Why a data directory or a single log is offline.

use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::Access;
use rustix::io::Errno;

/// The extent of a storage failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureScope {
    /// A data directory with all of its logs.
    Directory,
    /// One log. The other logs of its directory are not affected.
    Log,
}

/// The failure that took a data directory or a log offline until it is opened again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageFailure {
    /// Whether a directory or a single log is offline.
    pub scope: FailureScope,
    /// The data directory, or the file or directory of the log.
    pub path: PathBuf,
    /// The operation that failed, such as `write a batch`.
    pub operation: &'static str,
    /// The error, with the file if that is known.
    pub cause: String,
}

/// Describes an error in a data directory. The kernel does not report which path lacks a
/// permission, so this looks it up.
pub(crate) fn describe_cause(root: &Path, error: &io::Error) -> String {
    let is_denied = Errno::from_io_error(error) == Some(Errno::ACCESS);
    match is_denied.then(|| find_inaccessible(root)).flatten() {
        Some(path) => format!("{}: {error}", path.display()),
        None => error.to_string(),
    }
}

/// The first path that this process may not read and write: `root`, a log in it, or a file in one
/// of them.
pub(crate) fn find_inaccessible(root: &Path) -> Option<PathBuf> {
    if is_denied(root, Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK) {
        return Some(root.to_owned());
    }
    std::fs::read_dir(root).ok()?.flatten().find_map(|entry| {
        let path = entry.path();
        if !path.is_dir() {
            return is_denied(&path, Access::READ_OK | Access::WRITE_OK).then_some(path);
        }
        // Skip `lost+found`, and links, which could form a cycle.
        let is_log = entry.file_name().to_string_lossy().contains('-') && !path.is_symlink();
        is_log.then(|| find_inaccessible(&path)).flatten()
    })
}

fn is_denied(path: &Path, access: Access) -> bool {
    rustix::fs::access(path, access) == Err(Errno::ACCESS)
}
