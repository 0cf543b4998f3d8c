//! Removes the files `milena-synced` if a release up to 0.4.0 may have run last.
//!
//! After a rollback, it has left them in logs that stopped syncing their records.

use std::io;
use std::path::Path;

use super::loss_witness::has_field;
use crate::disk::Disk;
use crate::state_files::{SYNCED, remove_from_logs};

pub(super) fn remove_stale(disk: &dyn Disk, root: &Path) -> io::Result<()> {
    if has_field(root, "synced.marks") {
        return Ok(());
    }
    remove_from_logs(disk, root, |log| SYNCED.path(log))
}
