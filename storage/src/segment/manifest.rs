//! `milena-segments`: the sealed segments that a log must have.
//!
//! Compaction leaves gaps and retention removes first segments, so the remaining files do not show
//! that a segment was emptied, shortened or deleted. Each line, `BASE LAST_OFFSET BYTES CRC`,
//! says that a batch of the log ends at `LAST_OFFSET`. The last line for a base offset counts.
//!
//! A line is appended, without a sync, when a segment is sealed. It is removed durably before its
//! batch is. So after a crash lines may be missing, but none is wrong.
//!
//! Apache Kafka changes segments without updating the file. When it opens a log it removes leftover
//! `.deleted` files, so the manifest counts only while an empty file with such a name,
//! [`GUARD_NAME`], is still there.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;

use milena_protocol::ids::Offset;
use parking_lot::Mutex;

use crate::disk::{DirectoryEntry, Disk, OpenMode, small_file};
use crate::environment::DirectoryEnvironment;
use crate::error::StorageError;
use crate::state_files;

pub(crate) const FILE_NAME: &str = state_files::SEGMENT_MANIFEST.name;
/// A name without an offset that Apache Kafka removes.
pub(crate) const GUARD_NAME: &str = state_files::MANIFEST_GUARD.name;
const TEMPORARY_NAME: &str = "milena-segments.tmp";
/// Lines have one length, so that a damaged one does not affect the others.
const LINE_BYTES: usize = 62;

/// A sealed segment that has batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ManifestEntry {
    pub(crate) base_offset: Offset,
    pub(crate) last_offset: Offset,
    /// Its size. Another size is a reason for a scan, not yet damage.
    pub(crate) bytes: u64,
}

impl ManifestEntry {
    fn render(&self) -> String {
        let fields =
            format!("{:020} {:020} {:010}", self.base_offset.0, self.last_offset.0, self.bytes);
        format!("{fields} {:08x}\n", crc32fast::hash(fields.as_bytes()))
    }

    fn parse(line: &[u8]) -> Option<Self> {
        let mut fields = std::str::from_utf8(line).ok()?.split(' ');
        let entry = Self {
            base_offset: Offset(fields.next()?.parse().ok()?),
            last_offset: Offset(fields.next()?.parse().ok()?),
            bytes: fields.next()?.parse().ok()?,
        };
        (entry.render().as_bytes() == line).then_some(entry)
    }
}

/// Entries by base offset.
pub(crate) type ManifestEntries = BTreeMap<Offset, ManifestEntry>;

/// The manifest of one log.
#[derive(Debug, Default)]
pub(crate) struct SegmentManifest {
    /// Never held during a sync, because a roll waits for it.
    content: Mutex<Content>,
    /// Whether the log had a manifest without damage when it was opened.
    pub(crate) was_intact: bool,
}

#[derive(Debug, Default)]
struct Content {
    entries: ManifestEntries,
    file_bytes: u64,
    /// A write has failed, so the file lacks entries.
    is_file_behind: bool,
}

impl SegmentManifest {
    /// Reads the manifest of a directory that has these files. An unreadable one counts as empty.
    pub(crate) fn read(directory: &Path, files: &[DirectoryEntry]) -> Option<Self> {
        let has = |name: &str| files.iter().any(|file| file.name == name);
        if !has(FILE_NAME) || !has(GUARD_NAME) {
            return None;
        }
        let bytes = small_file::read(&directory.join(FILE_NAME)).ok()?;
        let lines = bytes.chunks(LINE_BYTES).map(ManifestEntry::parse);
        let was_intact = lines.clone().all(|entry| entry.is_some());
        let entries = lines.flatten().map(|entry| (entry.base_offset, entry)).collect();
        let file_bytes = (bytes.len() - bytes.len() % LINE_BYTES) as u64;
        let content = Mutex::new(Content { entries, file_bytes, is_file_behind: false });
        Some(Self { content, was_intact })
    }

    /// As [`read`](Self::read), and removes a manifest that does not count.
    pub(crate) fn open(
        disk: &dyn Disk,
        directory: &Path,
        files: &[DirectoryEntry],
    ) -> io::Result<Self> {
        let manifest = Self::read(directory, files);
        if manifest.is_none() {
            remove(disk, directory, files)?;
        }
        Ok(manifest.unwrap_or_default())
    }

    pub(crate) fn entries(&self) -> ManifestEntries {
        self.content.lock().entries.clone()
    }

    /// Whether a listed batch ends within these offsets.
    pub(crate) fn has_batch_in(&self, offsets: &Range<Offset>) -> bool {
        let content = self.content.lock();
        content.entries.range(..offsets.end).any(|(_, it)| offsets.contains(&it.last_offset))
    }

    /// Adds entries without a sync. On a full disk they are written with the next ones.
    pub(crate) fn append(
        &self,
        environment: &DirectoryEnvironment,
        directory: &Path,
        added: &[ManifestEntry],
    ) -> Result<(), StorageError> {
        if added.is_empty() {
            return Ok(());
        }
        let mut content = self.content.lock();
        content.entries.extend(added.iter().map(|entry| (entry.base_offset, *entry)));
        let text =
            if content.is_file_behind { render(content.entries.values()) } else { render(added) };
        let (disk, position) = (&*environment.disk, content.file_bytes);
        let write = || {
            let mode = if position == 0 { OpenMode::Replace } else { OpenMode::Write };
            disk.write_at(
                &disk.open(&directory.join(FILE_NAME), mode)?,
                text.as_bytes(),
                position,
            )?;
            if position == 0 { create_guard(disk, directory) } else { Ok(()) }
        };
        let written = write();
        content.is_file_behind = written.is_err();
        match written {
            Ok(()) => content.file_bytes += text.len() as u64,
            // The file was deleted, and the next call writes a new one.
            Err(error) if error.kind() == io::ErrorKind::NotFound => content.file_bytes = 0,
            failed => ignore_transient(environment.check_io("list a sealed segment", failed))?,
        }
        Ok(())
    }

    /// Changes the entries durably. If the disk is full the file is removed instead, because
    /// retention must go on. The caller holds the log's `replacing` lock.
    pub(crate) fn update(
        &self,
        environment: &DirectoryEnvironment,
        directory: &Path,
        change: impl FnOnce(&mut ManifestEntries),
    ) -> Result<(), StorageError> {
        const OPERATION: &str = "write the segment list";
        let entries = {
            let mut content = self.content.lock();
            let before = content.entries.clone();
            change(&mut content.entries);
            if content.entries == before && !content.is_file_behind {
                return Ok(());
            }
            content.entries.clone()
        };
        let disk = &*environment.disk;
        match environment.check_io(OPERATION, self.replace_file(disk, directory, &entries)) {
            Err(error) if error.is_transient() => {
                let mut content = self.content.lock();
                environment
                    .check_io(OPERATION, disk.remove_if_present(&directory.join(FILE_NAME)))?;
                (content.file_bytes, content.is_file_behind) = (0, true);
            }
            replaced => replaced?,
        }
        ignore_transient(environment.check_io(OPERATION, disk.sync_directory(directory)))
    }

    fn replace_file(
        &self,
        disk: &dyn Disk,
        directory: &Path,
        entries: &ManifestEntries,
    ) -> io::Result<()> {
        let (temporary, text) = (directory.join(TEMPORARY_NAME), render(entries.values()));
        let file = disk.open(&temporary, OpenMode::Replace)?;
        disk.write_at(&file, text.as_bytes(), 0)?;
        disk.sync_data(&file)?;
        let mut content = self.content.lock();
        let is_new = |entry: &&ManifestEntry| entries.get(&entry.base_offset) != Some(entry);
        let rolled = render(content.entries.values().filter(is_new));
        if !rolled.is_empty() {
            disk.write_at(&file, rolled.as_bytes(), text.len() as u64)?;
        }
        disk.rename(&temporary, &directory.join(FILE_NAME))?;
        (content.file_bytes, content.is_file_behind) = ((text.len() + rolled.len()) as u64, false);
        create_guard(disk, directory)
    }
}

/// Durably removes the manifest of a directory that has these files.
pub(crate) fn remove(
    disk: &dyn Disk,
    directory: &Path,
    files: &[DirectoryEntry],
) -> io::Result<()> {
    if files.iter().any(|file| file.name == FILE_NAME) {
        disk.remove_file(&directory.join(FILE_NAME))?;
        disk.sync_directory(directory)?;
    }
    Ok(())
}

fn create_guard(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    let path = directory.join(GUARD_NAME);
    if path.exists() { Ok(()) } else { disk.open(&path, OpenMode::Replace).map(drop) }
}

fn render<'e>(entries: impl IntoIterator<Item = &'e ManifestEntry>) -> String {
    entries.into_iter().map(ManifestEntry::render).collect()
}

fn ignore_transient(result: Result<(), StorageError>) -> Result<(), StorageError> {
    result.or_else(|error| if error.is_transient() { Ok(()) } else { Err(error) })
}
