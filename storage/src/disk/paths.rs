//! Paths that may be symbolic links, or may be taken already.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use super::operations::{Disk, OpenMode};

/// Returns an error that names the target if `path` is a dangling symbolic link.
pub(crate) fn broken_link(path: &Path) -> Option<io::Error> {
    let target = std::fs::read_link(path).ok()?;
    let cause = std::fs::metadata(path).err()?;
    Some(io::Error::other(format!(
        "the symbolic link to {} cannot be followed: {cause}. Restore or mount its target, or \
         remove the link and restart the node",
        target.display()
    )))
}

/// Creates the file of an empty segment. An existing file is taken over only if it is empty.
pub(crate) fn create_segment_file(disk: &dyn Disk, path: &Path) -> io::Result<File> {
    match disk.open(path, OpenMode::CreateNew) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            let file = disk.open(path, OpenMode::Write)?;
            if file.metadata()?.len() == 0 {
                return Ok(file);
            }
            Err(io::Error::other(format!(
                "{} exists and is not part of the open log; it is left as it is. Restart the node \
                 to load it",
                path.display()
            )))
        }
        created => created,
    }
}

/// Returns `path` with a suffix after its extension.
pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// Returns `path` with a suffix, and with a number before the suffix if that name is taken.
pub(crate) fn unused_name(path: &Path, suffix: &str) -> PathBuf {
    let named = |infix: &str| with_suffix(path, &format!("{infix}{suffix}"));
    let mut name = named("");
    let mut number = 0u64;
    while std::fs::symlink_metadata(&name).is_ok() {
        number += 1;
        name = named(&format!(".{number}"));
    }
    name
}
