//! Decides whether a recovered log may have lost records.
//!
//! An active or parked log ends in allocated space, and a released one at the offset in a
//! checkpoint or in `reached-offset`. A log that ends in any other way was truncated externally.

use std::cmp::Ordering::{Equal, Greater, Less};

use milena_protocol::ids::Offset;

use super::extent::LogExtent;
use super::recorded::RecordedOffsets;
use crate::log::evidence::FileEnding::{Broken, Exact, Unwritten};
use crate::log::evidence::{IncompleteLog, ReachedOffset, RecoveryEvidence};

/// Everything that says where a log ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EndEvidence {
    pub(crate) recorded: RecordedOffsets,
    pub(crate) extent: LogExtent,
    pub(crate) files: RecoveryEvidence,
    /// Read only if [`Self::needs_reached_offset`].
    pub(crate) reached: ReachedFile,
    /// The content of `incomplete`. Read last, and only if [`Self::is_incomplete`].
    pub(crate) marked: Option<IncompleteLog>,
}

/// The state of `reached-offset`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ReachedFile {
    /// It is missing, empty or not needed.
    Absent,
    Valid(ReachedOffset),
    Damaged,
}

/// Why a log may have lost records since it was last open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// It ends below an offset that it had reached.
    EndsEarly,
    /// It ends in bytes that are no batch, or has no segment.
    BrokenEnd,
    /// Its file ends with a batch, at an offset where it was not trimmed.
    UnrecordedEnd,
    /// The damaged `reached-offset` may have named a later end.
    UnknownEnd,
    /// The scan has cut off records that may have been acknowledged.
    CutRecords,
    /// Records are missing before its end.
    Gap,
}

/// Whether a log is incomplete, and what must be written before it is used.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EndVerdict {
    pub(crate) incomplete: Option<IncompleteLog>,
    /// With a doubt, `incomplete` is written and the checkpoints are lowered.
    pub(crate) doubt: Option<Doubt>,
    /// Whether a checkpoint file names a later end.
    pub(crate) outdates_checkpoints: bool,
    pub(crate) records_start: bool,
    /// Whether `reached-offset` must name the end, for the next process to accept it.
    pub(crate) records_end: bool,
}

impl EndEvidence {
    pub(crate) fn decide(&self) -> EndVerdict {
        let LogExtent { start, end, gap, is_start_lost, .. } = self.extent;
        let (doubt, marked) = (self.doubt(), self.marked.unwrap_or_default());
        let expected_end = marked.expected_end.max(Some(self.known_end())).filter(|it| *it > end);
        // The written mark shows how long the lost tail was.
        let is_tail_lost =
            marked.is_tail_lost && self.recorded.marks.written.is_none_or(|mark| mark.end <= end);
        let incomplete = IncompleteLog { expected_end, gap, is_start_lost, is_tail_lost };
        EndVerdict {
            incomplete: self.is_incomplete().then_some(incomplete),
            doubt,
            outdates_checkpoints: self.recorded.checkpointed_end() > Some(end),
            // The old checkpoint is the only evidence of a missing start.
            records_start: start > self.recorded.known_start() && gap.is_none_or(|it| it >= start),
            records_end: doubt.is_some() || self.files.is_trimmed,
        }
    }

    fn doubt(&self) -> Option<Doubt> {
        use ReachedFile::{Absent, Damaged, Valid};
        use ReachedOffset::AtLeast;

        let LogExtent { end, ending, missed_end, gap, .. } = self.extent;
        let at_end = match (end.cmp(&self.known_end()), ending, self.reached) {
            (Less, ..) => Some(Doubt::EndsEarly),
            _ if self.extent.is_end_proven => None,
            (_, Unwritten, _) => None,
            (_, Broken, _) => Some(Doubt::BrokenEnd),
            (Greater, Exact, _) => Some(Doubt::UnrecordedEnd),
            (Equal, Exact, _) if self.is_end_checkpointed() => None,
            (Equal, Exact, Damaged) => Some(Doubt::UnknownEnd),
            (Equal, Exact, Valid(AtLeast(offset))) if offset == end => Some(Doubt::UnrecordedEnd),
            (Equal, Exact, Valid(_) | Absent) => None,
        };
        at_end.or(missed_end.and(Some(Doubt::CutRecords))).or(gap.and(Some(Doubt::Gap)))
    }

    /// An idle log with records needs no second witness, which keeps the start fast.
    pub(crate) fn needs_reached_offset(&self) -> bool {
        let LogExtent { start, end, ending, is_end_proven, .. } = self.extent;
        let is_confirmed = is_end_proven || ending == Unwritten || self.is_end_checkpointed();
        self.files.has_reached_offset && (!is_confirmed || start == end)
    }

    pub(crate) fn is_incomplete(&self) -> bool {
        self.files.is_marked_incomplete || self.doubt().is_some()
    }

    fn is_end_checkpointed(&self) -> bool {
        self.recorded.checkpointed_end() == Some(self.extent.end)
    }

    fn known_end(&self) -> Offset {
        let reached = match self.reached {
            ReachedFile::Valid(reached) => Some(reached.offset()),
            ReachedFile::Absent | ReachedFile::Damaged => None,
        };
        self.recorded.known_end().max(reached).max(self.extent.missed_end).unwrap_or(Offset::ZERO)
    }
}
