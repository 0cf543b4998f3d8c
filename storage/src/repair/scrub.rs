//! Scans the segments of an open log, and records the damage in them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_protocol::ids::{Offset, Timestamp};

use super::indexed_offsets::find_moved_batch;
use super::offset_comparison::mark_unconfirmed;
use crate::disk::OpenMode;
use crate::disk::file_window::ReadSource;
use crate::error::StorageError;
use crate::log::reader::LogReader;
use crate::log::state::LogState;
use crate::segment::batch_check::DamagedRange;
use crate::segment::file_scan::{FileScan, ScanResult};
use crate::segment::{Segment, SegmentFileKind, holes};

/// A scan of one segment. Its methods block; none needs the partition's lock.
#[derive(Debug)]
pub struct SegmentScrub {
    state: Arc<LogState>,
    segment: Arc<Segment>,
    scan: FileScan,
    is_sealed: bool,
    truncation_count: u64,
}

impl SegmentScrub {
    /// Starts scanning the first segment whose base offset is at least `from`, or returns `None` if
    /// there is none. Sealed segments are read directly from disk, bypassing the page cache.
    ///
    /// # Errors
    /// When the file cannot be opened, the log is deleted, or its directory is offline.
    pub fn begin(log: &LogReader, from: Offset) -> Result<Option<Self>, StorageError> {
        let state = log.state();
        let segments = state.segments.load_full();
        let segment = segments.iter().find(|segment| segment.base_offset >= from);
        let is_unused =
            |segment: &Segment| segment.size() == 0 && !segment.sealed.load(Ordering::Acquire);
        let Some(segment) = segment.filter(|segment| !is_unused(segment)) else { return Ok(None) };
        // Direct reads of a file that is being appended to would delay the appends.
        let is_finished = segment.finished.load(Ordering::Acquire);
        let source = if is_finished { ReadSource::Disk } else { ReadSource::Cache };
        Self::open(&state, segment, source).map(Some)
    }

    fn open(
        state: &Arc<LogState>,
        segment: &Arc<Segment>,
        source: ReadSource,
    ) -> Result<Self, StorageError> {
        state.ensure_available()?;
        let truncation_count = state.segments.truncation_count();
        let (size, rules, is_sealed) = {
            // The size and the end offset must belong to the same append.
            let _tail = state.tail.lock();
            (segment.size(), state.batch_rules(segment), segment.sealed.load(Ordering::Acquire))
        };
        state.environment.write_buffer.write_segment(segment.file_id)?;
        let scan = FileScan::open(&segment.path(SegmentFileKind::Log), size, rules, source);
        let scan = state.environment.check_io("open a segment", scan)?;
        let scan = scan.with_index(segment.offset_index.load_full());
        let (state, segment) = (Arc::clone(state), Arc::clone(segment));
        Ok(Self { state, segment, scan, is_sealed, truncation_count })
    }

    pub fn base_offset(&self) -> Offset {
        self.segment.base_offset
    }

    /// Scans about a mebibyte. Returns the number of bytes scanned, which is 0 at the end.
    ///
    /// # Errors
    /// Fails if the file cannot be read for a reason other than a bad sector.
    pub fn step(&mut self) -> Result<u64, StorageError> {
        self.state.ensure_available()?;
        self.state.environment.check_io("scan a segment", self.scan.step(&mut |_, _| ()))
    }

    /// Whether the whole segment is scanned.
    pub fn is_done(&self) -> bool {
        self.scan.is_done()
    }

    /// Records the result once the scan [is done](Self::is_done), and returns the damage. Damage
    /// is reported to [`LogDirectory::take_suspected_logs`](crate::LogDirectory).
    pub fn finish(self) -> Vec<DamagedRange> {
        let Self { state, segment, mut scan, is_sealed, truncation_count } = self;
        let mut missing_witnesses = scan.take_missing_witnesses();
        let mut has_moved_batch = false;
        if is_sealed && !missing_witnesses.is_empty() {
            let bounds = (&*segment, state.batch_rules(&segment).offsets.end);
            let moved = find_moved_batch(&state.environment, bounds, &mut missing_witnesses);
            if let Some((witness, base_offset)) = moved {
                (witness.base_offset, has_moved_batch) = (base_offset, true);
            }
        }
        let ScanResult { mut damage, end_gap } = scan.finish();
        // The file may have been replaced, truncated or removed during the scan.
        let _alone = state.segments.lock();
        let is_current = state.segments.load().iter().any(|it| Arc::ptr_eq(it, &segment));
        if !is_current || state.ensure_available().is_err() {
            return Vec::new();
        }
        if state.segments.truncation_count() != truncation_count {
            // Only another scan can tell damage from the effects of the truncation.
            if !damage.is_empty() || segment.integrity.is_doubted() {
                segment.integrity.is_suspect.store(true, Ordering::Release);
                state.environment.suspected_logs.report(state.topic_id, state.partition);
            }
            return Vec::new();
        }
        damage.extend(end_gap.filter(|gap| is_sealed && state.is_hole(&segment, &gap.offsets)));
        if !missing_witnesses.is_empty() && state.may_be_compacted() {
            mark_unconfirmed(&*state.environment.disk, &state.directory);
        }
        if damage.is_empty() {
            segment.add_gap_witnesses(&state.environment, &missing_witnesses);
        }
        let integrity = &segment.integrity;
        let previous = std::mem::replace(&mut *integrity.damage.lock(), damage.clone());
        let was_suspect = integrity.is_suspect.swap(false, Ordering::AcqRel);
        // Without the marker, a restart forgets the damage until the next scan.
        let disk = &*state.environment.disk;
        let marker = holes::marker_path(&state.directory, segment.base_offset);
        if !damage.is_empty() {
            segment.distrust();
            let _ = disk.open(&marker, OpenMode::Replace);
        } else if was_suspect || !previous.is_empty() {
            let _ = disk.remove_file(&marker);
        }
        // The next scan finds the batch by its witness, if that could be written.
        let needs_scan = has_moved_batch && !was_suspect;
        if needs_scan {
            segment.distrust();
            integrity.is_suspect.store(true, Ordering::Release);
        }
        if needs_scan || damage != previous {
            state.environment.suspected_logs.report(state.topic_id, state.partition);
        }
        damage
    }

    fn run(mut self) -> Result<Vec<DamagedRange>, StorageError> {
        while self.step()? > 0 {}
        Ok(self.finish())
    }
}

/// Scans the suspect segments of a log at full speed, and returns all known damage in the order of
/// offsets. A damaged active segment is rolled, so that it can be repaired. Blocks.
///
/// # Errors
/// When the log is deleted, its directory is offline, or the process lacks resources.
pub fn inspect_damage(log: &LogReader, now: Timestamp) -> Result<Vec<DamagedRange>, StorageError> {
    let state = log.state();
    let scan =
        |segment: &Arc<Segment>| SegmentScrub::open(&state, segment, ReadSource::Cache)?.run();
    let segments = state.segments.load_full();
    for segment in segments.iter() {
        if segment.integrity.is_suspect.load(Ordering::Acquire) {
            scan(segment)?;
        }
    }
    let active = state.active();
    if !active.integrity.damage.lock().is_empty() {
        let rolled = state.roll(&mut state.tail.lock(), state.log_end(), now);
        match rolled.and_then(|()| state.move_tail_mark()) {
            // The damage is reported all the same, and the next call tries again.
            Err(error) if error.is_transient() => {}
            moved => moved?,
        }
        scan(&active)?;
    }
    state.resolve_producer_doubt()?;
    let segments = state.segments.load();
    Ok(segments.iter().flat_map(|segment| segment.integrity.damage.lock().clone()).collect())
}
