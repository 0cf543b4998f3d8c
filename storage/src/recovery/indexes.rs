//! Loads a segment's indexes, and rebuilds those that are missing.

use std::fs::File;
use std::io;
use std::sync::Arc;

use milena_protocol::ids::Offset;

use super::files::ListedKinds;
use crate::disk::map::SegmentMap;
use crate::disk::{Disk, OpenMode, small_file};
use crate::environment::DirectoryEnvironment;
use crate::index::{OffsetIndex, TimeIndex, TransactionIndex};
use crate::segment::{Segment, SegmentFileKind, TimestampOffset};

/// Loads the part of a segment's indexes that precedes the scan. Returns the whole offset index,
/// unless nothing is left to scan.
pub(super) fn load_indexes(
    disk: &dyn Disk,
    segment: &Segment,
    kinds: ListedKinds,
    from: u64,
    offset: Offset,
    is_whole: bool,
) -> io::Result<Vec<u8>> {
    let path = |kind: SegmentFileKind| kinds.has(kind).then(|| segment.path(kind));
    let read = |kind: SegmentFileKind| match path(kind).map(|path| small_file::read(&path)) {
        Some(Err(error)) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => read.unwrap_or(Ok(Vec::new())),
    };
    let below = segment.relative(offset);
    let offsets = if is_whole {
        // Nothing will be read, and all that the index file has is below the end.
        let len = path(SegmentFileKind::OffsetIndex)
            .and_then(|path| path.metadata().ok())
            .map_or(0, |file| file.len());
        let index = OffsetIndex::with_file(OffsetIndex::entries_in(len));
        segment.offset_index.store(Arc::new(index));
        Vec::new()
    } else {
        let bytes = read(SegmentFileKind::OffsetIndex)?;
        let entries = OffsetIndex::valid_prefix(&bytes, from);
        shorten(disk, segment, SegmentFileKind::OffsetIndex, bytes.len(), entries * 8)?;
        segment.offset_index.store(Arc::new(OffsetIndex::with_file(entries)));
        bytes
    };
    let bytes = read(SegmentFileKind::TimeIndex)?;
    let (entries, last) = TimeIndex::valid_prefix(&bytes, below);
    shorten(disk, segment, SegmentFileKind::TimeIndex, bytes.len(), entries * 12)?;
    *segment.time_index.lock() = TimeIndex::with_file(entries, last);
    let transactions = read(SegmentFileKind::TransactionIndex)?;
    segment.verification.set_inherited_bytes(from);
    if !transactions.is_empty() {
        let offset = if from == 0 { Offset(i64::MIN) } else { offset };
        *segment.transactions.lock() = Some(TransactionIndex::decode(&transactions, offset));
    }
    Ok(offsets)
}

/// Truncates an index file, so that no stale entries follow those written after its valid part.
fn shorten(
    disk: &dyn Disk,
    segment: &Segment,
    kind: SegmentFileKind,
    from: usize,
    to: usize,
) -> io::Result<()> {
    if to < from {
        disk.set_len(&disk.open(&segment.path(kind), OpenMode::Write)?, to as u64)?;
    }
    Ok(())
}

/// Loads the indexes of a sealed segment, or rebuilds them if their files are missing.
pub(super) fn load_sealed(
    environment: &DirectoryEnvironment,
    segment: &Segment,
    interval: usize,
) -> io::Result<()> {
    let len = |kind: SegmentFileKind| std::fs::metadata(segment.path(kind)).map(|file| file.len());
    match (len(SegmentFileKind::OffsetIndex), len(SegmentFileKind::TimeIndex)) {
        (Ok(offsets), Ok(times)) => {
            let entries = OffsetIndex::entries_in(offsets);
            segment.offset_index.store(Arc::new(OffsetIndex::with_file(entries)));
            *segment.time_index.lock() = TimeIndex::with_file(TimeIndex::entries_in(times), None);
        }
        _ if segment.size() > interval as u64 => rebuild(environment, segment, interval)?,
        _ => {}
    }
    Ok(())
}

/// Rebuilds a sealed segment's indexes from its batch headers.
fn rebuild(
    environment: &DirectoryEnvironment,
    segment: &Segment,
    interval: usize,
) -> io::Result<()> {
    for kind in [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex] {
        environment.disk.remove_if_present(&segment.path(kind))?;
    }
    let file = File::open(segment.path(SegmentFileKind::Log))?;
    let map = SegmentMap::read_only(&file, usize::try_from(segment.size()).unwrap_or(usize::MAX))?;
    let mut largest = TimestampOffset::NONE;
    let (mut since, mut position) = (0, 0);
    while let Ok(Some(batch)) = segment.batch_at(&map, position, map.published()) {
        largest.observe(batch.max_timestamp(), batch.last_offset());
        if since > interval {
            segment.index(batch.last_offset(), position, largest);
            since = 0;
        }
        since += batch.total_bytes();
        position += batch.total_bytes();
    }
    map.ensure_intact()?;
    segment.note_time(largest);
    // On a full disk the entries stay in memory, and the next start rebuilds them again.
    if !environment.space.is_full() {
        segment.persist_indexes(environment)?;
        segment.release_index_memory();
    }
    Ok(())
}
