//! A file of marks: a slot of two equal lines for each log.
//!
//! The lines are stored one after the other, so that a kill tears at most one, and the first valid
//! one counts. A free slot is all zeros. The file grows by a page at a time.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use milena_protocol::partition::TopicIdPartition;

use super::mark::LogMark;
use crate::disk::map::lines::{LINE_BYTES, Line, MappedLines};
use crate::disk::map::system_page_bytes;
use crate::disk::{Disk, OpenMode};

const SLOT_BYTES: usize = 2 * LINE_BYTES;
/// The number of slots in the smallest page.
pub(super) const PAGE_SLOTS: usize = 4096 / SLOT_BYTES;
/// Logs beyond this number have no marks.
pub(super) const MAX_SLOTS: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct MarkTable {
    path: PathBuf,
    file: File,
    lines: MappedLines,
    /// Binds the lines to a format version, a directory, and possibly a run of the kernel.
    seed: u32,
}

impl MarkTable {
    /// Opens or creates the file.
    pub(super) fn open(disk: &dyn Disk, path: PathBuf, seed: u32) -> io::Result<Self> {
        let file = match disk.open(&path, OpenMode::Write) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                disk.open(&path, OpenMode::CreateNew)?
            }
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                return Err(io::Error::new(error.kind(), format!("{}: {error}", path.display())));
            }
            opened => opened?,
        };
        Ok(Self { lines: MappedLines::open(&file, 2 * MAX_SLOTS)?, path, file, seed })
    }

    /// The number of whole slots in the file.
    pub(super) fn slot_count(&self) -> io::Result<usize> {
        Ok((self.file.metadata()?.len() / SLOT_BYTES as u64).min(MAX_SLOTS as u64) as usize)
    }

    /// Adds free slots until the file has `count`. They are written, not only allocated, so that a
    /// later sync changes no metadata of the file system. It adds whole pages, so that no system
    /// call writes to a page that has been stored to: see `disk/map/coherence.rs`.
    pub(super) fn grow_to(&self, disk: &dyn Disk, count: usize) -> io::Result<()> {
        let (mut slots, page_slots) = (self.slot_count()?, system_page_bytes() / SLOT_BYTES);
        while slots < count {
            let added = page_slots - slots % page_slots;
            disk.write_at(&self.file, &vec![0; added * SLOT_BYTES], (slots * SLOT_BYTES) as u64)?;
            slots += added;
        }
        Ok(())
    }

    pub(super) fn load(&self, slot: usize) -> Option<(TopicIdPartition, LogMark)> {
        let decode = |line| LogMark::decode(&self.lines.load(line), self.seed);
        decode(2 * slot).or_else(|| decode(2 * slot + 1))
    }

    #[inline]
    pub(super) fn store(&self, slot: usize, log: TopicIdPartition, mark: &LogMark) {
        self.store_lines(slot, &mark.encode(log, self.seed));
    }

    pub(super) fn touch(&self, slot: usize) {
        self.lines.touch(2 * slot);
    }

    pub(super) fn clear(&self, slot: usize) {
        self.store_lines(slot, &[0; LINE_BYTES]);
    }

    #[inline]
    fn store_lines(&self, slot: usize, line: &Line) {
        self.lines.store(2 * slot, line);
        self.lines.store(2 * slot + 1, line);
    }

    pub(super) fn sync(&self, disk: &dyn Disk) -> io::Result<()> {
        self.lines.prepare_sync()?;
        disk.sync_data(&self.file)
    }

    /// Removes the file if stores have stopped reaching it, as on a full copy-on-write file system:
    /// a mark that cannot be lowered would become false. Returns whether it is gone now.
    pub(super) fn remove_if_faulted(&self, disk: &dyn Disk) -> io::Result<bool> {
        if self.lines.is_intact() {
            return Ok(false);
        }
        if let Some(directory) = self.path.parent().filter(|_| self.path.exists()) {
            disk.remove_file(&self.path)?;
            disk.sync_directory(directory)?;
        }
        Ok(true)
    }
}

/// Reads the marks of a file without mapping it.
pub(super) fn read_table(path: &Path, seed: u32) -> io::Result<HashMap<TopicIdPartition, LogMark>> {
    let mut bytes = Vec::new();
    File::open(path)?.take((MAX_SLOTS * SLOT_BYTES) as u64).read_to_end(&mut bytes)?;
    let first_valid = |slot: &[Line]| slot.iter().find_map(|line| LogMark::decode(line, seed));
    Ok(bytes.as_chunks().0.chunks(2).filter_map(first_valid).collect())
}
