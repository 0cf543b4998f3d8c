//! Copying a closed segment as files, a piece at a time.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_protocol::ids::Offset;

use crate::disk::paths::with_suffix;
use crate::disk::{Disk, OpenMode};
use crate::health;
use crate::segment::{Segment, SegmentFileKind};

/// The suffix of an incomplete file. Opening a log removes such files.
const UNFINISHED_SUFFIX: &str = ".tmp";
/// Bytes after which a copied file is synced, so that the disk is not flooded at its end.
const SYNC_EVERY_BYTES: u64 = 32 << 20;

/// The number of bytes read to determine which disk failed: the maximum copied at a time.
const PROBE_BYTES: usize = 8 << 20;

/// The files to copy. The log file comes last, because its presence defines the segment.
const KINDS: [SegmentFileKind; 7] = [
    SegmentFileKind::Snapshot,
    SegmentFileKind::OffsetIndex,
    SegmentFileKind::TimeIndex,
    SegmentFileKind::TransactionIndex,
    SegmentFileKind::TransactionCheck,
    SegmentFileKind::Gaps,
    SegmentFileKind::Log,
];

/// A segment being copied to the target directory.
#[derive(Debug)]
pub(super) struct SegmentCopy {
    /// Where the next segment begins.
    pub(super) end: Offset,
    /// The log's truncation count when the files were opened.
    pub(super) truncation_count: u64,
    files: Vec<FileCopy>,
    /// The index of the next file to copy.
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
    /// Opens the files of a segment. The caller ensures that nothing replaces them meanwhile; once
    /// they are open, the segment may be replaced or removed.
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

    /// Copies up to `max_bytes`. Returns the number of bytes copied, which is 0 once all files are
    /// complete and synced.
    ///
    /// # Errors
    /// `UnexpectedEof` if a file shrank because the log was truncated.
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

    /// The file that is being written.
    pub(super) fn target(&self) -> Option<&File> {
        self.files.get(self.index)?.to.as_ref()
    }

    /// Returns the read error of the file being copied, if any. The source disk is then at fault,
    /// not the target.
    pub(super) fn find_damage(&self) -> Option<io::Error> {
        let file = self.files.get(self.index)?;
        let left = usize::try_from(file.len - file.position).unwrap_or(usize::MAX);
        let mut bytes = vec![0; left.min(PROBE_BYTES)];
        file.from.read_exact_at(&mut bytes, file.position).err()
    }

    /// Renames the files to their final names, the log file last.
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
