//! The ways in which a record ends without being accepted, and without a dead letter.

use std::ops::Range;

use milena_protocol::ids::Offset;

/// The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DropReason {
    /// It reached the delivery limit in a group without a dead-letter topic.
    DeliveryLimit = 1,
    /// A member rejected it in such a group.
    Rejected = 2,
    /// Retention or a trim deleted it.
    Deleted = 3,
    /// Compaction removed it, or a member acknowledged it as a gap.
    Compacted = 4,
    /// It waited for a dead letter that was never written.
    DeadLetterFailed = 5,
    Skipped = 6,
    Purged = 7,
    /// The start offset of its group was set past it.
    Seek = 8,
}

impl DropReason {
    pub fn from_number(number: i8) -> Option<Self> {
        use DropReason::*;
        let all =
            [DeliveryLimit, Rejected, Deleted, Compacted, DeadLetterFailed, Skipped, Purged, Seek];
        all.into_iter().find(|reason| *reason as i8 == number)
    }

    /// Its name in metrics, reports and the log.
    pub const fn label(self) -> &'static str {
        match self {
            Self::DeliveryLimit => "delivery_limit",
            Self::Rejected => "rejected",
            Self::Deleted => "deleted",
            Self::Compacted => "compacted",
            Self::DeadLetterFailed => "dead_letter_failed",
            Self::Skipped => "skipped",
            Self::Purged => "purged",
            Self::Seek => "seek",
        }
    }

    /// Whether an operator has requested the drop, so that it needs no warning.
    pub const fn is_deliberate(self) -> bool {
        matches!(self, Self::Skipped | Self::Purged | Self::Seek)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DroppedRecords {
    pub reason: DropReason,
    /// Contains all of them, and possibly records that were finished before.
    pub span: Range<Offset>,
    /// Their number. An offset that was removed unread counts, although it may have been a
    /// transaction marker.
    pub records: i64,
}
