//! Shortens the files of one segment, in place or through a copy that spares its readers and
//! the file's other names.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_protocol::ids::Offset;

use super::waiting::{Poller, retry_on_exhaustion, wait_until_released};
use crate::disk::OpenMode;
use crate::disk::paths::with_suffix;
use crate::environment::DirectoryEnvironment;
use crate::error::StorageError;
use crate::health;
use crate::index::{OffsetIndex, TimeIndex, TransactionIndex};
use crate::log::state::LogState;
use crate::segment::{Segment, SegmentFileKind};

/// Waiting for readers is worthwhile if it avoids copying at least this many bytes.
const WORTH_WAITING_BYTES: usize = 1 << 20;
/// How long to wait for readers.
const READER_WAIT: Duration = Duration::from_millis(50);
/// How long to wait for readers if there is no space for a copy.
const FULL_DISK_READER_WAIT: Duration = Duration::from_secs(2);

/// The part of a segment before `position`, which ends at `end`, as a segment of its own. It
/// still has the same file.
pub(super) fn shortened(
    log: &LogState,
    old: &Segment,
    position: usize,
    end: Offset,
) -> Result<Segment, StorageError> {
    let environment = &log.environment;
    let segment = Segment::new(
        environment,
        log.number,
        Arc::clone(&log.directory),
        old.base_offset,
        position as u64,
    );
    let (offsets, times) = environment.with_reserve(|| {
        let indexes = cut_indexes(environment, old, position as u64, end)
            .and_then(|indexes| segment.cut_gap_witnesses(environment).map(|()| indexes));
        environment.check_io("truncate an index", indexes)
    })?;
    segment.offset_index.store(Arc::new(offsets));
    *segment.time_index.lock() = times;
    Ok(segment)
}

/// Fails if the segment must be copied, and the disk has no space for the retained part. A retry
/// may find space, or no readers.
pub(super) fn check_space_for_copy(
    log: &LogState,
    cut: &Segment,
    file: &File,
    retained_bytes: u64,
) -> Result<(), StorageError> {
    let mut poller = Poller::new(FULL_DISK_READER_WAIT);
    while !has_space_for(log, retained_bytes) && (cut.has_readers() || has_other_name(file)) {
        if has_other_name(file) || !poller.pause() {
            return Err(StorageError::Full);
        }
    }
    Ok(())
}

/// Whether a hard link, such as a quarantined file, would lose its records with the segment's.
fn has_other_name(file: &File) -> bool {
    !file.metadata().is_ok_and(|it| it.nlink() <= 1)
}

/// Returns whether a copy of `bytes` bytes fits on the disk. True if the disk does not report
/// its space.
fn has_space_for(log: &LogState, bytes: u64) -> bool {
    let space = log.environment.disk.space(&log.environment.root);
    space.ok().flatten().is_none_or(|space| space.usable_bytes > bytes)
}

/// Truncates the file that a shortened segment shares with `old`. Readers can no longer find
/// `old`.
pub(super) fn cut_file(
    log: &LogState,
    old: Arc<Segment>,
    file: &File,
    short: &Segment,
) -> Result<(), StorageError> {
    let environment = &log.environment;
    old.close(environment);
    let bytes = short.size();
    let (has_space, sent_end) = (has_space_for(log, bytes), Arc::clone(&old.sent_end));
    let timeout = if !has_space {
        FULL_DISK_READER_WAIT
    } else if bytes < WORTH_WAITING_BYTES as u64 {
        Duration::ZERO
    } else {
        READER_WAIT
    };
    // On a full disk, a consumer of the removed records may find their checksum wrong.
    let is_in_sockets = || has_space && sent_end.load(Ordering::SeqCst) > bytes;
    if wait_until_released(old, timeout) && !is_in_sockets() && !has_other_name(file) {
        short.sent_end.fetch_max(sent_end.load(Ordering::SeqCst).min(bytes), Ordering::SeqCst);
        // Regardless of the error code, part of the file may be gone.
        let cut = cut_in_place(log, file, bytes);
        return cut.map_err(|error| environment.health.take_offline("truncate a segment", &error));
    }
    retry_on_exhaustion(log, || {
        let map = short.map(environment)?;
        let stays = map.as_ref().and_then(|map| map.bytes(0..short.limit(map)));
        let replaced = replace_file(log, short, stays.unwrap_or_default());
        environment.check_io("truncate a segment", replaced)?;
        log.environment.sync_directory(&log.directory)
    })
}

fn cut_in_place(log: &LogState, file: &File, bytes: u64) -> io::Result<()> {
    let disk = &*log.environment.disk;
    disk.set_len(file, bytes)?;
    // Sync before anything else is written there, so that a power loss cannot mix old and new
    // data.
    disk.sync_data(file).map_err(health::as_data_loss)
}

/// Writes the retained bytes to a new file under the old name.
fn replace_file(log: &LogState, short: &Segment, stays: &[u8]) -> io::Result<()> {
    let disk = &*log.environment.disk;
    let path = short.path(SegmentFileKind::Log);
    let temporary = with_suffix(&path, ".truncated");
    let file = disk.open(&temporary, OpenMode::Replace)?;
    disk.allocate(&file, 0, stays.len() as u64)?;
    if !stays.is_empty() {
        disk.write_at(&file, stays, 0)?;
    }
    crate::disk::map::views::ensure_intact(&[io::IoSlice::new(stays)])?;
    disk.sync_data(&file).map_err(health::as_data_loss)?;
    disk.rename(&temporary, &path)
}

/// Truncates the index files to the entries below the log end.
fn cut_indexes(
    environment: &DirectoryEnvironment,
    old: &Segment,
    position: u64,
    end: Offset,
) -> io::Result<(OffsetIndex, TimeIndex)> {
    old.persist_indexes(environment)?;
    let disk = &*environment.disk;
    let relative = old.relative(end);
    let cut = |kind: SegmentFileKind, len: &dyn Fn(&[u8]) -> usize| -> io::Result<()> {
        let path = old.path(kind);
        let bytes = match std::fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error),
        };
        // Old readers map this file, so it is replaced like the log itself.
        let temporary = with_suffix(&path, ".truncated");
        let file = disk.open(&temporary, OpenMode::Replace)?;
        let kept = bytes.get(..len(&bytes)).unwrap_or_default();
        disk.write_at(&file, kept, 0)?;
        disk.rename(&temporary, &path)
    };
    cut(SegmentFileKind::OffsetIndex, &|bytes| OffsetIndex::valid_prefix(bytes, position) * 8)?;
    cut(SegmentFileKind::TimeIndex, &|bytes| TimeIndex::valid_prefix(bytes, relative).0 * 12)?;
    cut(SegmentFileKind::TransactionIndex, &|bytes| {
        TransactionIndex::decode(bytes, end).file_bytes()
    })?;
    let offsets = std::fs::read(old.path(SegmentFileKind::OffsetIndex)).unwrap_or_default();
    let times = std::fs::read(old.path(SegmentFileKind::TimeIndex)).unwrap_or_default();
    let (count, last) = TimeIndex::valid_prefix(&times, relative);
    old.sealed.store(true, Ordering::Release);
    Ok((
        OffsetIndex::with_file(OffsetIndex::valid_prefix(&offsets, position)),
        TimeIndex::with_file(count, last),
    ))
}
