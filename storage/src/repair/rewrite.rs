//! Writes a repaired copy of a sealed segment and swaps it in.
//!
//! The files are written and synced under the suffix `.repair`, which the next start removes. Then
//! they are renamed over the old ones: the transaction index, the log, the other indexes. Until the
//! log is renamed, the damage is still there and is repaired again after a crash. After that, the
//! old offset and time indexes are only hints that readers check, and the next start renames the
//! gap witnesses.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::Batch;

use super::error::RepairError;
use crate::disk::OpenMode;
use crate::disk::file_window::{FileWindow, ReadSource, WINDOW_BYTES};
use crate::disk::paths::{unused_name, with_suffix};
use crate::environment::background::BackgroundPacer;
use crate::error::StorageError;
use crate::index::producers::{ProducerChange, ProducerStateManager};
use crate::index::{AbortedTransaction, OffsetIndex, TimeIndex, TransactionIndex};
use crate::log::admission;
use crate::log::state::LogState;
use crate::segment::batch_check::DamagedRange;
use crate::segment::file_scan::FileScan;
use crate::segment::file_scan::boundaries::Boundaries;
use crate::segment::gap_witness::{GapWitness, GapWitnesses};
use crate::segment::holes::{self, REPAIR_SUFFIX};
use crate::segment::manifest::ManifestEntry;
use crate::segment::{Segment, SegmentFileKind, TimestampOffset};
use crate::space::Purpose;

/// The files of a repaired segment, in the order in which they are swapped in.
const KINDS: [SegmentFileKind; 4] = [
    SegmentFileKind::TransactionIndex,
    SegmentFileKind::Log,
    SegmentFileKind::OffsetIndex,
    SegmentFileKind::TimeIndex,
];
/// The maximum file size whose positions every reader can represent.
const MAX_SEGMENT_BYTES: u64 = i32::MAX as u64;

/// A copy of a segment in which new batches replace a range of bytes.
#[derive(Debug)]
pub(super) struct SegmentRewrite {
    state: Arc<LogState>,
    pub(super) source: Arc<Segment>,
    /// The bytes of the source that are replaced.
    pub(super) replaced: Range<u64>,
    /// Created with the first batch, so that a failed attempt copies nothing.
    file: Option<File>,
    /// The size of the new batches.
    pub(super) inserted_bytes: u64,
    /// The new segment, once its files are complete.
    pub(super) finished: Option<Segment>,
    /// The new segment's entry in the manifest, if it has batches.
    pub(super) entry: Option<ManifestEntry>,
    pacer: BackgroundPacer,
    has_files: bool,
    has_witnesses: bool,
    /// The copies of damaged bytes, which are removed unless the segment is swapped in.
    quarantined: Vec<PathBuf>,
}

impl SegmentRewrite {
    pub(super) fn new(state: &Arc<LogState>, source: &Arc<Segment>, replaced: Range<u64>) -> Self {
        Self {
            state: Arc::clone(state),
            source: Arc::clone(source),
            replaced,
            file: None,
            inserted_bytes: 0,
            finished: None,
            entry: None,
            pacer: state.environment.appends.pacer(),
            has_files: false,
            has_witnesses: false,
            quarantined: Vec::new(),
        }
    }

    /// Opens the source for reading.
    pub(super) fn read_source(&self) -> Result<FileWindow, StorageError> {
        let (path, size) = (self.source.path(SegmentFileKind::Log), self.source.size());
        self.state.environment.write_buffer.write_segment(self.source.file_id)?;
        let window = FileWindow::open(&path, size, ReadSource::Cache);
        self.state.environment.check_io("open a segment", window)
    }

    /// Appends new batches.
    pub(super) fn push(&mut self, batches: &[u8]) -> Result<(), RepairError> {
        let position = self.replaced.start + self.inserted_bytes;
        let suffix_bytes = self.source.size() - self.replaced.end;
        if position + batches.len() as u64 + suffix_bytes > MAX_SEGMENT_BYTES {
            return Err(RepairError::TooLarge);
        }
        let file = self.take_file()?;
        let written = self.write(&file, batches, position);
        self.file = Some(file);
        written?;
        self.inserted_bytes += batches.len() as u64;
        Ok(())
    }

    fn take_file(&mut self) -> Result<File, StorageError> {
        if let Some(file) = self.file.take() {
            return Ok(file);
        }
        let file = self.create(SegmentFileKind::Log)?;
        self.copy(0..self.replaced.start, &file, 0)?;
        Ok(file)
    }

    fn path(&self, kind: SegmentFileKind) -> PathBuf {
        with_suffix(&self.source.path(kind), REPAIR_SUFFIX)
    }

    fn create(&mut self, kind: SegmentFileKind) -> Result<File, StorageError> {
        self.has_files = true;
        // A new log may have the directory's name once this one is deleted.
        let _alone = self.state.segments.lock();
        self.state.ensure_available()?;
        let environment = &self.state.environment;
        let file = environment.disk.open(&self.path(kind), OpenMode::Replace);
        environment.check_io("create a repaired segment", file)
    }

    fn write(&mut self, file: &File, bytes: &[u8], position: u64) -> Result<(), StorageError> {
        let environment = &self.state.environment;
        // A full disk cannot heal without its internal logs, and a repair returns its space.
        let purpose = match Purpose::of_log(&self.state.topic, self.state.topic_id) {
            purpose @ (Purpose::Records | Purpose::Metadata) => purpose,
            _ => Purpose::Compaction,
        };
        environment.claim_space(purpose, bytes.len() as u64)?;
        let written = environment.disk.write_at(file, bytes, position);
        let written = written.and_then(|()| self.pacer.write_back(file, bytes.len()));
        self.pacer.pause();
        environment.check_io("write a repaired segment", written)
    }

    /// Copies bytes of the source to `position` in a file.
    fn copy(&mut self, bytes: Range<u64>, file: &File, position: u64) -> Result<(), StorageError> {
        let mut window = self.read_source()?;
        for from in bytes.clone().step_by(WINDOW_BYTES) {
            let read = window.bytes(from, (bytes.end - from).min(WINDOW_BYTES as u64) as usize);
            let read = self.state.environment.check_io("read a segment", read)?;
            self.write(file, read, position + from - bytes.start)?;
        }
        Ok(())
    }

    /// Completes and syncs the files. `known` are aborted transactions that stay in the index;
    /// further ones are derived if `producers` gives the state at the start of the segment.
    pub(super) fn finish(
        &mut self,
        mut known: Vec<AbortedTransaction>,
        mut producers: Option<&mut ProducerStateManager>,
    ) -> Result<(), RepairError> {
        let state = Arc::clone(&self.state);
        let environment = &*state.environment;
        let file = self.take_file()?;
        let inserted = self.replaced.start..self.replaced.start + self.inserted_bytes;
        self.copy(self.replaced.end..self.source.size(), &file, inserted.end)?;
        environment.check_io("sync a repaired segment", environment.disk.sync_data(&file))?;
        let size = inserted.end + self.source.size() - self.replaced.end;
        let (directory, base) = (Arc::clone(&state.directory), self.source.base_offset);
        let segment = Segment::new(environment, state.number, directory, base, size);
        let interval = state.config.load().index_interval_bytes as usize;
        let (mut largest, mut indexed, mut intact_bytes) = (TimestampOffset::NONE, 0, 0);
        let (mut derived, mut last_offset, mut end) = (Vec::new(), None, 0);
        let (boundaries, mut confirmed) = (self.kept_boundaries(), 0);
        let mut visit = |position: u64, batch: &Batch<'_>| {
            if inserted.contains(&position) {
                intact_bytes += batch.total_bytes() as u64;
            }
            last_offset = Some(batch.last_offset());
            largest.observe(batch.max_timestamp(), batch.last_offset());
            if position > end {
                confirmed = boundaries.first_from(position).unwrap_or(position);
            }
            end = position + batch.total_bytes() as u64;
            // The entry at `confirmed` is the next scan's evidence of where the damage ends.
            if position == confirmed && position > 0
                || position > confirmed && position as usize - indexed > interval
            {
                indexed = position as usize;
                segment.index(batch.last_offset(), indexed, largest);
            } else if end == confirmed && self.keeps_damage_at(end) {
                segment.index(batch.next_offset(), end as usize, largest);
            }
            derived.extend(producers.as_deref_mut().and_then(|state| replay(state, batch)));
        };
        let (path, rules) = (self.path(SegmentFileKind::Log), state.batch_rules(&self.source));
        let kept = self.kept_witnesses()?;
        let scanned = FileScan::open(&path, size, rules, ReadSource::Cache).and_then(|scan| {
            let mut scan =
                scan.with_witnesses(kept.clone()).with_boundaries(self.kept_boundaries());
            let mut pacer = environment.appends.pacer();
            while scan.step(&mut visit)? > 0 {
                pacer.pause();
            }
            Ok(scan.take_missing_witnesses())
        });
        let witnesses = kept.with(&environment.check_io("read a repaired segment", scanned)?);
        if intact_bytes != self.inserted_bytes {
            return Err(RepairError::Rejected("its batches do not fit between the intact ones"));
        }
        segment.note_time(largest);
        *segment.largest.lock() = Some(largest);
        // The sort is stable, so a known entry wins over a derived one.
        known.append(&mut derived);
        known.sort_by_key(|transaction| transaction.last_offset);
        known.dedup_by_key(|transaction| transaction.last_offset);
        self.write_indexes(&segment, known)?;
        self.write_witnesses(&witnesses)?;
        segment.sealed.store(true, Ordering::Release);
        segment.finished.store(true, Ordering::Release);
        self.finished = Some(segment);
        self.entry = last_offset.map(|last_offset| ManifestEntry {
            base_offset: base,
            last_offset,
            bytes: size,
        });
        Ok(())
    }

    /// The position of a byte of the source in the new file, unless it is replaced.
    fn moved(&self, position: u64) -> Option<u64> {
        let Range { start, end } = self.replaced;
        let after = position.checked_sub(end).map(|at| start + self.inserted_bytes + at);
        if position < start { Some(position) } else { after }
    }

    /// The ends of the damaged ranges that are copied, with their unconfirmed batches.
    fn kept_boundaries(&self) -> Boundaries {
        let mut boundaries = Boundaries::default();
        for range in self.source.integrity.damage.lock().iter() {
            if let Some(last) =
                range.confirmed_position.checked_sub(1).and_then(|it| self.moved(it))
            {
                boundaries.add(last + 1, range.unconfirmed.end);
            }
        }
        boundaries
    }

    /// Whether damaged batches begin at a position of the new file.
    fn keeps_damage_at(&self, position: u64) -> bool {
        let damage = self.source.integrity.damage.lock();
        let mut ranges = damage.iter().filter(|it| !it.bytes.is_empty() && !it.offsets.is_empty());
        ranges.any(|it| self.moved(it.bytes.start) == Some(position))
    }

    /// The witnesses of the batches that are copied, which may have damage of their own.
    fn kept_witnesses(&self) -> Result<GapWitnesses, StorageError> {
        let known = self.source.gap_witnesses(&self.state.environment)?;
        let kept = known.iter().filter(|it| it.position < self.source.size());
        let kept =
            kept.filter_map(|it| Some(GapWitness { position: self.moved(it.position)?, ..it }));
        Ok(GapWitnesses::from_sorted(self.source.base_offset, kept))
    }

    fn write_witnesses(&mut self, witnesses: &GapWitnesses) -> Result<(), StorageError> {
        let path = self.source.path(SegmentFileKind::Gaps);
        if witnesses.bytes().is_empty() && !path.exists() || path.is_dir() {
            return Ok(());
        }
        self.has_witnesses = true;
        let file = self.create(SegmentFileKind::Gaps)?;
        self.write(&file, witnesses.bytes(), 0)?;
        let environment = &self.state.environment;
        environment.check_io("sync gap witnesses", environment.disk.sync_data(&file))
    }

    fn write_indexes(
        &mut self,
        segment: &Segment,
        aborted: Vec<AbortedTransaction>,
    ) -> Result<(), StorageError> {
        let offsets = self.create(SegmentFileKind::OffsetIndex)?;
        let times = self.create(SegmentFileKind::TimeIndex)?;
        let transactions = self.create(SegmentFileKind::TransactionIndex)?;
        let disk = &*self.state.environment.disk;
        let write = || -> io::Result<()> {
            let index = segment.offset_index.load_full();
            index.persist(disk, &offsets)?;
            segment.offset_index.store(Arc::new(OffsetIndex::with_file(index.len())));
            let (start, entries) = segment.time_index.lock().unwritten();
            TimeIndex::write(disk, &times, start, &entries)?;
            segment.time_index.lock().written(entries.len());
            let mut index = TransactionIndex::default();
            aborted.into_iter().for_each(|transaction| index.push(transaction));
            let (_, bytes) = index.unwritten();
            disk.write_at(&transactions, &bytes, 0)?;
            // Loaded again after the swap, so that a rebuild from the batches replaces all entries.
            *segment.transactions.lock() = None;
            [&offsets, &times, &transactions].into_iter().try_for_each(|it| disk.sync_data(it))
        };
        self.state.environment.check_io("write an index", write())
    }

    /// Keeps damaged bytes of the source in a file beside the log.
    pub(super) fn quarantine(&mut self, damage: &DamagedRange) -> Result<(), StorageError> {
        if damage.bytes.is_empty() || !self.read_source()?.reaches(damage.bytes.start) {
            return Ok(());
        }
        let environment = Arc::clone(&self.state.environment);
        let stem = self.state.directory.join(format!("{:020}", damage.offsets.start.0));
        let path = unused_name(&stem, ".damaged.quarantined");
        let file = environment.disk.open(&path, OpenMode::CreateNew);
        let file = environment.check_io("quarantine damaged bytes", file)?;
        self.quarantined.push(path);
        self.copy(damage.bytes.clone(), &file, 0)?;
        environment.check_io("quarantine damaged bytes", environment.disk.sync_data(&file))
    }
}

/// Puts finished segments in the place of their sources, with three syncs however many they are.
/// The caller holds the log's locks and has checked that the sources are still sealed segments of
/// the log.
pub(super) fn swap_in(
    state: &LogState,
    rewrites: &mut [SegmentRewrite],
    offsets: &Range<Offset>,
) -> io::Result<()> {
    if rewrites.is_empty() {
        return Ok(());
    }
    let disk = &*state.environment.disk;
    for SegmentRewrite { source, quarantined, .. } in &mut *rewrites {
        quarantined.clear();
        // Readers that still have the source must not read the new files.
        source.with_transactions(|_| ());
        source.set_replaced();
        source.close(&state.environment);
    }
    for kind in KINDS {
        rewrites.iter().try_for_each(|it| disk.rename(&it.path(kind), &it.source.path(kind)))?;
        if matches!(kind, SegmentFileKind::TransactionIndex | SegmentFileKind::Log) {
            disk.sync_directory(&state.directory)?;
        }
    }
    for rewrite in rewrites.iter().filter(|it| it.has_witnesses) {
        let kind = SegmentFileKind::Gaps;
        disk.rename(&rewrite.path(kind), &rewrite.source.path(kind))?;
    }
    // The indexes of a missing segment would be mistaken for evidence of another hole.
    for base in holes::orphans(&disk.list(&state.directory)?) {
        for kind in KINDS.into_iter().filter(|_| offsets.contains(&base)) {
            disk.remove_if_present(&kind.path(&state.directory, base))?;
        }
    }
    let mut segments = Vec::clone(&state.segments.load());
    for rewrite in rewrites {
        let index = LogState::segment_index(&segments, rewrite.source.base_offset);
        let (Some(segment), Some(slot)) = (rewrite.finished.take(), segments.get_mut(index)) else {
            return Err(io::Error::other("a repaired segment is incomplete"));
        };
        // The next inspection finds the remaining damage, or removes the marker.
        let is_doubted = rewrite.source.integrity.is_doubted();
        segment.integrity.is_suspect.store(is_doubted, Ordering::Release);
        *slot = Arc::new(segment);
        rewrite.has_files = false;
    }
    state.segments.replace(segments);
    disk.sync_directory(&state.directory)
}

impl Drop for SegmentRewrite {
    fn drop(&mut self) {
        if self.state.ensure_available().is_err() {
            return;
        }
        // The next start removes what is left. Witnesses without a log would count as swapped in.
        let disk = &*self.state.environment.disk;
        self.quarantined.iter().for_each(|path| _ = disk.remove_file(path));
        if self.has_files && disk.remove_if_present(&self.path(SegmentFileKind::Gaps)).is_ok() {
            KINDS.into_iter().for_each(|kind| _ = disk.remove_file(&self.path(kind)));
        }
    }
}

/// Applies a batch to the state of producers; returns the transaction that it aborts.
fn replay(producers: &mut ProducerStateManager, batch: &Batch<'_>) -> Option<AbortedTransaction> {
    match admission::producer_change(batch, batch.base_offset()) {
        ProducerChange::Marker { marker, aborts } => producers.end_transaction(&marker, aborts),
        ProducerChange::Write(write) => {
            producers.record_append(&write);
            None
        }
        ProducerChange::Nothing => None,
    }
}

/// The state of producers at the start of a segment: the newest snapshot, and the batches after it.
pub(super) fn producers_before(
    state: &LogState,
    base: Offset,
) -> Result<ProducerStateManager, StorageError> {
    let segments = state.segments.load_full();
    let end = LogState::segment_index(&segments, base);
    let snapshot = segments.iter().enumerate().take(end + 1).rev().find_map(|(index, segment)| {
        let bytes = std::fs::read(segment.path(SegmentFileKind::Snapshot)).ok()?;
        Some((index, ProducerStateManager::decode(&bytes)?))
    });
    let (start, mut producers) = snapshot.unwrap_or_default();
    for segment in segments.iter().take(end).skip(start) {
        let rules = state.batch_rules(segment);
        let path = segment.path(SegmentFileKind::Log);
        state.environment.write_buffer.write_segment(segment.file_id)?;
        let scan = FileScan::open(&path, segment.size(), rules, ReadSource::Cache);
        let scanned =
            scan.and_then(|scan| scan.run(&mut |_, batch| _ = replay(&mut producers, batch)));
        state.environment.check_io("read a segment", scanned)?;
    }
    Ok(producers)
}
