//! Copying a closed segment as files, a piece at a time.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_protocol::ids::Offset;

use crate::disk::{Disk, OpenMode};
use crate::environment::health;
use crate::segment::{Segment, SegmentFileKind, with_suffix};

/// What a file is called until it is whole. Opening a log removes such files.
const UNFINISHED_SUFFIX: &str = ".tmp";
/// Bytes after which a copied file is synced, so that the disk is not flooded at its end.
const SYNC_EVERY_BYTES: u64 = 32 << 20;

/// Bytes that are read to find out which disk refuses: the most that are copied at a time.
const PROBE_BYTES: usize = 8 << 20;

/// The files that are copied. The log goes last: it makes the segment.
const KINDS: [SegmentFileKind; 6] = [
    SegmentFileKind::Snapshot,
    SegmentFileKind::OffsetIndex,
    SegmentFileKind::TimeIndex,
    SegmentFileKind::TransactionIndex,
    SegmentFileKind::TransactionCheck,
    SegmentFileKind::Log,
];

/// A segment on its way into the directory of a copy.
#[derive(Debug)]
pub(super) struct SegmentCopy {
    /// Where the next segment begins.
    pub(super) end: Offset,
    /// How often the log had been cut when the files were opened.
    pub(super) truncation_count: u64,
    files: Vec<FileCopy>,
    /// The file that is next.
    index: usize,
}

#[derive(Debug)]
struct FileCopy {
    from: File,
    len: u64,
    path: PathBuf,
    to: Option<File>,
    position: u64,
}

impl SegmentCopy {
    /// Opens the files of a segment. The caller sees to it that nothing replaces them meanwhile;
    /// once they are open it may be replaced or removed.
    pub(super) fn open(
        disk: &dyn Disk,
        segment: &Arc<Segment>,
        end: Offset,
        truncation_count: u64,
        directory: &Path,
    ) -> io::Result<Self> {
        let mut files = Vec::with_capacity(KINDS.len());
        for kind in KINDS {
            let from = match disk.open(&segment.path(kind), OpenMode::Read) {
                Err(error)
                    if error.kind() == io::ErrorKind::NotFound && kind != SegmentFileKind::Log =>
                {
                    continue;
                }
                opened => opened?,
            };
            let len = match kind {
                SegmentFileKind::Log => segment.size(),
                _ => from.metadata()?.len(),
            };
            let path = kind.path(directory, segment.base_offset);
            files.push(FileCopy { from, len, path, to: None, position: 0 });
        }
        Ok(Self { end, truncation_count, files, index: 0 })
    }

    /// Bytes that are left to be copied.
    pub(super) fn bytes_left(&self) -> u64 {
        self.files.iter().map(|file| file.len - file.position).sum()
    }

    /// Copies up to so many bytes. Answers how many; none once all files are whole and synced.
    ///
    /// # Errors
    /// `UnexpectedEof` where a file became shorter: the log was cut.
    pub(super) fn copy(&mut self, disk: &dyn Disk, max_bytes: usize) -> io::Result<u64> {
        while let Some(file) = self.files.get_mut(self.index) {
            let copied = file.copy(disk, max_bytes)?;
            if copied > 0 {
                return Ok(copied);
            }
            self.index += 1;
        }
        Ok(0)
    }

    /// Why the file cannot be read that is being copied, if that is so: the disk that has the log
    /// is to blame then, and not the one that takes the copy.
    pub(super) fn find_damage(&self) -> Option<io::Error> {
        let file = self.files.get(self.index)?;
        let left = usize::try_from(file.len - file.position).unwrap_or(usize::MAX);
        let mut bytes = vec![0; left.min(PROBE_BYTES)];
        file.from.read_exact_at(&mut bytes, file.position).err()
    }

    /// Gives the files their names, the log last.
    pub(super) fn finish(self, disk: &dyn Disk) -> io::Result<()> {
        for file in self.files {
            disk.rename(&with_suffix(&file.path, UNFINISHED_SUFFIX), &file.path)?;
        }
        Ok(())
    }
}

impl FileCopy {
    fn copy(&mut self, disk: &dyn Disk, max_bytes: usize) -> io::Result<u64> {
        if self.to.is_none() {
            let path = with_suffix(&self.path, UNFINISHED_SUFFIX);
            self.to = Some(disk.open(&path, OpenMode::Replace)?);
        }
        let Some(to) = &self.to else { return Ok(0) };
        let left = self.len - self.position;
        if left == 0 {
            disk.sync_data(to).map_err(health::as_data_loss)?;
            self.to = None;
            return Ok(0);
        }
        let wanted = usize::try_from(left).unwrap_or(usize::MAX).min(max_bytes.max(1));
        let copied = disk.copy_range(&self.from, to, self.position, wanted)? as u64;
        if copied == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let before = self.position;
        self.position += copied;
        if before / SYNC_EVERY_BYTES < self.position / SYNC_EVERY_BYTES {
            disk.sync_data(to).map_err(health::as_data_loss)?;
        }
        Ok(copied)
    }
}
