//! Reads the end of a log, cuts off what is torn, and rebuilds what is derived from it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::{Batch, HEADER_BYTES};

use super::damage::{HeaderVerdict, KeptDamage, ProvenEnd, ScanPoint, written_bytes};
use super::files::ListedKinds;
use super::headers::HeaderReader;
use super::indexes::load_indexes;
use super::scan_start::ScanStart;
use crate::disk::OpenMode;
use crate::disk::map::SegmentMap;
use crate::disk::paths::unused_name;
use crate::environment::DirectoryEnvironment;
use crate::error::StorageError;
use crate::index::TransactionIndex;
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::index::producers::ProducerStateManager;
use crate::log::damage::LogDamage;
use crate::log::evidence::{FileEnding, RecoveryEvidence};
use crate::log::producer_replay::{self, HoleCheck};
use crate::segment::batch_check::{BatchPrefix, PREFIX_BYTES};
use crate::segment::gap_witness::GapWitnesses;
use crate::segment::{Segment, SegmentFileKind, TimestampOffset};

/// The suffix of files that recovery quarantines.
const QUARANTINED_SUFFIX: &str = ".quarantined";

pub(super) struct LogRecovery<'r> {
    pub(super) environment: &'r DirectoryEnvironment,
    pub(super) directory: Arc<Path>,
    pub(super) kinds: ListedKinds,
    pub(super) headers: HeaderReader,
    pub(super) index_interval_bytes: usize,
    pub(super) epochs: LeaderEpochHistory,
    pub(super) proven: ProvenEnd<'r>,
    pub(super) is_hole: HoleCheck<'r>,
    /// Whether this kernel has seen all writes to the log.
    pub(super) is_cache_intact: bool,
    pub(super) producers: ProducerStateManager,
    pub(super) largest: TimestampOffset,
    pub(super) bytes_since_index: usize,
    /// The end of the segment's unconfirmed batches, which an index entry would confirm.
    pub(super) confirmed_position: usize,
    pub(super) is_trimmed: bool,
    /// The base offsets of the segments whose files were cut, in order.
    pub(super) trimmed: Vec<Offset>,
    /// The damage that stays in the log, in order.
    pub(super) kept: Vec<KeptDamage>,
    /// What was cut off.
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
            let next = segments.get(index + 1).map(|next| &**next);
            let end = self.scan_segment((&segment, next), from, &mut next_offset)?;
            scanned_bytes += end - from;
            let follower = segments.get(index + 1).map(|next| next.base_offset);
            let is_clean = end == segment.size();
            if follower.is_none() && !is_clean {
                let path = segment.path(SegmentFileKind::Log);
                let has_header = segment.size() - end >= HEADER_BYTES as u64;
                let ending = match has_header && self.ends_in_zeros(&segment, end)? {
                    true => Ok(FileEnding::Unwritten),
                    false => FileEnding::of(&path, end, segment.size()),
                };
                self.evidence.ending =
                    self.environment.check_io("read the end of a log", ending)?;
            }
            let has_all = self.is_cache_intact && next_offset >= self.proven.offset;
            if follower.is_none() && has_all && self.ends_in_zeros(&segment, end)? {
                self.is_trimmed = is_clean;
            } else {
                self.truncate_segment(&segment, end, next_offset)?;
                self.evidence.is_trimmed = !is_clean;
            }
            segment.set_size(end);
            // A gap before the next segment is allowed if this one's file was in its final form,
            // because compaction leaves such gaps, or if it is proven to be damage.
            // A power cut can also keep the names of later segments and none of their records.
            let is_unsynced = !self.is_cache_intact && next_offset >= self.proven.offset;
            let are_later_empty = || segments.iter().skip(index + 1).all(|it| it.size() == 0);
            let is_end =
                !is_clean || is_unsynced && (self.proven.is_rest_unsynced || are_later_empty());
            let is_cut_off = |base: Offset| {
                base < next_offset
                    || base > next_offset && is_end && !self.proven.spans(next_offset, base)
            };
            if follower.is_some_and(is_cut_off) {
                self.note_damage(&segment, end, next_offset);
                self.quarantine_from(segments, index + 1)?;
                break;
            }
            if let Some(base) = follower.filter(|base| *base > next_offset) {
                self.evidence.note_gap(next_offset);
                if (self.is_hole)(&segment, &(next_offset..base)) {
                    let after = next.and_then(first_header).map(|header| header.epoch);
                    self.proven.assign_epochs(
                        &mut self.epochs,
                        &(next_offset..base),
                        (None, after),
                    );
                    self.producers.skip_damage(next_offset);
                }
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
    /// batches end.
    fn scan_segment(
        &mut self,
        (segment, next): (&Segment, Option<&Segment>),
        from: u64,
        next_offset: &mut Offset,
    ) -> Result<u64, StorageError> {
        (self.bytes_since_index, self.confirmed_position) = (0, 0);
        let is_whole = from == segment.size();
        let disk = &*self.environment.disk;
        let indexes =
            load_indexes(disk, segment, self.kinds, from, *next_offset, is_whole && from > 0);
        let stored_index = self.environment.check_io("read an index", indexes)?;
        if is_whole {
            return Ok(from);
        }
        // Most logs have not grown since their save, and need no map.
        if *next_offset >= self.proven.offset && self.ends_in_zeros(segment, from)? {
            segment.set_checked_from(from);
            return Ok(from);
        }
        let map = {
            let opened = self.headers.file(segment);
            let len = usize::try_from(segment.size()).unwrap_or(usize::MAX);
            let map = opened.and_then(|file| SegmentMap::read_only(file, len));
            self.environment.check_io("map a segment", map)?
        };
        let witnesses = match self.kinds.has(SegmentFileKind::Gaps) {
            true => segment.gap_witnesses(self.environment)?,
            false => GapWitnesses::from_sorted(segment.base_offset, std::iter::empty()),
        };
        let mut point = ScanPoint {
            segment,
            witnesses: &witnesses,
            stored_index: &stored_index,
            file: map.bytes(0..map.published()).unwrap_or_default(),
            next_segment: next.map(|next| next.base_offset),
            next_header: next.and_then(first_header),
            position: usize::try_from(from).unwrap_or(usize::MAX),
            offset: *next_offset,
            epoch: self.epochs.latest(),
        };
        let (mut checked_from, mut ranges) = (from, None);
        loop {
            let batch = Batch::parse(point.file.get(point.position..).unwrap_or_default());
            let batch = batch.ok().map(|(batch, _)| batch).filter(|it| it.verify_crc().is_ok());
            let damage = match batch.map(|it| (self.proven.check_header(point, &it), it)) {
                Some((HeaderVerdict::Intact, batch)) => {
                    self.apply(segment, point.position, &batch);
                    point.position += batch.total_bytes();
                    (point.offset, point.epoch) = (batch.next_offset(), self.epochs.latest());
                    continue;
                }
                Some((HeaderVerdict::Damaged(damage), _)) => Some(damage),
                Some((HeaderVerdict::End, _)) => None,
                None => self.proven.find_damage(self.environment, point, &mut ranges)?,
            };
            let Some(damage) = damage else { break };
            self.skip_damage(point, &damage);
            (point.position, point.offset) = (damage.end_position, damage.offsets.end);
            (point.epoch, checked_from) = (self.epochs.latest(), damage.end_position as u64);
            self.kept.push(damage);
        }
        // The log must not be truncated at a page that could not be read.
        segment.ensure_intact(self.environment, &map)?;
        segment.set_checked_from(checked_from);
        *next_offset = point.offset;
        Ok(point.position as u64)
    }

    /// Adds an intact batch to everything that is derived from the log.
    #[inline]
    fn apply(&mut self, segment: &Segment, position: usize, batch: &Batch<'_>) {
        self.epochs.assign(batch.leader_epoch(), batch.base_offset());
        if let Some(aborted) = producer_replay::apply(&mut self.producers, batch) {
            segment.with_transactions(|index| index.push(aborted));
        }
        self.largest.observe(batch.max_timestamp(), batch.last_offset());
        segment.observe(batch.record_count());
        if self.bytes_since_index > self.index_interval_bytes
            && position >= self.confirmed_position.max(1)
        {
            segment.index(batch.last_offset(), position, self.largest);
            self.bytes_since_index = 0;
        }
        self.bytes_since_index += batch.total_bytes();
    }

    /// Derives what can be known about damaged batches, which a repair needs.
    fn skip_damage(&mut self, point: ScanPoint<'_>, damage: &KeptDamage) {
        let own = point.header_at(point.position);
        let after = point.header_at(damage.end_position).map(|header| header.epoch);
        // If the base offset is the damage, the epoch is right.
        let moved = own.filter(|own| damage.is_header_only && own.base_offset != point.offset);
        let epochs = (own.map(|own| own.epoch), after.or(moved.map(|own| own.epoch)));
        self.proven.assign_epochs(&mut self.epochs, &damage.offsets, epochs);
        self.producers.skip_damage(point.offset);
        // If the records are given up, their abort markers are written again from these entries.
        let file = std::fs::read(point.segment.path(SegmentFileKind::TransactionIndex));
        let stored = TransactionIndex::decode(&file.unwrap_or_default(), damage.offsets.end);
        for aborted in stored.into_entries().into_iter().filter(|it| it.last_offset >= point.offset)
        {
            point.segment.with_transactions(|index| index.push(aborted));
        }
        if point.position == self.confirmed_position
            && point.position > 0
            && !damage.offsets.is_empty()
        {
            // The next scan needs the entry to keep the batches before it.
            point.segment.index(point.offset, point.position, self.largest);
        }
        self.confirmed_position = damage.confirmed_position.max(self.confirmed_position);
        // A reader finds the next batch only through the index.
        self.bytes_since_index = self.index_interval_bytes + 1;
    }

    /// Returns whether nothing was written after the last valid batch. This relies on the kernel
    /// having seen all writes, and on batches being written header first. Such a file is trimmed
    /// later, when its log is idle, because freeing allocated pages costs more than the rest of
    /// opening a log.
    fn ends_in_zeros(&mut self, segment: &Segment, end: u64) -> Result<bool, StorageError> {
        let read = self.headers.read(segment, end).map(|header| header == [0; HEADER_BYTES]);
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
            let bytes = map.bytes(0..len).unwrap_or_default();
            let written = written_bytes(&path, bytes, start)?;
            if let Some(kept) = bytes.get(start..start + written).filter(|_| written > 0) {
                let stem = self.directory.join(format!("{:020}", next_offset.0));
                let name = unused_name(&stem, QUARANTINED_SUFFIX);
                let aside = disk.open(&name, OpenMode::CreateNew)?;
                // Every attempt to open the log on a full disk would leave another partial copy.
                disk.write_at(&aside, kept, 0).inspect_err(|_| _ = disk.remove_file(&name))?;
                damage.insert(begin_damage(segment, end, next_offset)).observe(kept);
                disk.sync_data(&aside)?;
            }
            map.ensure_intact()?;
            drop(map);
            disk.set_len(&file, end)
        };
        let environment = self.environment;
        environment.with_reserve(|| environment.check_io("truncate a torn log", cut()))?;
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

fn first_header(segment: &Segment) -> Option<BatchPrefix> {
    let mut bytes = [0; PREFIX_BYTES];
    File::open(segment.path(SegmentFileKind::Log)).ok()?.read_exact_at(&mut bytes, 0).ok()?;
    BatchPrefix::decode(&bytes)
}
