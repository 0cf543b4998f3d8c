//! Small files that name the write buffer or sync journal that the next process must find.
//!
//! Both come and go with the load, so without a witness a deleted one would go unnoticed, and so
//! would one from an earlier run. A witness is written once its file is durable and before that
//! holds records, and is removed first. ext4 and XFS persist a directory's changes in order.
//!
//! While there is a witness, a guard in `meta.properties` keeps Apache Kafka out.

use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::path::Path;

use crate::disk::Disk;
use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::disk::state_file::is_same_id;
use crate::disk::verified_writes::is_full;
use crate::meta_guards::{begin_change, set_fast_writes_guard};
use crate::state_files;

/// The name of a witness. Patterns such as `write-buffer*` must not match it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileWitness(&'static str);

impl FileWitness {
    pub(crate) const BUFFER: Self = Self(state_files::BUFFER_WITNESS.name);
    pub(crate) const JOURNAL: Self = Self(state_files::JOURNAL_WITNESS.name);

    pub(crate) fn new_id() -> u64 {
        RandomState::new().hash_one(0_u8)
    }

    pub(crate) fn write(self, disk: &dyn Disk, root: &Path, id: u64) -> io::Result<()> {
        let (path, text) = (root.join(self.0), format_id(id));
        let _changing = begin_change(root)?;
        checkpoint::replace_atomically(disk, &path, text.as_bytes(), DurabilityLevel::PowerLoss)?;
        set_fast_writes_guard(disk, root, true)
    }

    pub(crate) fn exists(self, root: &Path) -> bool {
        root.join(self.0).exists()
    }

    /// Whether the witness exists, and there is no file with the id `found` that it may name. A
    /// damaged witness may name any.
    pub(crate) fn contradicts(self, root: &Path, found: Option<u64>) -> io::Result<bool> {
        let text = match std::fs::read(root.join(self.0)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            read => read?,
        };
        let is_id = |id: &[u8]| id.len() == 16 && id.iter().all(u8::is_ascii_hexdigit);
        let is_intact = text.strip_suffix(b"\n").is_some_and(is_id);
        Ok(found.is_none_or(|id| is_intact && !is_same_id(&text, format_id(id).as_bytes())))
    }

    pub(crate) fn remove(self, disk: &dyn Disk, root: &Path) -> io::Result<()> {
        let other = if self == Self::BUFFER { Self::JOURNAL } else { Self::BUFFER };
        let _changing = begin_change(root)?;
        if !other.exists(root) {
            // Cutting a shared block needs space. The next start removes a guard that stays.
            set_fast_writes_guard(disk, root, false)
                .or_else(|it| if is_full(&it) { Ok(()) } else { Err(it) })?;
        }
        disk.remove_if_present(&root.join(self.0))
    }
}

fn format_id(id: u64) -> String {
    format!("{id:016x}\n")
}
