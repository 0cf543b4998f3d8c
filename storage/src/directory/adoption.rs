//! Takes a data directory over from Apache Kafka or an earlier release.
//!
//! They rewrite state files and leave their detached trailers, and they compact logs without
//! writing gap witnesses.

use std::io;
use std::path::Path;

use super::names::parse_log_name;
use crate::disk::Disk;
use crate::disk::state_file::trailer_path;
use crate::environment::checkpoint_store::CheckpointStore;
use crate::log::evidence::INCOMPLETE;
use crate::repair::offset_comparison::mark_unconfirmed;

/// The broker's file with a detached trailer.
const QUORUM_VOTERS: &str = "quorum-voters";

/// Call it before a state file is read, and before the traces of the other program are replaced.
pub(super) fn adopt(disk: &dyn Disk, root: &Path, checkpoints: &CheckpointStore) -> io::Result<()> {
    remove_trailer(disk, root, QUORUM_VOTERS)?;
    for entry in disk.list(root)? {
        let Some((topic, partition)) = parse_log_name(&entry.name) else { continue };
        let log = root.join(&entry.name);
        // A failure recurs when the log is opened, and then concerns only that log.
        let _ = remove_trailer(disk, &log, INCOMPLETE);
        if checkpoints.marks(topic, partition).first_dirty.is_some() {
            // Writing the first witnesses syncs the directory.
            mark_unconfirmed(disk, &log);
        }
    }
    Ok(())
}

fn remove_trailer(disk: &dyn Disk, directory: &Path, name: &str) -> io::Result<()> {
    let trailer = trailer_path(&directory.join(name));
    if !trailer.is_file() {
        return Ok(());
    }
    disk.remove_file(&trailer)?;
    disk.sync_directory(directory)
}
