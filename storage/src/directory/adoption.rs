//! Takes a data directory over from a program that keeps no marks, such as Apache Kafka.
//!
//! It has compacted logs without writing gap witnesses.

use std::io;
use std::path::Path;

use super::names::parse_log_name;
use crate::disk::Disk;
use crate::environment::checkpoint_store::CheckpointStore;
use crate::repair::offset_comparison::mark_unconfirmed;

/// Call it before the traces of the other program are replaced.
pub(super) fn adopt(disk: &dyn Disk, root: &Path, checkpoints: &CheckpointStore) -> io::Result<()> {
    for entry in disk.list(root)? {
        let Some((topic, partition)) = parse_log_name(&entry.name) else { continue };
        if checkpoints.marks(topic, partition).first_dirty.is_some() {
            // Writing the first witnesses syncs the directory.
            mark_unconfirmed(disk, &root.join(&entry.name));
        }
    }
    Ok(())
}
