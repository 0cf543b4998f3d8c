//! Reads a file through a buffer, without mapping it.
//!
//! Bytes that are missing or that the disk cannot read are returned as zeros, which no batch check
//! accepts. So a bad sector is damage like any other.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::io::Errno;

use super::aligned::BLOCK_BYTES;
use super::platform;

/// The smallest read, unless the file is shorter.
pub(crate) const WINDOW_BYTES: usize = 1 << 20;

/// Where a window's bytes come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadSource {
    /// The page cache, as readers of the log see the file.
    Cache,
    /// The disk itself, which leaves the page cache alone, if the file system supports that.
    Disk,
}

/// A buffered part of a file.
#[derive(Debug)]
pub(crate) struct FileWindow {
    file: Option<File>,
    size: u64,
    buffer: Vec<u8>,
    /// The index of the buffer's first aligned byte.
    skew: usize,
    start: u64,
    len: usize,
    /// The positions of the blocks that the disk could not read, and that were read as zeros.
    unreadable: BTreeSet<u64>,
}

impl FileWindow {
    /// Opens a file that should have `size` bytes. A missing file is read as zeros.
    pub(crate) fn open(path: &Path, size: u64, source: ReadSource) -> io::Result<Self> {
        let direct = (source == ReadSource::Disk).then(|| open_direct(path)).flatten();
        let file = match direct.map_or_else(|| File::open(path), Ok) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(opened?),
        };
        let (buffer, unreadable) = (Vec::new(), BTreeSet::new());
        Ok(Self { file, size, buffer, skew: 0, start: 0, len: 0, unreadable })
    }

    /// The size that the file should have.
    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    /// The number of blocks so far that the disk could not read.
    pub(crate) fn unreadable_blocks(&self) -> usize {
        self.unreadable.len()
    }

    /// Whether the file has the byte at `position`.
    pub(crate) fn reaches(&self, position: u64) -> bool {
        let metadata = self.file.as_ref().and_then(|file| file.metadata().ok());
        metadata.is_some_and(|metadata| metadata.len() > position)
    }

    /// Returns `len` bytes from `position` on, or fewer at the expected end of the file.
    pub(crate) fn bytes(&mut self, position: u64, len: usize) -> io::Result<&[u8]> {
        let end = position.saturating_add(len as u64).min(self.size);
        if position >= end {
            return Ok(&[]);
        }
        if position < self.start || end > self.start + self.len as u64 {
            self.load(position - position % BLOCK_BYTES as u64, end)?;
        }
        let index = |position: u64| self.skew + (position - self.start) as usize;
        Ok(self.buffer.get(index(position)..index(end)).unwrap_or_default())
    }

    fn load(&mut self, start: u64, end: u64) -> io::Result<()> {
        let end = end.max(start + WINDOW_BYTES as u64).min(self.size);
        let len = ((end - start) as usize).next_multiple_of(BLOCK_BYTES);
        let old_end = self.start + self.len as u64;
        let kept = if (self.start..old_end).contains(&start) { old_end - start } else { 0 };
        let kept = kept as usize;
        let from = self.skew + self.len - kept;
        if self.buffer.len() < len + BLOCK_BYTES {
            let old = std::mem::replace(&mut self.buffer, vec![0; len + BLOCK_BYTES]);
            self.buffer.split_at_mut(old.len()).0.copy_from_slice(&old);
        }
        self.skew = self.buffer.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
        self.buffer.copy_within(from..from + kept, self.skew);
        (self.start, self.len) = (start, 0);
        let target = self.buffer.get_mut(self.skew + kept..self.skew + len).unwrap_or_default();
        match &self.file {
            Some(file) => read_or_zero(file, target, start + kept as u64, &mut self.unreadable)?,
            None => target.fill(0),
        }
        self.len = len;
        Ok(())
    }
}

/// Opens a file for direct IO, if a first read succeeds that way.
fn open_direct(path: &Path) -> Option<File> {
    let file = platform::open_direct_to_read(path)?;
    let mut probe = [0; 2 * BLOCK_BYTES];
    let skew = probe.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
    file.read_at(probe.get_mut(skew..skew + BLOCK_BYTES)?, 0).ok()?;
    Some(file)
}

fn read_or_zero(
    file: &File,
    target: &mut [u8],
    position: u64,
    unreadable: &mut BTreeSet<u64>,
) -> io::Result<()> {
    let mut filled = 0;
    while let Some(rest) = target.get_mut(filled..).filter(|rest| !rest.is_empty()) {
        let at = position + filled as u64;
        match file.read_at(rest, at) {
            Ok(count) if count > 0 && count % BLOCK_BYTES == 0 => filled += count,
            Ok(count) => {
                rest.get_mut(count..).unwrap_or_default().fill(0);
                break;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if Errno::from_io_error(&error) != Some(Errno::IO) => return Err(error),
            Err(_) if rest.len() <= BLOCK_BYTES => {
                rest.fill(0);
                unreadable.insert(at);
                break;
            }
            // Retry block by block, so that only the unreadable blocks are lost.
            Err(_) => {
                let mut blocks = rest.chunks_mut(BLOCK_BYTES).zip((at..).step_by(BLOCK_BYTES));
                return blocks
                    .try_for_each(|(block, at)| read_or_zero(file, block, at, unreadable));
            }
        }
    }
    Ok(())
}
