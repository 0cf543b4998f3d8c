//! Decides whether and how far to compact a log, and which segments to merge.
//!
//! ```text
//!   log start            first dirty          first uncleanable      log end
//!       |------ clean --------|------ cleanable ------|--------------|
//! ```
//!
//! Bounds fall on segment boundaries. Nothing is compacted from the active segment on, at or above
//! the last stable offset, in segments with records younger than `min.compaction.lag.ms`, or in
//! segments that are not yet finalized and synced.

use std::ops::Range;

use milena_protocol::ids::{Offset, Timestamp};

use crate::config::LogConfig;

/// The properties of a sealed segment that planning needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct SegmentFacts {
    pub(super) base_offset: Offset,
    pub(super) bytes: u64,
    /// Whether it is finalized and synced to disk.
    pub(super) is_settled: bool,
    /// The timestamp of its first batch; only set if `max.compaction.lag.ms` needs it.
    pub(super) first_timestamp: Option<Timestamp>,
    /// Its largest timestamp; only set if `min.compaction.lag.ms` needs it.
    pub(super) largest_timestamp: Option<Timestamp>,
}

/// The properties of a log that planning needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogFacts<'f> {
    pub(super) sealed: &'f [SegmentFacts],
    pub(super) active_base: Offset,
    pub(super) log_start: Offset,
    pub(super) log_end: Offset,
    pub(super) last_stable: Offset,
    /// The first dirty offset according to the checkpoint.
    pub(super) first_dirty: Option<Offset>,
}

/// How much a log needs to be compacted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CompactionAssessment {
    /// Everything below has been compacted.
    pub first_dirty_offset: Offset,
    /// Nothing from here on may be compacted now.
    pub first_uncleanable_offset: Offset,
    /// The size of the segments that end at or below the first dirty offset, in bytes.
    pub clean_bytes: u64,
    /// Bytes of segments to be compacted for the first time.
    pub cleanable_bytes: u64,
    /// Whether a record has waited longer than `max.compaction.lag.ms`.
    pub is_overdue: bool,
    /// Whether the dirty ratio exceeds `min.cleanable.dirty.ratio`, or the last pass ended inside a
    /// segment for lack of memory.
    pub is_dirty_enough: bool,
}

impl CompactionAssessment {
    /// Returns the fraction of bytes that has never been compacted.
    pub fn dirty_ratio(&self) -> f64 {
        let total = self.clean_bytes + self.cleanable_bytes;
        if total == 0 { 0.0 } else { self.cleanable_bytes as f64 / total as f64 }
    }

    /// Returns whether the log's configuration calls for a pass now.
    pub fn is_due(&self) -> bool {
        self.cleanable_bytes > 0 && (self.is_overdue || self.is_dirty_enough)
    }
}

/// Computes the cleanable range of a log and whether a pass is due.
pub(super) fn assess(
    facts: &LogFacts<'_>,
    config: &LogConfig,
    now: Timestamp,
) -> CompactionAssessment {
    let first_dirty_offset = first_dirty(facts);
    let ends = facts.sealed.iter().skip(1).map(|next| next.base_offset).chain([facts.active_base]);
    let clean_count = ends.take_while(|end| *end <= first_dirty_offset).count();
    let dirty = facts.sealed.get(clean_count..).unwrap_or_default();
    let newest = now.0.saturating_sub(config.min_compaction_lag_ms.max(0));
    let is_held_back = |index: usize, segment: &SegmentFacts| {
        let end = dirty.get(index + 1).map_or(facts.active_base, |next| next.base_offset);
        let is_young = segment.largest_timestamp.is_some_and(|largest| largest.0 > newest);
        !segment.is_settled || end > facts.last_stable || is_young
    };
    let count = dirty
        .iter()
        .enumerate()
        .position(|(index, segment)| is_held_back(index, segment))
        .unwrap_or(dirty.len());
    let held_back = dirty.get(count).map_or(facts.active_base, |segment| segment.base_offset);
    let first_uncleanable_offset = held_back.max(first_dirty_offset);
    let cleanable_bytes = dirty.iter().take(count).map(|segment| segment.bytes).sum();
    let clean_bytes = facts.sealed.iter().take(clean_count).map(|segment| segment.bytes).sum();
    let is_unfinished = dirty
        .first()
        .is_some_and(|segment| segment.base_offset.max(facts.log_start) < first_dirty_offset);
    let must_be_clean_before = now.0.saturating_sub(config.max_compaction_lag_ms.max(0));
    let is_overdue = dirty
        .iter()
        .filter_map(|segment| segment.first_timestamp)
        .any(|first| first.0 > 0 && first.0 < must_be_clean_before);
    let mut assessment = CompactionAssessment {
        first_dirty_offset,
        first_uncleanable_offset,
        clean_bytes,
        cleanable_bytes,
        is_overdue,
        is_dirty_enough: false,
    };
    assessment.is_dirty_enough =
        is_unfinished || assessment.dirty_ratio() > config.min_cleanable_dirty_ratio;
    assessment
}

/// Returns the offset at which compaction resumes. A checkpoint outside the log is ignored.
fn first_dirty(facts: &LogFacts<'_>) -> Offset {
    let is_within = |offset: &Offset| (facts.log_start..=facts.log_end).contains(offset);
    facts.first_dirty.filter(is_within).unwrap_or(facts.log_start)
}

/// The sizes of a segment that is to be compacted.
#[derive(Clone, Copy, Debug)]
pub(super) struct SegmentSize {
    pub(super) base_offset: Offset,
    /// The base offset of the next segment.
    pub(super) end_offset: Offset,
    pub(super) log_bytes: u64,
    pub(super) index_bytes: u64,
}

/// Groups adjacent segments that fit into one segment at their current size.
pub(super) fn group(sizes: &[SegmentSize], config: &LogConfig) -> Vec<Range<usize>> {
    let mut groups: Vec<Range<usize>> = Vec::new();
    let (mut log_bytes, mut index_bytes, mut base) = (0, 0, Offset::ZERO);
    for (index, size) in sizes.iter().enumerate() {
        let fits = log_bytes + size.log_bytes <= u64::from(config.segment_bytes)
            && index_bytes + size.index_bytes <= u64::from(config.segment_index_bytes)
            && size.end_offset.0 - 1 - base.0 <= i64::from(i32::MAX);
        match groups.last_mut() {
            Some(group) if fits => group.end = index + 1,
            _ => {
                groups.push(index..index + 1);
                (log_bytes, index_bytes, base) = (0, 0, size.base_offset);
            }
        }
        log_bytes += size.log_bytes;
        index_bytes += size.index_bytes;
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::LogCleanupPolicy;

    fn segment(base: i64, bytes: u64) -> SegmentFacts {
        SegmentFacts {
            base_offset: Offset(base),
            bytes,
            is_settled: true,
            first_timestamp: None,
            largest_timestamp: None,
        }
    }

    fn facts(sealed: &[SegmentFacts], first_dirty: Option<i64>) -> LogFacts<'_> {
        LogFacts {
            sealed,
            active_base: Offset(400),
            log_start: Offset(100),
            log_end: Offset(450),
            last_stable: Offset(450),
            first_dirty: first_dirty.map(Offset),
        }
    }

    fn config() -> LogConfig {
        let cleanup = LogCleanupPolicy { delete: false, compact: true };
        LogConfig { cleanup, ..LogConfig::default() }
    }

    const NOW: Timestamp = Timestamp(1_000_000);

    fn sealed() -> [SegmentFacts; 3] {
        [segment(100, 10), segment(200, 20), segment(300, 30)]
    }

    fn range(assessment: &CompactionAssessment) -> (i64, i64) {
        (assessment.first_dirty_offset.0, assessment.first_uncleanable_offset.0)
    }

    /// Records of open transactions, unsynced or recent records and the active segment must not be
    /// compacted.
    #[test]
    fn nothing_is_compacted_before_its_time() {
        let all = sealed();
        assert_eq!(range(&assess(&facts(&all, None), &config(), NOW)), (100, 400));
        let stable = LogFacts { last_stable: Offset(399), ..facts(&all, None) };
        assert_eq!(range(&assess(&stable, &config(), NOW)), (100, 300));
        let mut unsettled = sealed();
        unsettled[1].is_settled = false;
        assert_eq!(range(&assess(&facts(&unsettled, None), &config(), NOW)), (100, 200));
        let mut young = sealed();
        young[1].largest_timestamp = Some(Timestamp(NOW.0 - 499));
        let lag = LogConfig { min_compaction_lag_ms: 500, ..config() };
        assert_eq!(range(&assess(&facts(&young, None), &lag, NOW)), (100, 200));
        young[1].largest_timestamp = Some(Timestamp(NOW.0 - 500));
        assert_eq!(range(&assess(&facts(&young, None), &lag, NOW)), (100, 400));
    }

    /// A checkpoint from another log, or from before a truncation, must not leave records
    /// uncompacted indefinitely.
    #[test]
    fn a_checkpoint_that_does_not_fit_means_the_log_start() {
        let all = sealed();
        for (first_dirty, expected) in [(99, 100), (451, 100), (250, 250), (400, 400)] {
            let assessment = assess(&facts(&all, Some(first_dirty)), &config(), NOW);
            assert_eq!(assessment.first_dirty_offset, Offset(expected));
        }
        assert_eq!(assess(&facts(&all, Some(430)), &config(), NOW).cleanable_bytes, 0);
    }

    #[test]
    fn a_log_is_due_by_ratio_or_by_age() {
        let all = sealed();
        let half = assess(&facts(&all, Some(300)), &config(), NOW);
        assert_eq!((half.clean_bytes, half.cleanable_bytes), (30, 30));
        assert!(!half.is_due(), "the ratio must be passed");
        let more = LogConfig { min_cleanable_dirty_ratio: 0.49, ..config() };
        assert!(assess(&facts(&all, Some(300)), &more, NOW).is_due());
        let mut old = sealed();
        old[2].first_timestamp = Some(Timestamp(NOW.0 - 1001));
        let lag = LogConfig { max_compaction_lag_ms: 1000, ..config() };
        assert!(assess(&facts(&old, Some(300)), &lag, NOW).is_due());
        old[2].first_timestamp = Some(Timestamp(NOW.0 - 1000));
        assert!(!assess(&facts(&old, Some(300)), &lag, NOW).is_due());
        assert!(!assess(&facts(&[], None), &lag, NOW).is_due());
    }

    #[test]
    fn a_pass_that_ended_inside_a_segment_is_continued() {
        let all = sealed();
        let rarely = LogConfig { min_cleanable_dirty_ratio: 0.9, ..config() };
        assert!(assess(&facts(&all, Some(399)), &rarely, NOW).is_due());
        assert!(!assess(&facts(&all, Some(400)), &rarely, NOW).is_due());
    }

    #[test]
    fn a_log_start_inside_a_segment_does_not_make_it_clean() {
        let only = [segment(50, 10)];
        assert!(assess(&facts(&only, None), &config(), NOW).is_due());
    }

    /// Small segments are merged without exceeding the segment size limits.
    #[test]
    fn neighbours_are_put_together_while_they_fit() {
        let size = |base, end, log_bytes, index_bytes| SegmentSize {
            base_offset: Offset(base),
            end_offset: Offset(end),
            log_bytes,
            index_bytes,
        };
        let config = LogConfig { segment_bytes: 100, segment_index_bytes: 10, ..config() };
        let far = 1 << 31;
        let groups = group(
            &[
                size(0, 10, 500, 1),
                size(10, 20, 60, 1),
                size(20, 30, 40, 1),
                size(30, 40, 1, 9),
                size(40, 50, 1, 2),
                size(50, far + 40, 0, 1),
                size(far + 40, far + 41, 0, 1),
            ],
            &config,
        );
        assert_eq!(groups, [0..1, 1..3, 3..4, 4..6, 6..7]);
        assert!(group(&[], &config).is_empty());
    }
}
