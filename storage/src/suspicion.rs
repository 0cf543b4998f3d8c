//! Reports damage that a reader runs into, so that it is inspected and repaired.
//!
//! A reader only marks the segment as suspect. A scan then confirms the damage and finds its
//! extent.

use std::ops::Range;
use std::sync::atomic::Ordering;

use milena_protocol::ids::Offset;

use crate::batch_check::BatchRules;
use crate::error::ReadError;
use crate::holes;
use crate::segment::Segment;
use crate::state::LogState;

impl LogState {
    /// What the batches of a segment must satisfy.
    pub(crate) fn batch_rules(&self, segment: &Segment) -> BatchRules {
        // The end first: after a roll it may lie in the next segment, which is then in the list.
        let log_end = self.log_end();
        let segments = self.segments.load();
        let next = segments.get(Self::segment_index(&segments, segment.base_offset) + 1);
        let end = next.map_or(log_end, |next| next.base_offset);
        BatchRules { offsets: segment.base_offset..end, epochs: self.epochs.read().clone() }
    }

    /// Marks the segment that holds `offset` as suspect, unless damage at or before `position` is
    /// known already.
    pub(crate) fn suspect(&self, offset: Offset, position: u64) {
        let segments = self.segments.load();
        let Some(segment) = segments.get(Self::segment_index(&segments, offset)) else { return };
        let integrity = &segment.integrity;
        let is_known = integrity.damage.lock().iter().any(|known| known.bytes.start <= position);
        if !is_known && !integrity.is_suspect.swap(true, Ordering::AcqRel) {
            self.environment.suspected_logs.report(self.topic_id, self.partition);
        }
    }

    /// Reports the damage that made a read fail.
    pub(crate) fn suspect_after<T>(&self, read: Result<T, ReadError>) -> Result<T, ReadError> {
        if let Err(ReadError::Corrupt { segment, position }) = &read {
            self.suspect(*segment, *position);
        }
        read
    }

    /// Marks the segments at `offsets`, and empty sealed ones, of a log that was just opened.
    pub(crate) fn suspect_at_open(&self, offsets: &[Offset]) {
        let segments = self.segments.load();
        let empty = segments.iter().rev().skip(1).filter(|segment| segment.size() == 0);
        for offset in empty.map(|segment| segment.base_offset).chain(offsets.iter().copied()) {
            self.suspect(offset, 0);
        }
    }

    /// Whether a scan has found damage that is not repaired yet.
    pub(crate) fn is_damaged(&self) -> bool {
        self.segments.load().iter().any(|segment| !segment.integrity.damage.lock().is_empty())
    }

    /// Checks the ends of the sealed segments below `end`. Compaction would otherwise turn a hole
    /// into a gap like its own.
    pub(crate) fn check_ends(&self, end: Offset) -> Result<(), ReadError> {
        let segments = self.segments.load_full();
        let mut below = segments.iter().take_while(|segment| segment.base_offset < end);
        below.try_for_each(|segment| self.check_sealed_end(segment))
    }

    /// As [`check_end`](Self::check_end), for any segment, and reports a hole.
    pub(crate) fn check_sealed_end(&self, segment: &Segment) -> Result<(), ReadError> {
        let segments = self.segments.load_full();
        let index = Self::segment_index(&segments, segment.base_offset);
        match (segments.get(index), segments.get(index + 1)) {
            (Some(current), Some(next)) if std::ptr::eq(&**current, segment) => {
                self.suspect_after(self.check_end(segment, next.base_offset))
            }
            _ => Ok(()),
        }
    }

    /// Whether this replica compacts the log, or has ever done so.
    pub(crate) fn may_be_compacted(&self) -> bool {
        self.config.load().cleanup.compact || self.first_dirty_offset().is_some()
    }

    /// The offset below which this replica has compacted the log.
    pub(crate) fn first_dirty_offset(&self) -> Option<Offset> {
        self.environment.checkpoints.marks(&self.topic, self.partition).first_dirty
    }

    /// Whether records are missing in the gap at the end of a sealed segment.
    pub(crate) fn is_hole(&self, segment: &Segment, gap: &Range<Offset>) -> bool {
        gap.start.max(self.log_start()) < gap.end
            && (!self.may_be_compacted()
                || holes::had_records(&self.directory, segment.base_offset, gap))
    }

    /// Checks that no records are missing between a sealed segment and the next one, which begins
    /// at `end`. Blocks the first time.
    pub(crate) fn check_end(&self, segment: &Segment, end: Offset) -> Result<(), ReadError> {
        if segment.is_end_checked() {
            return Ok(());
        }
        let mut next = segment.base_offset;
        if let Some(map) = segment.map(&self.environment)? {
            segment.first_batch(&self.environment, &map, end, |_, batch| {
                next = batch.next_offset();
                false
            })?;
        }
        if next > end || self.is_hole(segment, &(next..end)) {
            return Err(segment.corrupt(usize::try_from(segment.size()).unwrap_or(usize::MAX)));
        }
        segment.integrity.is_end_checked.store(true, Ordering::Release);
        Ok(())
    }
}
