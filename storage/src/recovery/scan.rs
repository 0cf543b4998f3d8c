//! Reads the end of a log, cuts off what is not intact, and rebuilds what is derived from it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::record::batch::{Batch, HEADER_BYTES};

use super::indexes::load_indexes;
use super::scan_start::ScanStart;
use crate::disk::OpenMode;
use crate::disk::map::SegmentMap;
use crate::disk::paths::unused_name;
use crate::environment::DirectoryEnvironment;
use crate::error::StorageError;
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::index::producers::ProducerStateManager;
use crate::log::damage::LogDamage;
use crate::log::evidence::{FileEnding, RecoveryEvidence};
use crate::log::producer_replay;
use crate::segment::batch_check::BatchPrefix;
use crate::segment::{Segment, SegmentFileKind, TimestampOffset};

/// The suffix of files that recovery quarantines.
const QUARANTINED_SUFFIX: &str = ".quarantined";

pub(super) struct LogRecovery<'r> {
    pub(super) environment: &'r DirectoryEnvironment,
    pub(super) directory: Arc<Path>,
    pub(super) index_interval_bytes: usize,
    pub(super) epochs: LeaderEpochHistory,
    /// The content of `leader-epoch-checkpoint`, which is complete below `synced_end`.
    pub(super) stored_epochs: Option<LeaderEpochHistory>,
    pub(super) synced_end: Option<Offset>,
    pub(super) producers: ProducerStateManager,
    pub(super) largest: TimestampOffset,
    pub(super) bytes_since_index: usize,
    pub(super) is_trimmed: bool,
    /// The base offsets of the segments whose files were cut, in order.
    pub(super) trimmed: Vec<Offset>,
    pub(super) damage: Option<LogDamage>,
    pub(super) evidence: RecoveryEvidence,
}

impl LogRecovery<'_> {
    /// Reads everything from `start` on; returns the log's end and how many bytes were read.
    pub(super) fn scan(
        &mut self,
        segments: &mut Vec<Arc<Segment>>,
        start: ScanStart,
    ) -> Result<(Offset, u64), StorageError> {
        let mut next_offset = start.offset;
        let mut scanned_bytes = 0;
        let mut index = start.segment;
        while let Some(segment) = segments.get(index).cloned() {
            let is_first = index == start.segment;
            let from = if is_first { start.position } else { 0 };
            self.largest = match start.mark {
                Some(mark) if is_first => TimestampOffset {
                    timestamp: mark.largest_timestamp,
                    offset: mark.largest_offset,
                },
                _ => TimestampOffset::NONE,
            };
            next_offset = next_offset.max(segment.base_offset);
            let synced = start.recovery_point.filter(|_| index + 1 == segments.len());
            let end = self.scan_segment(&segment, from, &mut next_offset, synced)?;
            scanned_bytes += end - from;
            let follower = segments.get(index + 1).map(|next| next.base_offset);
            let is_clean = end == segment.size();
            if follower.is_none() && !is_clean {
                let path = segment.path(SegmentFileKind::Log);
                let ending = FileEnding::of(&path, end, segment.size());
                self.evidence.ending =
                    self.environment.check_io("read the end of a log", ending)?;
            }
            if follower.is_none() && start.mark.is_some() && self.ends_in_zeros(&segment, end)? {
                self.is_trimmed = is_clean;
            } else {
                self.truncate_segment(&segment, end, next_offset)?;
                self.evidence.is_trimmed = !is_clean;
            }
            segment.set_size(end);
            // A gap before the next segment is allowed only if this one's file was in its final
            // form: compaction leaves such gaps.
            // A power cut can also keep the names of later segments and none of their records.
            let is_unsynced = start.mark.is_none() && Some(next_offset) >= start.recovery_point;
            let is_end = !is_clean
                || is_unsynced && segments.iter().skip(index + 1).all(|later| later.size() == 0);
            if follower.is_some_and(|base| base < next_offset || base > next_offset && is_end) {
                self.note_damage(&segment, end, next_offset);
                self.quarantine_from(segments, index + 1)?;
                break;
            }
            if follower > Some(next_offset) {
                self.evidence.note_gap(next_offset);
            }
            if follower.is_some() {
                *segment.largest.lock() = Some(self.largest);
                segment.note_time(self.largest);
                let persisted = segment.persist_indexes(self.environment);
                self.environment.check_io("write an index", persisted)?;
                segment.release_index_memory();
            }
            index += 1;
        }
        Ok((next_offset, scanned_bytes))
    }

    /// Scans one segment from a position on and rebuilds its indexes from there. Returns where its
    /// last valid batch ends. `synced` is an offset at which the segment once ended.
    fn scan_segment(
        &mut self,
        segment: &Segment,
        from: u64,
        next_offset: &mut Offset,
        synced: Option<Offset>,
    ) -> Result<u64, StorageError> {
        self.bytes_since_index = 0;
        let is_whole = from == segment.size();
        let disk = &*self.environment.disk;
        let indexes = load_indexes(disk, segment, from, *next_offset, is_whole && from > 0);
        self.environment.check_io("read an index", indexes)?;
        if is_whole {
            return Ok(from);
        }
        let map = {
            let opened = File::open(segment.path(SegmentFileKind::Log));
            let len = usize::try_from(segment.size()).unwrap_or(usize::MAX);
            let map = opened.and_then(|file| SegmentMap::read_only(&file, len));
            self.environment.check_io("map a segment", map)?
        };
        let mut position = usize::try_from(from).unwrap_or(usize::MAX);
        let mut checked_from = from;
        while let Ok(Some(batch)) = segment.batch_at(&map, position, map.published()) {
            let follows = batch.base_offset() >= *next_offset
                && batch.last_offset_delta() >= 0
                && batch.last_offset().0 < i64::MAX
                && self.epochs.latest().is_none_or(|latest| batch.leader_epoch() >= latest);
            if !follows || batch.verify_crc().is_err() {
                break;
            }
            let following = map.bytes(position + batch.total_bytes()..map.published());
            // The checksum covers neither the base offset nor the leader epoch.
            let next = BatchPrefix::decode(following.unwrap_or_default());
            let has_moved = match next {
                Some(next) => next.exposes(&batch, *next_offset, self.epochs.latest()),
                None => {
                    let count = i64::from(batch.last_offset_delta()) + 1;
                    batch.base_offset() > *next_offset && synced == Some(next_offset.plus(count))
                }
            };
            if has_moved {
                break;
            }
            let corrected = self.corrected_epoch(&batch).filter(|_| next.is_none());
            if corrected.is_some() {
                // The batch stays, so that a read reports it and a repair restores its header.
                checked_from = (position + batch.total_bytes()) as u64;
            }
            self.epochs.assign(corrected.unwrap_or(batch.leader_epoch()), batch.base_offset());
            if let Some(aborted) = producer_replay::apply(&mut self.producers, &batch) {
                segment.with_transactions(|index| index.push(aborted));
            }
            self.largest.observe(batch.max_timestamp(), batch.last_offset());
            segment.observe(batch.record_count());
            if self.bytes_since_index > self.index_interval_bytes && position > 0 {
                segment.index(batch.last_offset(), position, self.largest);
                self.bytes_since_index = 0;
            }
            self.bytes_since_index += batch.total_bytes();
            *next_offset = batch.next_offset();
            position += batch.total_bytes();
        }
        // The log must not be truncated at a page that could not be read.
        segment.ensure_intact(self.environment, &map)?;
        segment.set_checked_from(checked_from);
        Ok(position as u64)
    }

    /// Returns the stored epoch of a synced batch that begins a new epoch only by a flipped bit.
    fn corrected_epoch(&self, batch: &Batch<'_>) -> Option<LeaderEpoch> {
        let stored = self.stored_epochs.as_ref()?;
        let (base, epoch) = (batch.base_offset(), batch.leader_epoch());
        let is_raised = Some(epoch) > self.epochs.latest()
            && Some(batch.next_offset()) <= self.synced_end
            && stored.is_raised(base, epoch);
        is_raised.then(|| stored.epoch_at(base))
    }

    /// Returns whether nothing was written after the last valid batch. This relies on the kernel
    /// having seen all writes, and on batches being written header first. Such a file is trimmed
    /// later, when its log is idle, because freeing allocated pages costs more than the rest of
    /// opening a log.
    fn ends_in_zeros(&self, segment: &Segment, end: u64) -> Result<bool, StorageError> {
        let mut head = [0; HEADER_BYTES];
        let left = usize::try_from(segment.size() - end).unwrap_or(usize::MAX);
        let Some(head) = head.get_mut(..left.min(HEADER_BYTES)) else { return Ok(false) };
        let read = File::open(segment.path(SegmentFileKind::Log))
            .and_then(|file| file.read_exact_at(head, end))
            .map(|()| head.iter().all(|byte| *byte == 0));
        self.environment.check_io("read the end of a log", read)
    }

    /// Truncates a segment's file after its last valid batch.
    fn truncate_segment(
        &mut self,
        segment: &Segment,
        end: u64,
        next_offset: Offset,
    ) -> Result<(), StorageError> {
        let file_bytes = segment.size();
        if end == file_bytes {
            return Ok(());
        }
        let path = segment.path(SegmentFileKind::Log);
        let disk = &*self.environment.disk;
        let mut damage = None;
        let mut cut = || -> io::Result<()> {
            let file = disk.open(&path, OpenMode::Write)?;
            let len = usize::try_from(file_bytes).unwrap_or(usize::MAX);
            let map = SegmentMap::read_only(&file, len)?;
            let start = usize::try_from(end).unwrap_or(usize::MAX);
            let rest = map.bytes(start..len).unwrap_or_default();
            // Zeros where a header belongs are space that was never written, so the rest need not
            // be read.
            let is_torn = rest.iter().take(HEADER_BYTES).any(|byte| *byte != 0);
            if is_torn && let Some(kept) = rest.get(..written_bytes(rest)) {
                let stem = self.directory.join(format!("{:020}", next_offset.0));
                let aside = unused_name(&stem, QUARANTINED_SUFFIX);
                let aside = disk.open(&aside, OpenMode::CreateNew)?;
                disk.write_at(&aside, kept, 0)?;
                damage.insert(begin_damage(segment, end, next_offset)).observe(kept);
                disk.sync_data(&aside)?;
            }
            map.ensure_intact()?;
            drop(map);
            disk.set_len(&file, end)
        };
        self.environment.check_io("truncate a torn log", cut())?;
        self.damage = self.damage.take().or(damage);
        self.trimmed.push(segment.base_offset);
        Ok(())
    }

    /// Records that the log is discarded from here on, unless earlier damage is already recorded.
    fn note_damage(&mut self, segment: &Segment, end: u64, next_offset: Offset) {
        self.damage.get_or_insert_with(|| begin_damage(segment, end, next_offset));
    }

    /// Quarantines segments that cannot follow the recovered part.
    fn quarantine_from(
        &mut self,
        segments: &mut Vec<Arc<Segment>>,
        index: usize,
    ) -> Result<(), StorageError> {
        for segment in segments.drain(index..).rev() {
            if let Some(damage) = &mut self.damage {
                damage.later_segments += 1;
            }
            // An empty file cannot be mapped.
            if let Some(damage) = self.damage.as_mut().filter(|_| segment.size() > 0) {
                let map = File::open(segment.path(SegmentFileKind::Log)).and_then(|file| {
                    let len = usize::try_from(segment.size()).unwrap_or(usize::MAX);
                    SegmentMap::read_only(&file, len)
                });
                let map = self.environment.check_io("map a segment", map)?;
                damage.observe(map.bytes(0..map.published()).unwrap_or_default());
            }
            for kind in SegmentFileKind::ALL {
                let path = segment.path(kind);
                let aside = unused_name(&path, QUARANTINED_SUFFIX);
                match self.environment.disk.rename(&path, &aside) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    renamed => self.environment.check_io("quarantine a segment", renamed)?,
                }
            }
        }
        Ok(())
    }
}

fn begin_damage(segment: &Segment, position: u64, from: Offset) -> LogDamage {
    let path = segment.path(SegmentFileKind::Log);
    LogDamage { path, position, from, end: from, later_segments: 0, may_be_missed: false }
}

/// Returns the length up to the last non-zero byte.
fn written_bytes(bytes: &[u8]) -> usize {
    const STEP: usize = 4096;
    let last = bytes.chunks(STEP).rposition(|chunk| chunk.iter().any(|byte| *byte != 0));
    last.map_or(0, |last| ((last + 1) * STEP).min(bytes.len()))
}
