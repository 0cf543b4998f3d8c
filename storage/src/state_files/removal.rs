//! Removes state files that another program has outdated.

use std::io;
use std::path::{Path, PathBuf};

use crate::disk::Disk;

/// Removes a file from every log of a data directory, durably. `path_in` gives its path in a log.
pub(crate) fn remove_from_logs(
    disk: &dyn Disk,
    root: &Path,
    path_in: impl Fn(&Path) -> PathBuf,
) -> io::Result<()> {
    for entry in disk.list(root)?.iter().filter(|it| it.is_directory || it.is_link) {
        let log = root.join(&entry.name);
        // A failure recurs when the log is opened, and then concerns only that log.
        let _ = remove_durably(disk, &log, &path_in(&log));
    }
    Ok(())
}

pub(crate) fn remove_durably(disk: &dyn Disk, directory: &Path, file: &Path) -> io::Result<()> {
    if !file.is_file() {
        return Ok(());
    }
    disk.remove_file(file)?;
    disk.sync_directory(directory)
}
