//! Adds the trailer to the state files that releases up to 0.3.0 wrote without one.
//!
//! Later releases have rewritten only those that changed, so a directory of any format may have
//! some. Until a file is converted it counts as damaged, and its owner assumes the cautious value.

use std::io;
use std::path::Path;

use crate::disk::Disk;
use crate::disk::checkpoint::DurabilityLevel;
use crate::disk::state_file::is_plain_text;
use crate::state_files::{
    DIRECTORY_MOVES, MOVED_FROM, MOVING_FROM, REACHED_OFFSET, StateFile, WISHED_DIRECTORIES,
};

/// Converts all files that it can, and returns the first error.
pub(super) fn add_missing(disk: &dyn Disk, root: &Path) -> io::Result<()> {
    let mut result = add_to(disk, root, &[WISHED_DIRECTORIES, DIRECTORY_MOVES]);
    // Future and stray logs too.
    let entries = disk.list(root)?;
    let logs = entries.iter().filter(|it| (it.is_directory || it.is_link) && it.name.contains('-'));
    for log in logs {
        let files = [REACHED_OFFSET, MOVING_FROM, MOVED_FROM];
        result = result.and(add_to(disk, &root.join(&log.name), &files));
    }
    result
}

fn add_to(disk: &dyn Disk, directory: &Path, files: &[StateFile]) -> io::Result<()> {
    // A link may lead to a disk that is not mounted yet.
    if !directory.metadata()?.is_dir() {
        return Ok(());
    }
    for file in files {
        let path = file.path(directory);
        let bytes = match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            read => read?,
        };
        // An empty file is what a crash leaves in every format.
        if let Some(text) = str::from_utf8(&bytes).ok().filter(|it| !it.is_empty())
            && is_plain_text(text)
        {
            file.frame.replace(disk, &path, text, DurabilityLevel::PowerLoss)?;
        }
    }
    Ok(())
}
