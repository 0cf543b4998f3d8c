//! Frees the space that a start needs on a full disk, before anything is written.
//!
//! No record is removed. In this order, until there is enough:
//!
//! 1. the reserve file for starting;
//! 2. the content of deleted segments and logs, whose names stay as evidence of their deletion;
//! 3. the other reserve files;
//! 4. space that is allocated after the last batch of a segment;
//! 5. offset and time indexes, which are rebuilt in memory while the disk is full.

use std::fs::{self, File};
use std::io::{self, BufReader, Read as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use milena_protocol::record::batch::{HEADER_BYTES, LOG_OVERHEAD_BYTES};

use super::names::{is_deleted_name, parse_log_name};
use crate::disk::aligned::BLOCK_BYTES;
use crate::disk::{Disk, OpenMode};
use crate::fast_writes::sync_journal::file as journal;
use crate::fast_writes::write_buffer::files as buffer;
use crate::planted::SpaceBug;
use crate::segment::SegmentFileKind;
use crate::space::{ReserveFile, SpaceMonitor};

/// A start replaces its small files one at a time, and may begin a segment.
const START_INODES: u64 = 4;

/// What remains to be freed. It is counted, because some file systems report freed space late.
struct Wanted<'a> {
    disk: &'a dyn Disk,
    bytes: u64,
    inodes: u64,
}

/// Frees space if the directory has too little. With `probes`, a write tests for a quota too. If
/// that is not enough, the write that needs the space fails.
pub(super) fn make_room(disk: &dyn Disk, root: &Path, space: &SpaceMonitor, probes: bool) {
    let Some(reported) = space.current().disk else { return };
    let bytes = ReserveFile::size_bytes(reported.total_bytes) / 2;
    let free_inodes = disk.inodes(root).ok().flatten().map_or(u64::MAX, |inodes| inodes.free);
    let inodes = START_INODES.saturating_sub(free_inodes);
    let has_room = reported.usable_bytes >= bytes && inodes == 0 && (!probes || space.probe(bytes));
    if has_room || SpaceBug::StartNeedsSpace.is_planted() {
        return;
    }
    space.note_rejected_write(bytes);
    let mut wanted = Wanted { disk, bytes, inodes };
    wanted.release(root, &[ReserveFile::Start]);
    let deleted = wanted.files_in(root, is_deleted_name);
    deleted.iter().for_each(|file| wanted.remove(file));
    let files = wanted.files_in(root, |name| parse_log_name(name).is_some());
    wanted.for_each(&files, |name| kind_of(name.strip_suffix(".deleted")?), Wanted::empty);
    let others = [ReserveFile::Coordinators, ReserveFile::Metadata, ReserveFile::Deletion];
    wanted.release(root, &others);
    // Their records go into that space, and removing them frees more.
    if !buffer::exists(root) && !journal::exists(root) {
        let segment = |name: &str| kind_of(name).filter(|kind| *kind == SegmentFileKind::Log);
        wanted.for_each(&files, segment, Wanted::trim);
    }
    let indexes = [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex];
    let index = |name: &str| kind_of(name).filter(|kind| indexes.contains(kind));
    wanted.for_each(&files, index, Wanted::remove);
}

fn kind_of(name: &str) -> Option<SegmentFileKind> {
    SegmentFileKind::parse(name).map(|(_, kind)| kind)
}

impl Wanted<'_> {
    fn is_met(&self) -> bool {
        self.bytes == 0 && self.inodes == 0
    }

    fn count(&mut self, bytes: u64, inodes: u64) {
        self.bytes = self.bytes.saturating_sub(bytes);
        self.inodes = self.inodes.saturating_sub(inodes);
    }

    fn release(&mut self, root: &Path, files: &[ReserveFile]) {
        for file in files {
            if !self.is_met()
                && let Some(bytes) = file.release(self.disk, root)
            {
                self.count(bytes, 1);
            }
        }
    }

    /// Lists the files in the selected subdirectories, unless enough is free.
    fn files_in(&self, root: &Path, is_selected: impl Fn(&str) -> bool) -> Vec<PathBuf> {
        let list = |path: &Path| self.disk.list(path).unwrap_or_default();
        let entries = if self.is_met() { Vec::new() } else { list(root) };
        let mut files = Vec::new();
        // A link may lead to another disk.
        for entry in entries.iter().filter(|it| !it.is_link && is_selected(&it.name)) {
            let directory = root.join(&entry.name);
            let entries = list(&directory);
            // Logs have no subdirectories.
            if entries.iter().all(|it| !it.is_directory) {
                files.extend(entries.iter().map(|it| directory.join(&it.name)));
            }
        }
        files.sort();
        files
    }

    fn for_each(
        &mut self,
        files: &[PathBuf],
        select: impl Fn(&str) -> Option<SegmentFileKind>,
        free: fn(&mut Self, &Path),
    ) {
        for path in files {
            let name = path.file_name().and_then(|name| name.to_str());
            if !self.is_met() && name.and_then(&select).is_some() {
                free(self, path);
            }
        }
    }

    fn remove(&mut self, path: &Path) {
        let bytes = allocated_bytes(path);
        if self.disk.remove_file(path).is_ok() {
            self.count(bytes, 1);
        }
    }

    fn empty(&mut self, path: &Path) {
        // Quarantined records may be a hard link to it.
        if fs::symlink_metadata(path).is_ok_and(|file| file.is_file() && file.nlink() == 1) {
            self.cut(path, 0);
        }
    }

    /// Leaves a few zeros, which show that no other program has truncated the segment.
    fn trim(&mut self, path: &Path) {
        if let Ok(Some(end)) = start_of_unused_space(path) {
            self.cut(path, (end + HEADER_BYTES as u64).next_multiple_of(BLOCK_BYTES as u64));
        }
    }

    fn cut(&mut self, path: &Path, len: u64) {
        let before = allocated_bytes(path);
        let file = self.disk.open(path, OpenMode::Write);
        if file.and_then(|file| self.disk.set_len(&file, len)).is_ok() {
            self.count(before.saturating_sub(allocated_bytes(path)), 0);
        }
    }
}

fn allocated_bytes(path: &Path) -> u64 {
    fs::symlink_metadata(path).map_or(0, |file| file.blocks() * 512)
}

/// Returns where the batches of a segment end, if more than a block of zeros and nothing else
/// follows them.
fn start_of_unused_space(path: &Path) -> io::Result<Option<u64>> {
    let file = File::open(path)?;
    let (len, mut last) = (file.metadata()?.len(), [0; 2 * BLOCK_BYTES]);
    let Some(last_start) = len.checked_sub(last.len() as u64) else { return Ok(None) };
    file.read_exact_at(&mut last, last_start)?;
    if last != [0; 2 * BLOCK_BYTES] {
        return Ok(None);
    }
    let (mut reader, mut end) = (BufReader::new(file), 0);
    loop {
        let mut head = [0; LOG_OVERHEAD_BYTES];
        reader.read_exact(&mut head)?;
        if head == [0; LOG_OVERHEAD_BYTES] {
            break;
        }
        let [.., a, b, c, d] = head;
        let length = u32::from_be_bytes([a, b, c, d]);
        reader.seek_relative(length.into())?;
        end += LOG_OVERHEAD_BYTES as u64 + u64::from(length);
    }
    for byte in reader.bytes() {
        if byte? != 0 {
            return Ok(None);
        }
    }
    Ok(Some(end).filter(|end| *end <= last_start))
}
