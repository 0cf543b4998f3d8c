//! Corrects chunks of the write buffer with one flipped bit, when no written mark holds.
//!
//! Once the page cache is lost, a chunk that fails its checksum may be torn, and have pages of
//! another log. So it counts only if it matches the checksum again. One of the bits of a large torn
//! chunk can do that by chance, so the batches have to confirm the correction.

use std::io;
use std::ops::Range;
use std::path::Path;

use milena_protocol::record::run::Batches;

use super::damaged_chunks::CONTEXT_BYTES;
use super::delivery::{Entry, Trust, deliver};
use crate::directory::topic_id::id_of;
use crate::disk::Disk;
use crate::disk::file_window::{FileWindow, ReadSource};
use crate::fast_writes::write_buffer::files::DamagedChunk;
use crate::repair::flipped_bit::{CRC_32, flip_back};
use crate::segment::SegmentFileKind;

/// Adjacent chunks after their correction. They are joined because a batch may span them.
struct CorrectedChunks<'a> {
    directory: &'a str,
    entry: Entry,
    /// The position of the last corrected byte in the segment.
    last_correction: u64,
}

/// Writes the chunks that can be corrected into their segments. Call it after the intact entries
/// were delivered.
pub(super) fn deliver_corrected(disk: &dyn Disk, root: &Path, chunks: &[DamagedChunk]) {
    let mut runs: Vec<CorrectedChunks<'_>> = Vec::new();
    for chunk in chunks {
        let &DamagedChunk { ref directory, topic_id, base_offset, position, .. } = chunk;
        if id_of(&root.join(directory), directory).is_none_or(|id| id.topic_id != topic_id) {
            continue;
        }
        let Some((bytes, index)) = correct(chunk) else { continue };
        let last_correction = position.saturating_add(index as u64);
        if let Some(run) = runs.last_mut().filter(|run| run.directory == directory)
            && run.entry.extend(base_offset, position, &bytes)
        {
            run.last_correction = last_correction;
        } else {
            let entry = Entry { base_offset, position, bytes, trust: Trust::MayBeStale };
            runs.push(CorrectedChunks { directory, entry, last_correction });
        }
    }
    for run in runs {
        // After a failure they are missing like torn chunks, which must not stop the start.
        let _ = deliver_if_confirmed(disk, root, run);
    }
}

/// Returns the bytes that match the checksum, and the index of the one that was changed.
fn correct(chunk: &DamagedChunk) -> Option<(Vec<u8>, usize)> {
    let mut bytes = chunk.slot.get(..chunk.claimed_bytes)?.to_vec();
    let index = flip_back(&mut bytes, CRC_32, chunk.checksum_difference)?;
    Some((bytes, index))
}

fn deliver_if_confirmed(disk: &dyn Disk, root: &Path, run: CorrectedChunks<'_>) -> io::Result<()> {
    let (log, entry) = (root.join(run.directory), run.entry);
    let path = SegmentFileKind::Log.path(&log, entry.base_offset);
    let size = path.metadata()?.len();
    if size < entry.position {
        return Ok(());
    }
    let mut segment = FileWindow::open(&path, size, ReadSource::Cache)?;
    let start = entry.position.saturating_sub(CONTEXT_BYTES);
    let mut bytes = segment.bytes(start, (entry.position - start) as usize)?.to_vec();
    let corrected = bytes.len()..(run.last_correction - start) as usize + 1;
    bytes.extend_from_slice(&entry.bytes);
    bytes.extend_from_slice(segment.bytes(entry.end().min(size), CONTEXT_BYTES as usize)?);
    if has_batches_across(&bytes, corrected) {
        deliver(disk, &log, &[entry])?;
    }
    Ok(())
}

/// Whether intact batches cover `range`, and agree on the fields outside their checksums.
fn has_batches_across(bytes: &[u8], range: Range<usize>) -> bool {
    let mut from = 0;
    while from <= range.start {
        let (mut end, mut previous, mut is_ordered) = (from, None, true);
        let batches = Batches::new(bytes.get(from..).unwrap_or_default());
        for batch in batches.take_while(|batch| batch.verify_crc().is_ok()) {
            let (base, epoch) = (batch.base_offset().0, batch.leader_epoch());
            is_ordered &= previous.is_none_or(|(last, latest)| last < base && latest <= epoch);
            previous = Some((base.saturating_add(batch.last_offset_delta().into()), epoch));
            end += batch.total_bytes();
        }
        if end >= range.end {
            return is_ordered;
        }
        from = end.max(from + 1);
    }
    false
}
