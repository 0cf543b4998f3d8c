//! Small files that name the write buffer or sync journal that the next process must find.
//!
//! Both come and go with the load, so without a witness a deleted one would go unnoticed, and so
//! would one from an earlier run. A witness is written once its file is durable and before that
//! holds records, and is removed first. ext4 and XFS persist a directory's changes in order.

use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::path::Path;

use crate::disk::Disk;
use crate::disk::checkpoint::{self, DurabilityLevel};

/// The name of a witness. Patterns such as `write-buffer*` must not match it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FileWitness(&'static str);

impl FileWitness {
    pub(crate) const BUFFER: Self = Self("loss-witness-writes");
    pub(crate) const JOURNAL: Self = Self("loss-witness-syncs");

    /// Returns a random id for a new file.
    pub(crate) fn new_id() -> u64 {
        RandomState::new().hash_one(0_u8)
    }

    pub(crate) fn write(self, disk: &dyn Disk, root: &Path, id: u64) -> io::Result<()> {
        let (path, text) = (root.join(self.0), format_id(id));
        checkpoint::replace_atomically(disk, &path, text.as_bytes(), DurabilityLevel::PowerLoss)
    }

    pub(crate) fn exists(self, root: &Path) -> bool {
        root.join(self.0).exists()
    }

    /// Whether the witness exists, and names a file other than the one with the id `found`.
    pub(crate) fn contradicts(self, root: &Path, found: Option<u64>) -> io::Result<bool> {
        match std::fs::read(root.join(self.0)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            read => Ok(Some(read?) != found.map(|id| format_id(id).into_bytes())),
        }
    }

    pub(crate) fn remove(self, disk: &dyn Disk, root: &Path) -> io::Result<()> {
        disk.remove_if_present(&root.join(self.0))
    }
}

fn format_id(id: u64) -> String {
    format!("{id:016x}\n")
}
