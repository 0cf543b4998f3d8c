//! Delivers chunks of the write buffer that fail their checksum, so that the damage costs only the
//! batches that it hits. Recovery then treats it like damage of the segment.
//!
//! The checksum also covers a chunk's address, and a slot may hold what another log left in it. So
//! a chunk counts only below its log's written mark, and only if intact batches link it to the log:
//! they continue across one of its ends, begin the segment, or end at the mark.

use std::collections::HashMap;
use std::io;
use std::ops::Range;
use std::path::Path;

use milena_protocol::ids::Offset;
use milena_protocol::partition::TopicIdPartition;
use milena_protocol::record::run::Batches;

use super::delivery::{Entry, Trust, deliver};
use crate::directory::topic_id::id_of;
use crate::disk::file_window::{FileWindow, ReadSource};
use crate::disk::paths::unused_name;
use crate::disk::{Disk, OpenMode};
use crate::fast_writes::write_buffer::files::DamagedChunk;
use crate::marks::LogMark;
use crate::segment::SegmentFileKind;
use crate::segment::batch_check::BatchPrefix;

/// How far a batch that links a chunk may extend beyond it, in bytes.
pub(super) const CONTEXT_BYTES: u64 = 2 << 20;
/// The number of bytes other than zero that linking batches need outside the chunk. Zeros would
/// match the unwritten part of any segment.
const LINKING_BYTES: usize = 4;

/// Writes the chunks into their segments, and quarantines those that belong to none. Call it after
/// the intact entries were delivered.
pub(super) fn deliver_damaged(
    disk: &dyn Disk,
    root: &Path,
    mut chunks: Vec<DamagedChunk>,
    marks: &HashMap<TopicIdPartition, LogMark>,
) {
    // A chunk may be linked through the one before it or the one after it.
    for _ in 0..2 {
        chunks.retain(|chunk| !try_deliver(disk, root, chunk, marks).unwrap_or(false));
        chunks.reverse();
    }
    for chunk in chunks {
        // The loss is reported either way, so a full disk must not stop the start.
        let _ = quarantine(disk, root, &chunk.slot);
    }
}

fn try_deliver(
    disk: &dyn Disk,
    root: &Path,
    chunk: &DamagedChunk,
    marks: &HashMap<TopicIdPartition, LogMark>,
) -> io::Result<bool> {
    let log = root.join(&chunk.directory);
    let id = id_of(&log, &chunk.directory).filter(|id| id.topic_id == chunk.topic_id);
    let Some(mark) = id.and_then(|id| marks.get(&id)) else { return Ok(false) };
    let path = SegmentFileKind::Log.path(&log, chunk.base_offset);
    let size = path.metadata()?.len();
    let (len, limit) = match chunk.base_offset == mark.segment {
        true => (chunk.slot.len(), size.min(mark.position)),
        false => (chunk.slot.len().min(chunk.claimed_bytes), size),
    };
    let end = limit.min(chunk.position.saturating_add(len as u64));
    if chunk.base_offset > mark.segment || end <= chunk.position {
        return Ok(false);
    }
    let start = chunk.position.saturating_sub(CONTEXT_BYTES);
    let mut segment = FileWindow::open(&path, limit, ReadSource::Cache)?;
    let mut bytes = segment.bytes(start, (end + CONTEXT_BYTES - start) as usize)?.to_vec();
    let window = (chunk.position - start) as usize..(end - start) as usize;
    let Some(in_file) = bytes.get_mut(window.clone()) else { return Ok(false) };
    // The segment may have a prefix of the chunk, undamaged.
    let written = in_file.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let missing = chunk.slot.get(written..in_file.len()).unwrap_or_default();
    in_file.split_at_mut(written).1.copy_from_slice(missing);
    let preview = Preview { bytes, start, segment: chunk.base_offset, mark };
    if missing.is_empty() || !preview.links(window.start + written..window.end) {
        return Ok(missing.is_empty());
    }
    let (base_offset, position) = (chunk.base_offset, chunk.position + written as u64);
    let entry = Entry { base_offset, position, bytes: missing.to_vec(), trust: Trust::MayBeStale };
    Ok(!deliver(disk, &log, &[entry])?.has_rejected)
}

/// A part of a segment as it would be with a chunk.
struct Preview<'a> {
    bytes: Vec<u8>,
    /// The position of `bytes` in the segment.
    start: u64,
    segment: Offset,
    mark: &'a LogMark,
}

impl Preview<'_> {
    /// Whether intact batches show that the bytes in `chunk` belong here.
    fn links(&self, chunk: Range<usize>) -> bool {
        let mut from = 0;
        while from < chunk.end {
            let Some((end, offsets)) = self.intact_run(from) else {
                from += 1;
                continue;
            };
            let outside = [from..chunk.start, chunk.end..end];
            let outside = outside.into_iter().filter_map(|range| self.bytes.get(range)).flatten();
            let crosses = outside.filter(|byte| **byte != 0).count() >= LINKING_BYTES;
            let begins = (self.start, from, offsets.start) == (0, 0, self.segment);
            let LogMark { segment, position, end: end_offset, .. } = *self.mark;
            let ends = (self.segment, self.start + end as u64, offsets.end)
                == (segment, position, end_offset);
            if end > chunk.start && (crosses || begins || ends) {
                return true;
            }
            from = end;
        }
        false
    }

    /// Returns the end and the offsets of the intact batches with consecutive offsets at `from`.
    fn intact_run(&self, from: usize) -> Option<(usize, Range<Offset>)> {
        let rest = self.bytes.get(from..)?;
        let first = BatchPrefix::decode(rest)?.base_offset;
        let (mut end, mut next) = (from, first);
        for batch in Batches::new(rest) {
            let is_expected = (self.segment..self.mark.end).contains(&next);
            if !is_expected || batch.base_offset() != next || batch.verify_crc().is_err() {
                break;
            }
            (end, next) = (end + batch.total_bytes(), batch.next_offset());
        }
        (end > from).then_some((end, first..next))
    }
}

fn quarantine(disk: &dyn Disk, root: &Path, bytes: &[u8]) -> io::Result<()> {
    let path = unused_name(&root.join("damaged-chunk"), ".quarantined");
    let file = disk.open(&path, OpenMode::CreateNew)?;
    disk.write_at(&file, bytes, 0).inspect_err(|_| drop(disk.remove_file(&path)))
}
