//! Brings a data directory of any released format to the current one, before a log is opened.
//!
//! The stamp `milena-format` has the format of the directory's files. A start runs the [`STEPS`]
//! above it in order, and writes the stamp last. These rules make that safe:
//!
//! - A step recognizes old files by their content, and leaves current and damaged ones alone. So it
//!   can run again after a crash, or after the stamp was lost.
//! - The previous release reads what the steps write, and writes nothing that needs them. So the
//!   stamp stays true after a rollback.
//! - Releases up to 0.4.0 do write such files. A lock in `meta.properties` keeps them out, and the
//!   stamp counts only while the lock is there. 0.5.0 skips every line that 0.6.0 skips, so it is
//!   locked out only with 0.6.0, but its files are current.
//! - A directory of the previous release opens without any of these writes, as on a full disk.
//! - No step is ever removed.

mod detached_trailers;
mod loss_witness;
mod synced_marks;
mod trailers;

use std::io;
use std::path::Path;

use crate::disk::Disk;
use crate::error::OpenDirectoryError;
use crate::meta_guards::{FormatLock, Guards, raise_lock};
use crate::state_files::FORMAT_STAMP;

/// The format that this release writes. The previous one has no stamp, and does not read it. A
/// later release must not write a higher one while a rollback to this one is allowed.
const FORMAT: u32 = 7;

struct Step {
    /// The first format whose directories no longer need it.
    format: u32,
    run: fn(&dyn Disk, &Path) -> io::Result<()>,
    /// Whether the directory may be used after it has failed. The next start repeats it.
    can_wait: bool,
}

/// The first two decide by the loss witness, which the third changes.
const STEPS: [Step; 4] = [
    Step { format: 7, run: detached_trailers::remove_stale, can_wait: false },
    Step { format: 7, run: synced_marks::remove_stale, can_wait: false },
    Step { format: 7, run: loss_witness::convert, can_wait: false },
    Step { format: 7, run: trailers::add_missing, can_wait: true },
];

/// The steps that a locked directory needs.
#[must_use]
pub(crate) struct Migration {
    /// Its format, or 0 if that is unknown.
    from: u32,
}

impl Migration {
    /// Reads the stamp. Call it before any other file is read or written.
    ///
    /// # Errors
    /// Fails if the directory has a later format.
    pub(crate) fn plan(disk: &dyn Disk, root: &Path) -> Result<Self, OpenDirectoryError> {
        let stamp = FORMAT_STAMP.read(disk, root, |text| text.parse().ok()).ok().flatten();
        if let Some(found) = stamp.filter(|found| *found > FORMAT) {
            let path = root.to_owned();
            return Err(OpenDirectoryError::LaterFormat { path, found, supported: FORMAT });
        }
        Ok(Self { from: stamp.filter(|_| Guards::read(root).lock.is_some()).unwrap_or(0) })
    }

    /// Runs the steps. Call it once `meta.properties` is valid, and space has been freed.
    pub(crate) fn run(self, disk: &dyn Disk, root: &Path) -> io::Result<()> {
        if self.from == FORMAT {
            return Ok(());
        }
        let stamp = FORMAT_STAMP.path(root);
        if self.from == 0 && stamp.exists() {
            // The lock would make it count again. Writing the lock syncs the directory.
            disk.remove_file(&stamp)?;
        }
        let mut is_complete = raise_lock(disk, root, FormatLock::Migrated).is_ok();
        for step in STEPS.iter().filter(|step| step.format > self.from) {
            match (step.run)(disk, root) {
                Err(_) if step.can_wait => is_complete = false,
                result => result?,
            }
        }
        if is_complete {
            // On a full disk, the next start tries again.
            let _ = FORMAT_STAMP.replace(disk, root, &FORMAT.to_string());
        }
        Ok(())
    }
}
