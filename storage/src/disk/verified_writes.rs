//! Writes bytes that the page cache may already show, and reads them back from the disk.
//!
//! When a write-back fails, the kernel reports it once and marks the pages clean. Reads then return
//! bytes that the disk lacks, and later syncs succeed without writing them ("Can Applications
//! Recover from fsync Failures?", ATC 2020). Only a new write makes the kernel try again.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;

use super::aligned::{MAX_SECTOR_BYTES, sector_aligned};
use super::operations::Disk;
use super::platform;
use super::unsupported::is_unsupported;

/// The largest folio of the page cache, which is kept or dropped as a whole.
const FOLIO_BYTES: u64 = 2 << 20;

/// Splits a range of a file at the boundaries of folios.
pub(crate) fn pieces(Range { start, end }: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let folios = (start - start % FOLIO_BYTES..end).step_by(FOLIO_BYTES as usize);
    folios.map(move |at| at.max(start)..end.min(at + FOLIO_BYTES)).filter(|it| !it.is_empty())
}

/// A file whose writes are verified. They take one of the [`pieces`] each, and are durable after
/// the file's next sync.
pub(crate) struct VerifiedWriter<'a> {
    disk: &'a dyn Disk,
    file: &'a File,
    direct: Option<File>,
    scratch: Vec<u8>,
}

impl<'a> VerifiedWriter<'a> {
    /// Wraps `file`, which was opened for writing as `path`.
    pub(crate) fn new(disk: &'a dyn Disk, file: &'a File, path: &Path) -> Self {
        // Another file may have the name by now.
        let inode = |file: &File| file.metadata().ok().map(|it| (it.dev(), it.ino()));
        let direct = disk.open_direct(path).ok().filter(|direct| inode(direct) == inode(file));
        Self { disk, file, direct, scratch: Vec::new() }
    }

    /// Writes bytes that nothing else writes to, in whichever way reaches the disk.
    pub(crate) fn write(&mut self, bytes: &[u8], position: u64) -> io::Result<()> {
        if self.try_write(bytes, position)? { Ok(()) } else { self.force(bytes, position) }
    }

    /// Writes through the page cache, and returns whether the disk has the bytes now.
    pub(crate) fn try_write(&mut self, bytes: &[u8], position: u64) -> io::Result<bool> {
        match self.disk.write_at(self.file, bytes, position) {
            Ok(()) => self.is_on_disk(bytes, position),
            // A copy-on-write file system needs space even for bytes that it has.
            Err(error) if is_full(&error) && self.is_on_disk(bytes, position)? => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Returns whether the disk has `bytes` at a position, once pending writes are done.
    pub(crate) fn is_on_disk(&mut self, bytes: &[u8], position: u64) -> io::Result<bool> {
        let skipped = (position % MAX_SECTOR_BYTES as u64) as usize;
        let (start, wanted) = (position - skipped as u64, skipped..skipped + bytes.len());
        let found = sector_aligned(&mut self.scratch, wanted.end);
        let read = match self.direct.as_ref().map(|direct| direct.read_at(found, start)) {
            Some(Ok(count)) => Ok(count),
            Some(Err(error)) if !is_unsupported(&error) => Err(error),
            _ => {
                self.direct = None;
                self.disk.sync_data(self.file).map_err(not_stored)?;
                // Pages that stay, because they are mapped, were at least written again.
                platform::evict(self.file, start, found.len() as u64);
                let target = found.get_mut(wanted.clone()).unwrap_or_default();
                self.file.read_exact_at(target, position).map(|()| wanted.end)
            }
        };
        // A block that cannot be read needs a write too.
        Ok(read.is_ok_and(|count| count >= wanted.end) && found.get(wanted) == Some(bytes))
    }

    /// Writes past the page cache, whose state may keep a write from taking effect. The whole folio
    /// is written, so nothing else may change the file meanwhile.
    pub(crate) fn force(&mut self, bytes: &[u8], position: u64) -> io::Result<()> {
        if let Some(direct) = &self.direct {
            let (len, start) = (self.file.metadata()?.len(), position - position % FOLIO_BYTES);
            let present = len.saturating_sub(start).min(FOLIO_BYTES) as usize;
            let changed = (position - start) as usize..(position - start) as usize + bytes.len();
            let folio = sector_aligned(&mut self.scratch, present.max(changed.end));
            self.file.read_exact_at(folio.split_at_mut(present).0, start)?;
            folio.get_mut(changed).ok_or(io::ErrorKind::InvalidInput)?.copy_from_slice(bytes);
            let len = len.max(position + bytes.len() as u64);
            self.disk.write_at(direct, folio, start)?;
            if start + folio.len() as u64 > len {
                self.disk.set_len(self.file, len)?;
            }
        } else {
            self.disk.write_at(self.file, bytes, position)?;
        }
        match self.is_on_disk(bytes, position)? {
            true => Ok(()),
            false => Err(not_stored(io::Error::other(format!("byte {position} reads back wrong")))),
        }
    }
}

/// Returns whether a write failed for lack of space.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Drops the error's code, so that it never counts as transient.
fn not_stored(error: io::Error) -> io::Error {
    io::Error::other(format!("the disk has not stored a write: {error}"))
}
