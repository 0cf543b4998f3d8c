//! Reports damage that a reader runs into, so that it is inspected and repaired.
//!
//! A reader only marks the segment as suspect. A scan then confirms the damage and finds its
//! extent.

use std::ops::Range;
use std::sync::atomic::Ordering;

use milena_protocol::ids::Offset;

use crate::error::{ReadError, StorageError};
use crate::log::state::LogState;
use crate::segment::batch_check::BatchRules;
use crate::segment::manifest::{ManifestEntries, ManifestEntry};
use crate::segment::{Segment, holes};

impl LogState {
    /// Returns the constraints on the batches of a segment.
    pub(crate) fn batch_rules(&self, segment: &Segment) -> BatchRules {
        // Read the end first: after a roll it may be in the next segment, which is then already in
        // the list.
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

    /// The manifest's entry for a segment whose offsets end at `end`; `None` if it is empty, or its
    /// last batch cannot be read.
    pub(crate) fn manifest_entry(&self, segment: &Segment, end: Offset) -> Option<ManifestEntry> {
        let (base_offset, bytes) = (segment.base_offset, segment.size());
        let last_offset = match self.may_be_compacted() {
            true => segment.end_of_batches(&self.environment).ok()?.plus(-1),
            false => end.plus(-1),
        };
        let entry = ManifestEntry { base_offset, last_offset, bytes };
        (bytes > 0 && (base_offset..end).contains(&last_offset)).then_some(entry)
    }

    /// Changes the manifest durably. The caller holds `replacing`.
    pub(crate) fn update_manifest(
        &self,
        change: impl FnOnce(&mut ManifestEntries),
    ) -> Result<(), StorageError> {
        self.manifest.update(&self.environment, &self.directory, change)
    }

    /// Marks the segments of a log that was just opened that differ from the manifest, and lists
    /// those that it lacks.
    pub(crate) fn compare_with_manifest(&self) -> Result<(), StorageError> {
        let (segments, active) = (self.segments.load_full(), self.active().base_offset);
        // Records that are missing at the end make the log incomplete, and are fetched again.
        self.update_manifest(|entries| entries.retain(|_, entry| entry.last_offset < active))?;
        let entries = self.manifest.entries();
        for entry in entries.values().filter(|entry| entry.last_offset >= self.log_start()) {
            let found = segments.get(Self::segment_index(&segments, entry.last_offset));
            if found
                .is_none_or(|it| (it.base_offset, it.size()) != (entry.base_offset, entry.bytes))
            {
                self.suspect(entry.last_offset, 0);
            }
        }
        let sealed = segments.iter().zip(segments.iter().skip(1));
        let unlisted: Vec<ManifestEntry> = sealed
            .filter(|(segment, _)| !entries.contains_key(&segment.base_offset))
            .filter_map(|(segment, next)| self.manifest_entry(segment, next.base_offset))
            .collect();
        self.manifest.append(&self.environment, &self.directory, &unlisted)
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

    /// Whether the log may be a mix of two replicas. A rebuild lowers the cleaner's checkpoint to
    /// 0, and it may have been interrupted.
    pub(crate) fn may_be_mixed(&self) -> bool {
        self.first_dirty_offset() == Some(Offset::ZERO)
    }

    /// The offset below which this replica has compacted the log.
    pub(crate) fn first_dirty_offset(&self) -> Option<Offset> {
        self.environment.checkpoints.marks(&self.topic, self.partition).first_dirty
    }

    /// Whether records are missing in the gap at the end of a sealed segment.
    pub(crate) fn is_hole(&self, segment: &Segment, gap: &Range<Offset>) -> bool {
        let readable = gap.start.max(self.log_start())..gap.end;
        !readable.is_empty()
            && (!self.may_be_compacted()
                || self.manifest.has_batch_in(&readable)
                || holes::had_records(&self.directory, segment.base_offset, gap))
    }

    /// Checks that no records are missing between a sealed segment and the next one, which begins
    /// at `end`. Blocks the first time.
    pub(crate) fn check_end(&self, segment: &Segment, end: Offset) -> Result<(), ReadError> {
        if segment.is_end_checked() {
            return Ok(());
        }
        let next = segment.end_of_batches(&self.environment)?;
        if next > end || self.is_hole(segment, &(next..end)) {
            return Err(segment.corrupt(usize::try_from(segment.size()).unwrap_or(usize::MAX)));
        }
        segment.integrity.is_end_checked.store(true, Ordering::Release);
        Ok(())
    }
}
