//! The ways in which a record ends without being accepted, and without a dead letter.

use std::ops::Range;

use milena_protocol::ids::Offset;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DropReason {
    /// It reached the delivery limit in a group without a dead-letter topic.
    DeliveryLimit,
    /// A member rejected it in such a group.
    Rejected,
    /// Retention or a trim deleted it.
    Deleted,
    /// Compaction removed it, or a member acknowledged it as a gap.
    Compacted,
    /// It waited for a dead letter that was never written.
    DeadLetterFailed,
    Skipped,
    Purged,
    /// The start offset of its group was set past it.
    Seek,
}

impl DropReason {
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
