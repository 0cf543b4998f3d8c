//! How far the journal was written, kept among the durable marks and synced with them every second.
//! It exposes a journal that has lost its last groups, or was replaced by an older copy of itself.

use std::path::Path;

use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;

use crate::marks::{LogMark, MarkStore};

/// The key of the slot. No log has it.
pub(super) const SLOT: TopicIdPartition =
    TopicIdPartition { topic_id: Uuid::ZERO, partition: PartitionIndex(-1) };

/// A durable group of a journal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JournalProgress {
    pub(super) id: u64,
    pub(super) generation: u64,
    /// Where the group begins in its half.
    pub(super) position: u64,
    /// The number of segments in each generation, added up; 0 if it is unknown.
    pub(crate) segment_count: usize,
}

impl JournalProgress {
    /// Reads what the previous process has stored.
    pub(crate) fn read(root: &Path, directory_id: Uuid) -> Option<Self> {
        let LogMark { segment, position, end, committed, .. } =
            MarkStore::read_durable(root, directory_id).remove(&SLOT)?;
        let (id, generation) = (segment.0.cast_unsigned(), end.0.cast_unsigned());
        Some(Self { id, generation, position, segment_count: committed.0.try_into().unwrap_or(0) })
    }

    pub(super) fn as_mark(self) -> LogMark {
        let end = Offset(self.generation.cast_signed());
        LogMark {
            segment: Offset(self.id.cast_signed()),
            position: self.position,
            end,
            epoch: LeaderEpoch::NONE,
            epoch_start: end,
            committed: Offset(self.segment_count as i64),
            followed_epoch: LeaderEpoch::NONE,
        }
    }
}
