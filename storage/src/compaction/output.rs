//! Writes the files of a new segment, before it is visible to readers.
//!
//! Files are created by path, and a new log may take over this log's name once it is deleted. So
//! files are only created and removed while `replacing` is held, after checking that the log still
//! exists.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};

use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::Batch;

use super::expiry::delete_horizon;
use super::walk::{IoPacer, SegmentPosition, visit_segment_batches};
use crate::disk::OpenMode;
use crate::disk::paths::with_suffix;
use crate::environment::background::BackgroundPacer;
use crate::error::{CompactError, StorageError};
use crate::index::{AbortedTransaction, OffsetIndex, TimeIndex, TransactionIndex};
use crate::log::state::LogState;
use crate::segment::gap_witness::{GapFinder, GapWitness};
use crate::segment::replacement::{self, CLEANED_SUFFIX};
use crate::segment::{Segment, SegmentFileKind, TimestampOffset};
use crate::space::Purpose;

/// A segment that is being written.
pub(super) struct SegmentWriter<'s> {
    state: &'s LogState,
    segment: Segment,
    files: SegmentFiles,
    pacer: BackgroundPacer,
    buffer: Vec<u8>,
    index_interval_bytes: usize,
    since_index: usize,
    written: usize,
    last_offset: Option<Offset>,
    largest: TimestampOffset,
    earliest_delete_horizon: Timestamp,
    gaps: GapFinder,
    /// Gap witnesses that are not written yet.
    witnesses: Vec<u8>,
    /// Their file and its size, once there is a gap.
    witness_file: Option<(File, u64)>,
    /// Whether the output differs from the single segment that it replaces.
    pub(super) is_changed: bool,
}

/// A segment whose files are written.
pub(super) struct NewSegment {
    pub(super) segment: Segment,
    /// The last offset of its last batch, if it has one.
    pub(super) last_offset: Option<Offset>,
}

struct SegmentFiles {
    log: File,
    offsets: File,
    times: File,
}

/// The maximum file size whose positions every reader can represent.
const MAX_OUTPUT_BYTES: usize = i32::MAX as usize;

impl<'s> SegmentWriter<'s> {
    /// Creates the files of a segment with base offset `base`.
    pub(super) fn begin(
        state: &'s LogState,
        base: Offset,
        index_interval_bytes: u32,
    ) -> Result<Self, CompactError> {
        let environment = &*state.environment;
        let directory = &state.directory;
        let made = {
            let _alone = state.segments.lock();
            state.ensure_available()?;
            replacement::undo(&*environment.disk, directory, base).and_then(|()| {
                let make = |kind: SegmentFileKind| {
                    let path = with_suffix(&kind.path(directory, base), CLEANED_SUFFIX);
                    environment.disk.open(&path, OpenMode::Replace)
                };
                Ok(SegmentFiles {
                    log: make(SegmentFileKind::Log)?,
                    offsets: make(SegmentFileKind::OffsetIndex)?,
                    times: make(SegmentFileKind::TimeIndex)?,
                })
            })
        };
        let files = environment.check_io("create a segment", made)?;
        let segment = Segment::new(environment, state.number, Arc::clone(directory), base, 0);
        *segment.transactions.lock() = Some(TransactionIndex::default());
        Ok(Self {
            state,
            segment,
            files,
            pacer: environment.appends.pacer(),
            buffer: Vec::new(),
            index_interval_bytes: index_interval_bytes as usize,
            since_index: 0,
            written: 0,
            last_offset: None,
            largest: TimestampOffset::NONE,
            earliest_delete_horizon: Timestamp(i64::MAX),
            gaps: GapFinder::new(base),
            witnesses: Vec::new(),
            witness_file: None,
            is_changed: false,
        })
    }

    /// Adds a batch.
    pub(super) fn push(
        &mut self,
        bytes: &[u8],
        reins: &mut IoPacer<'_>,
        place: SegmentPosition,
    ) -> Result<(), CompactError> {
        let (batch, _) = Batch::parse(bytes).map_err(|_| place.damaged())?;
        let position = self.written + self.buffer.len();
        if position + bytes.len() > MAX_OUTPUT_BYTES {
            return Err(CompactError::TooLarge { segment: self.segment.base_offset });
        }
        self.largest.observe(batch.max_timestamp(), batch.last_offset());
        self.last_offset = Some(batch.last_offset());
        self.segment.observe(batch.record_count());
        for witness in self.gaps.observe(GapWitness::of(position as u64, &batch)) {
            witness.encode(self.segment.base_offset, &mut self.witnesses);
        }
        if let Some(horizon) = delete_horizon(&batch).filter(|_| !batch.attributes().is_control()) {
            self.earliest_delete_horizon = self.earliest_delete_horizon.min(horizon);
        }
        if self.since_index > self.index_interval_bytes {
            self.segment.index(batch.last_offset(), position, self.largest);
            self.since_index = 0;
        }
        self.since_index += bytes.len();
        if self.buffer.len() + bytes.len() > reins.step_bytes {
            self.flush(reins)?;
        }
        self.buffer.extend_from_slice(bytes);
        Ok(())
    }

    /// Adds the batches of a segment that precede a position.
    pub(super) fn push_all_before(
        &mut self,
        source: &Segment,
        end_position: usize,
        reins: &mut IoPacer<'_>,
    ) -> Result<(), CompactError> {
        if end_position == 0 {
            return Ok(());
        }
        let state = self.state;
        visit_segment_batches(state, source, 0, reins, |step, reins| {
            self.push(step.batch.bytes(), reins, step.place)?;
            Ok(step.place.position + step.batch.total_bytes() < end_position)
        })?;
        // The visit ends early if the segment has been truncated or deleted.
        let is_whole = self.written + self.buffer.len() == end_position;
        if is_whole { Ok(()) } else { Err(CompactError::Disturbed) }
    }

    /// Records a transaction whose abort marker was added.
    pub(super) fn record_aborted_transaction(&self, transaction: AbortedTransaction) {
        self.segment.with_transactions(|index| index.push(transaction));
    }

    fn flush_witnesses(&mut self) -> Result<(), CompactError> {
        if self.witnesses.is_empty() {
            return Ok(());
        }
        let (file, size) = match self.witness_file.take() {
            Some(opened) => opened,
            None => (create_file(self.state, &self.segment, SegmentFileKind::Gaps)?, 0),
        };
        let environment = &*self.state.environment;
        let written = environment.disk.write_at(&file, &self.witnesses, size);
        environment.check_io("write gap witnesses", written)?;
        self.witness_file = Some((file, size + self.witnesses.len() as u64));
        self.witnesses.clear();
        Ok(())
    }

    fn flush(&mut self, reins: &mut IoPacer<'_>) -> Result<(), CompactError> {
        self.flush_witnesses()?;
        if self.buffer.is_empty() {
            return Ok(());
        }
        let environment = &*self.state.environment;
        environment.claim_space(Purpose::Compaction, self.buffer.len() as u64)?;
        let (disk, log) = (&*environment.disk, &self.files.log);
        let written = disk.write_at(log, &self.buffer, self.written as u64);
        let written = written.and_then(|()| self.pacer.write_back(log, self.buffer.len()));
        environment.check_io("write a compacted segment", written)?;
        self.written += self.buffer.len();
        let bytes = self.buffer.len();
        self.buffer.clear();
        // A batch may be larger than a step; release the excess capacity.
        self.buffer.shrink_to(reins.step_bytes);
        reins.record_transfer(bytes)
    }

    /// Syncs the files. The segment, whose offsets end at `end`, is complete then, and not in the
    /// log yet. It keeps `written_at`, the last write of its sources, from which retention counts.
    pub(super) fn finish(
        mut self,
        end: Offset,
        written_at: Option<Timestamp>,
        reins: &mut IoPacer<'_>,
    ) -> Result<NewSegment, CompactError> {
        if let Some(last) = self.gaps.finish(end) {
            last.encode(self.segment.base_offset, &mut self.witnesses);
        }
        self.flush(reins)?;
        let environment = &*self.state.environment;
        if let Some((file, _)) = &self.witness_file {
            environment.check_io("sync gap witnesses", environment.disk.sync_data(file))?;
        }
        let Self { segment, files, largest, written, earliest_delete_horizon, .. } = self;
        segment.earliest_delete_horizon.get_or_init(|| earliest_delete_horizon);
        segment.note_time(largest);
        if let Some(ms) = written_at.and_then(|at| u64::try_from(at.0).ok()) {
            // A failure only keeps the records longer.
            let _ = files.log.set_modified(UNIX_EPOCH + Duration::from_millis(ms));
        }
        environment.check_io("sync a compacted segment", environment.disk.sync_data(&files.log))?;
        let indexes = write_indexes(self.state, &segment, &files);
        environment.check_io("write an index", indexes)?;
        write_transactions(self.state, &segment)?;
        segment.set_size(written as u64);
        segment.set_checked_from(0);
        *segment.largest.lock() = Some(largest);
        segment.integrity.is_end_checked.store(true, Ordering::Release);
        segment.sealed.store(true, Ordering::Release);
        segment.finished.store(true, Ordering::Release);
        Ok(NewSegment { segment, last_offset: self.last_offset })
    }
}

fn write_indexes(state: &LogState, segment: &Segment, files: &SegmentFiles) -> io::Result<()> {
    let disk = &*state.environment.disk;
    let offsets = segment.offset_index.load_full();
    offsets.persist(disk, &files.offsets)?;
    disk.sync_data(&files.offsets)?;
    segment.offset_index.store(Arc::new(OffsetIndex::with_file(offsets.len())));
    let (start, entries) = segment.time_index.lock().unwritten();
    TimeIndex::write(disk, &files.times, start, &entries)?;
    segment.time_index.lock().written(entries.len());
    disk.sync_data(&files.times)
}

/// Writes the aborted transaction index, unless it is empty.
fn write_transactions(state: &LogState, segment: &Segment) -> Result<(), CompactError> {
    let (start, bytes) = segment.with_transactions(|index| index.unwritten());
    if bytes.is_empty() {
        return Ok(());
    }
    let environment = &*state.environment;
    let file = create_file(state, segment, SegmentFileKind::TransactionIndex)?;
    let written = environment.disk.write_at(&file, &bytes, start);
    let synced = written.and_then(|()| environment.disk.sync_data(&file));
    environment.check_io("write an index", synced)?;
    segment.with_transactions(|index| index.written(start + bytes.len() as u64));
    Ok(())
}

/// Creates a file that not every segment has.
fn create_file(
    state: &LogState,
    segment: &Segment,
    kind: SegmentFileKind,
) -> Result<File, StorageError> {
    let (environment, path) =
        (&state.environment, with_suffix(&segment.path(kind), CLEANED_SUFFIX));
    let _alone = state.segments.lock();
    state.ensure_available()?;
    environment.check_io("create an index", environment.disk.open(&path, OpenMode::Replace))
}

/// Removes the files of an abandoned segment. Any that cannot be removed now are found by the next
/// pass or the next start.
pub(super) fn discard(state: &LogState, base: Offset) {
    let _alone = state.segments.lock();
    if state.ensure_available().is_ok() {
        let removed = replacement::undo(&*state.environment.disk, &state.directory, base);
        let _ = state.environment.check_io("remove a compacted segment", removed);
    }
}
