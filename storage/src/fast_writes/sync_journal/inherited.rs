//! Checks the segments that the background journal of a killed process has bytes of.
//!
//! The page cache has survived, so those segments are complete and the start replays nothing. The
//! journal stays until they are synced, because a power cut could still take their bytes. If a
//! segment lacks some after all, the journal may have the only copy, and must not be removed.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use super::file::{self, JournalContent};
use crate::disk::verified_writes::{VerifiedWriter, pieces};
use crate::disk::{Disk, OpenMode};

/// What the journal has of one segment.
pub(super) struct SegmentEntries<'a> {
    pub(super) path: PathBuf,
    /// Each with its position in the segment.
    entries: Vec<(u64, &'a [u8])>,
    /// Whether nothing but appends may have changed the segment since they were written.
    are_current: bool,
}

pub(super) fn by_segment<'a>(root: &Path, content: &'a JournalContent) -> Vec<SegmentEntries<'a>> {
    let mut segments = BTreeMap::<_, Vec<_>>::new();
    for (address, bytes) in file::decode_entries(&content.entries) {
        let entries = segments.entry((address.directory, address.base_offset)).or_default();
        entries.push((address.position, bytes));
    }
    let describe = |((directory, base_offset), entries): ((&str, _), _)| SegmentEntries {
        path: root.join(file::segment_name(directory, base_offset)),
        entries,
        // A future log, whose name does not end with its partition, may be copied again.
        are_current: content.is_current && directory.ends_with(|it: char| it.is_ascii_digit()),
    };
    segments.into_iter().map(describe).collect()
}

impl SegmentEntries<'_> {
    /// Fails if the disk lacks bytes of the synced segment that a replay would restore. A
    /// write-back may have failed under the previous process, which the kernel reports once.
    pub(super) fn verify_on_disk(&self, disk: &dyn Disk) -> io::Result<()> {
        let file = match disk.open(&self.path, OpenMode::Read) {
            // Retention has removed it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => opened?,
        };
        let mut verifier = VerifiedWriter::new(disk, &file, &self.path);
        let first = self.ranges().map(|it| it.start).min().unwrap_or(0);
        for piece in pieces(first..self.ranges().map(|it| it.end).max().unwrap_or(0)) {
            let mut cached = vec![0; (piece.end - piece.start) as usize];
            // Recovery deals with a file that is unreadable, and may just have cut it.
            if file.read_exact_at(&mut cached, piece.start).is_ok()
                && (self.fills_zeros(&cached, piece.start)
                    || !verifier.is_on_disk(&cached, piece.start)?)
                && file.metadata()?.len() >= piece.end
            {
                return Err(self.lacks(piece));
            }
        }
        let len = file.metadata()?.len();
        let cut = self.ranges().find(|it| self.are_current && it.contains(&len));
        cut.map_or(Ok(()), |cut| Err(self.lacks(len..cut.end)))
    }

    fn ranges(&self) -> impl Iterator<Item = Range<u64>> {
        self.entries.iter().map(|(position, bytes)| *position..position + bytes.len() as u64)
    }

    /// Whether `cached` has zeros in place of journaled bytes, as after the kernel has evicted a
    /// page that it could not write.
    fn fills_zeros(&self, cached: &[u8], start: u64) -> bool {
        let fills = |&(position, bytes): &(u64, &[u8])| {
            let found = cached.get(position.saturating_sub(start) as usize..).unwrap_or_default();
            let kept = bytes.get(start.saturating_sub(position) as usize..).unwrap_or_default();
            // Without an early exit, so that the compiler vectorizes it.
            found.iter().zip(kept).fold(false, |any, (old, new)| any | (*old == 0) & (*new != 0))
        };
        self.are_current && self.entries.iter().any(fills)
    }

    fn lacks(&self, Range { start, end }: Range<u64>) -> io::Error {
        io::Error::other(format!(
            "the disk lacks bytes {start}-{end} of {}, which a restart restores from the journal",
            self.path.display()
        ))
    }
}
