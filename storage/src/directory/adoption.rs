//! Takes a data directory over from Apache Kafka or an earlier release.
//!
//! They rewrite state files and leave their detached trailers, compact logs without writing gap
//! witnesses, and leave `milena-synced` in a log that stops syncing its records.

use std::io;
use std::path::Path;

use super::names::parse_log_name;
use crate::disk::Disk;
use crate::disk::state_file::trailer_path;
use crate::environment::checkpoint_store::CheckpointStore;
use crate::repair::offset_comparison::mark_unconfirmed;
use crate::state_files::{INCOMPLETE, QUORUM_VOTERS, SYNCED};

/// Call it before a state file is read, and before the traces of the other program are replaced.
pub(super) fn adopt(disk: &dyn Disk, root: &Path, checkpoints: &CheckpointStore) -> io::Result<()> {
    remove_durably(disk, root, &trailer_path(&QUORUM_VOTERS.path(root)))?;
    for entry in disk.list(root)? {
        let Some((topic, partition)) = parse_log_name(&entry.name) else { continue };
        let log = root.join(&entry.name);
        // A failure recurs when the log is opened, and then concerns only that log.
        let _ = remove_durably(disk, &log, &trailer_path(&INCOMPLETE.path(&log)));
        if checkpoints.marks(topic, partition).first_dirty.is_some() {
            // Writing the first witnesses syncs the directory.
            mark_unconfirmed(disk, &log);
        }
    }
    Ok(())
}

/// Call it before the other program's loss witness is replaced.
pub(super) fn remove_synced_marks(disk: &dyn Disk, root: &Path) -> io::Result<()> {
    for entry in disk.list(root)?.iter().filter(|it| it.is_directory || it.is_link) {
        let log = root.join(&entry.name);
        // A failure recurs when the log is opened, and then concerns only that log.
        let _ = remove_durably(disk, &log, &SYNCED.path(&log));
    }
    Ok(())
}

fn remove_durably(disk: &dyn Disk, directory: &Path, file: &Path) -> io::Result<()> {
    if !file.is_file() {
        return Ok(());
    }
    disk.remove_file(file)?;
    disk.sync_directory(directory)
}
