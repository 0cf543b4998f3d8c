//! Writes again what recovery has found above the recovery point, before a sync counts it.
//!
//! If a sync of the previous process has failed, those bytes are clean in the page cache and absent
//! from the disk, and no later sync would write them. The work is part of the log's first sync, so
//! that it does not delay the start. The pages may be evicted until then, so the batches are
//! verified afterwards.
//!
//! Other files need less. Checkpoints and snapshots are new files each time, and recovery derives
//! the indexes and leader epochs above the recovery point again.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use crate::disk::OpenMode;
use crate::disk::file_window::{FileWindow, ReadSource};
use crate::disk::verified_writes::{VerifiedWriter, pieces};
use crate::error::StorageError;
use crate::log::state::{InheritedSegment, LogState, PARTITION_METADATA, SegmentSync};
use crate::segment::batch_walk::{batch_end, intact_batch};
use crate::segment::{Segment, SegmentFileKind};

const OPERATION: &str = "write the unsynced records of the previous process";
/// Older bytes than these are written only if the disk lacks them. A log without a recovery point
/// would otherwise be written as a whole.
const ALWAYS_WRITTEN_BYTES: u64 = 256 << 20;

impl LogState {
    /// Notes what a log that was just recovered has above its recovery point.
    pub(crate) fn note_inherited(&self) {
        let (from, segments) = (self.recovery_point(), self.segments.load());
        let first = match from < self.log_end() {
            true => Self::segment_index(&segments, from),
            false if was_never_synced(self) => segments.len(),
            false => return,
        };
        let inherited = segments.iter().skip(first).map(|segment| InheritedSegment {
            base_offset: segment.base_offset,
            size: segment.size(),
            checked_from: segment.checked_from(),
        });
        self.durability.lock().inherited = Some(inherited.collect());
    }
}

/// Makes sure that the next sync covers the inherited bytes.
pub(super) fn rewrite_inherited(
    log: &LogState,
    sync: &mut SegmentSync,
) -> Result<(), StorageError> {
    let Some(inherited) = &sync.inherited else { return Ok(()) };
    if was_never_synced(log) {
        log.environment.check_io(OPERATION, rewrite_topic_id(log))?;
    }
    let (segments, mut newer_bytes) = (log.segments.load_full(), 0);
    for found in inherited.iter().rev() {
        let Some(segment) = segments.iter().rfind(|it| it.base_offset == found.base_offset) else {
            continue;
        };
        match rewrite_segment(log, segment, found, newer_bytes) {
            // Retention or compaction has removed it.
            Err(StorageError::Deleted) => {}
            rewritten => rewritten?,
        }
        newer_bytes += found.size;
    }
    sync.inherited = None;
    Ok(())
}

fn was_never_synced(log: &LogState) -> bool {
    log.recovery_point() <= log.log_start()
}

fn rewrite_topic_id(log: &LogState) -> io::Result<()> {
    use io::ErrorKind::{NotFound, PermissionDenied};
    let (disk, path) = (&*log.environment.disk, log.directory.join(PARTITION_METADATA));
    let file = match disk.open(&path, OpenMode::Write) {
        // No process of this user has left it unsynced.
        Err(error) if matches!(error.kind(), NotFound | PermissionDenied) => return Ok(()),
        opened => opened?,
    };
    let mut writer = VerifiedWriter::new(disk, &file, &path);
    pieces(0..file.metadata()?.len())
        .try_for_each(|piece| writer.write(&read(&file, &piece)?, piece.start))
}

fn rewrite_segment(
    log: &LogState,
    segment: &Segment,
    found: &InheritedSegment,
    newer_bytes: u64,
) -> Result<(), StorageError> {
    let environment = &log.environment;
    let mut end = segment.size();
    if log.segments.truncation_count() == 0 {
        end = end.min(found.size);
    } else {
        // Newer batches may have taken the place of some.
        environment.write_buffer.release_segment(segment.file_id)?;
    }
    let start = first_unsynced_position(log, segment)?;
    if start >= end {
        return Ok(());
    }
    let file = match segment.file(environment) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        file => environment.check_io(OPERATION, file)?,
    };
    segment.ensure_not_truncated(environment, &file)?;
    let path = segment.path(SegmentFileKind::Log);
    let mut writer = VerifiedWriter::new(&*environment.disk, &file, &path);
    let rewritten = pieces(start..end).try_for_each(|piece| {
        let bytes = read(&file, &piece)?;
        let is_old = newer_bytes + (end - piece.end) >= ALWAYS_WRITTEN_BYTES;
        if is_old && writer.is_on_disk(&bytes, piece.start)?
            || writer.try_write(&bytes, piece.start)?
        {
            return Ok(());
        }
        let _no_trim_or_append = (log.saving.lock(), log.tail.lock_file());
        // The write buffer must not write to the same folio meanwhile.
        environment.write_buffer.release_segment(segment.file_id).map_err(io::Error::other)?;
        writer.force(&bytes, piece.start)
    });
    environment.check_io(OPERATION, rewritten)?;
    verify_rewritten(log, segment, start..end, found.checked_from)
}

fn first_unsynced_position(log: &LogState, segment: &Segment) -> Result<u64, StorageError> {
    let (environment, from) = (&log.environment, log.recovery_point());
    if from <= segment.base_offset {
        return Ok(0);
    }
    let map = segment.map(environment)?;
    // A damaged batch hides where the next one begins.
    let position = map.and_then(|map| segment.position_of_end(environment, &map, from).ok());
    Ok(position.unwrap_or(0) as u64)
}

/// Damage in what recovery has not read is repaired like any other. Batches that it has found
/// intact may have been served since, so the log must be recovered again if they are gone.
fn verify_rewritten(
    log: &LogState,
    segment: &Segment,
    Range { start, end }: Range<u64>,
    checked_from: u64,
) -> Result<(), StorageError> {
    let (environment, path) = (&log.environment, segment.path(SegmentFileKind::Log));
    let verify = || -> io::Result<_> {
        let mut file = FileWindow::open(&path, end, ReadSource::Cache)?;
        Ok(match first_damage(&mut file, start..end)? {
            Some(position) if position >= checked_from => (None, Some(position)),
            // After a truncation, no batch may begin where recovery began.
            Some(position) if log.segments.truncation_count() == 0 => {
                (Some(position), first_damage(&mut file, checked_from..end)?)
            }
            damaged => (damaged, None),
        })
    };
    let (damaged, evicted) = environment.check_io(OPERATION, verify())?;
    if segment.is_replaced() || evicted.is_some() && !path.exists() {
        return Ok(());
    }
    if let Some(position) = evicted {
        let cause = format!(
            "the records at byte {position} were only in the page cache, which has dropped them"
        );
        return Err(environment.health.take_log_offline(log.number.0, path, OPERATION, cause));
    }
    damaged.into_iter().for_each(|position| log.suspect(segment.base_offset, position));
    Ok(())
}

fn read(file: &File, range: &Range<u64>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    file.read_exact_at(&mut bytes, range.start).map(|()| bytes)
}

/// Returns the position of the first batch in a range that is not intact.
fn first_damage(file: &mut FileWindow, range: Range<u64>) -> io::Result<Option<u64>> {
    let mut position = range.start;
    while position < range.end {
        match batch_end(file, position)? {
            Some(end) if intact_batch(file, position..end)?.is_some() => position = end,
            _ => return Ok(Some(position)),
        }
    }
    Ok(None)
}
