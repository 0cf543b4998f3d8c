//! Decides, after the scan, which offsets a log has and where it lacks records before its end.

use std::ops::Range;

use milena_protocol::ids::{LeaderEpoch, Offset};

use super::recorded::RecordedOffsets;
use super::scan_policy::{ScanPolicy, UnsyncedWrites};
use crate::log::damage::LogDamage;
use crate::log::evidence::{FileEnding, RecoveryEvidence};

/// What the listing of a log's directory and the scan have found.
#[derive(Debug, Default)]
pub(crate) struct ScanFindings {
    /// The base offset of the first segment.
    pub(crate) first: Offset,
    pub(crate) end: Offset,
    pub(crate) files: RecoveryEvidence,
    /// What the scan has cut off.
    pub(crate) cut: Option<LogDamage>,
    /// The damaged records that stay in the log, in order.
    pub(crate) damaged_records: Vec<Range<Offset>>,
    /// The offsets of the sealed segments that are empty.
    pub(crate) empty_segments: Vec<Range<Offset>>,
    /// The base offsets of the segments of which only an index is left.
    pub(crate) orphan_indexes: Vec<Offset>,
    pub(crate) is_new: bool,
    pub(crate) had_segments: bool,
    /// Whether compaction may have left gaps.
    pub(crate) is_compacted: bool,
    pub(crate) was_manifest_intact: bool,
    /// Whether another program, such as Apache Kafka, wrote the checkpoint of log start offsets.
    pub(crate) is_start_inherited: bool,
}

/// The offsets of a recovered log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogExtent {
    pub(crate) start: Offset,
    pub(crate) end: Offset,
    pub(crate) high_watermark: Offset,
    /// The offset below which the files that are derived from the batches are durable too.
    pub(crate) saved_end: Offset,
    pub(crate) recovery_point: Offset,
    pub(crate) followed_epoch: LeaderEpoch,
    pub(crate) ending: FileEnding,
    /// Whether the log's marks show that nothing after its end was promised, however its file ends.
    pub(crate) is_end_proven: bool,
    /// The end of what was cut off, if records in it may have been acknowledged.
    pub(crate) missed_end: Option<Offset>,
    /// The first offset before the end from which records are missing.
    pub(crate) gap: Option<Offset>,
    /// Whether the index of a missing first segment is left, which retention would have removed.
    pub(crate) is_start_lost: bool,
}

/// What has happened to the segments before the first.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EarlierSegments {
    /// There were none, or retention may have removed them.
    Deleted,
    Missing,
    MissingBesideIndex,
}

impl LogExtent {
    pub(crate) fn decide(
        recorded: &RecordedOffsets,
        policy: ScanPolicy,
        found: &ScanFindings,
    ) -> Self {
        let (marks, first, end) = (recorded.marks, found.first, found.end);
        let within = |low: Offset, offset: Option<Offset>| offset.unwrap_or(low).max(low).min(end);
        let acknowledged = recorded.acknowledged_end();
        let start = within(first, recorded.log_start);
        let high_watermark = within(start, acknowledged);
        let saved_end = within(first, recorded.recovery_point);
        let is_end_proven = marks.written.is_some_and(|mark| mark.end == end)
            || policy.unsynced == UnsyncedWrites::Lost && found.had_segments;
        let may_be_missed = |cut: &&LogDamage| {
            let has_batches = cut.end > cut.from || cut.later_segments > 0;
            cut.from < policy.proven_end
                || acknowledged > Some(cut.from)
                || has_batches && !is_end_proven
        };
        let earlier = found.earlier_segments(recorded.known_start());
        let gaps = [
            (earlier != EarlierSegments::Deleted).then_some(recorded.known_start()),
            found.missing_segment(start),
            found.uncommitted_damage(high_watermark).map(|offset| offset.max(start)),
        ];
        let followed = marks.highest().filter(|mark| mark.end <= end);
        let has_lost_segments = !found.had_segments && !found.is_new;
        Self {
            start,
            end,
            high_watermark,
            saved_end,
            recovery_point: within(saved_end, marks.durable.map(|mark| mark.end)),
            followed_epoch: followed.map_or(LeaderEpoch::NONE, |mark| mark.followed_epoch),
            ending: if has_lost_segments { FileEnding::Broken } else { found.files.ending },
            is_end_proven,
            missed_end: found.cut.as_ref().filter(may_be_missed).map(|cut| cut.end),
            gap: gaps.into_iter().flatten().min(),
            is_start_lost: earlier == EarlierSegments::MissingBesideIndex,
        }
    }
}

impl ScanFindings {
    fn earlier_segments(&self, known_start: Offset) -> EarlierSegments {
        let files = &self.files;
        let starts_late = self.first > known_start && files.has_reached_offset;
        let is_retention =
            files.has_deleted_segments || self.was_manifest_intact && !files.is_marked_incomplete;
        let has_index = self.orphan_indexes.iter().any(|base| *base < self.first);
        match (starts_late, is_retention, has_index, self.is_start_inherited) {
            (false, ..) | (true, true, ..) => EarlierSegments::Deleted,
            (true, false, true, _) => EarlierSegments::MissingBesideIndex,
            (true, false, false, false) => EarlierSegments::Missing,
            // Such a checkpoint lacks the start that retention has left.
            (true, false, false, true) => EarlierSegments::Deleted,
        }
    }

    /// The first offset of a segment that is missing, empty or too short.
    fn missing_segment(&self, start: Offset) -> Option<Offset> {
        let empty = self.empty_segments.iter().filter(|offsets| offsets.end > start);
        let empty = empty.map(|offsets| offsets.start.max(start));
        let missing = self.orphan_indexes.iter().copied().filter(|base| *base >= start);
        let gap = empty.chain(missing).chain(self.files.gap).min();
        gap.filter(|gap| !self.is_compacted && (self.first..self.end).contains(gap))
    }

    /// The other replicas may lack such records, so that only a truncation can remove the damage.
    fn uncommitted_damage(&self, high_watermark: Offset) -> Option<Offset> {
        self.damaged_records.iter().find(|it| it.end > high_watermark).map(|it| it.start)
    }
}
