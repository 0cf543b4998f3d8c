//! Removes `quorum-voters.crc` and `incomplete.crc` if 0.3.0 may have run last.
//!
//! After a rollback, it has rewritten those files and left their checksums.

use std::io;
use std::path::Path;

use super::loss_witness::has_field;
use crate::disk::Disk;
use crate::disk::state_file::trailer_path;
use crate::state_files::{INCOMPLETE, QUORUM_VOTERS, remove_durably, remove_from_logs};

pub(super) fn remove_stale(disk: &dyn Disk, root: &Path) -> io::Result<()> {
    if has_field(root, "cache.id") {
        return Ok(());
    }
    remove_durably(disk, root, &trailer_path(&QUORUM_VOTERS.path(root)))?;
    remove_from_logs(disk, root, |log| trailer_path(&INCOMPLETE.path(log)))
}
