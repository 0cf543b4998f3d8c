//! Planted bugs, which show that the checks work.
//!
//! Each makes the coordinator's driver do one thing wrong. The released code contains none of them.

use milena_cluster::coordinator::CoordinatorRecord;
use milena_cluster::coordinator::record::read_value;
use milena_protocol::coordinator_record::offset::GroupMetadataValue;
use milena_protocol::error_code::ErrorCode;

/// The types of the keys of committed offsets.
const OFFSET_KEYS: [[u8; 2]; 2] = [[0, 0], [0, 1]];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CoordinatorBug {
    #[default]
    None,
    /// The record of a new generation is lost.
    GenerationNotRecorded,
    /// The coordinator responded for a record that was not yet written when it crashed.
    UnwrittenCounts,
    /// A new coordinator reads the log only up to the high watermark that was known, without the
    /// last record.
    LoadedToHighWatermark,
    /// A new coordinator loads offsets, but no groups.
    GroupsForgotten,
    /// A member of an older generation gets no error.
    NoGenerationFence,
    /// Members are not notified to join the next generation.
    NoRejoinRequest,
    /// A removed member gets no error.
    NoRemovalNotice,
}

impl CoordinatorBug {
    pub fn loses(self, record: &CoordinatorRecord) -> bool {
        let begins = |value: &GroupMetadataValue| {
            value.leader.is_none() && !value.members.is_empty() && value.generation > 0
        };
        let stored = record.value.as_deref().and_then(read_value::<GroupMetadataValue>);
        self == Self::GenerationNotRecorded && stored.as_ref().is_some_and(begins)
    }

    /// Returns whether a new coordinator loads the record at this index in a log of `count`
    /// records.
    pub fn is_loaded(self, place: usize, count: usize, key: &[u8]) -> bool {
        match self {
            Self::LoadedToHighWatermark => place + 1 < count,
            Self::GroupsForgotten => OFFSET_KEYS.iter().any(|kind| key.starts_with(kind)),
            _ => true,
        }
    }

    /// Returns the error code that a member gets instead of this one.
    pub fn reported(self, code: ErrorCode) -> ErrorCode {
        let is_hidden = match self {
            Self::NoGenerationFence => code == ErrorCode::ILLEGAL_GENERATION,
            Self::NoRejoinRequest => code == ErrorCode::REBALANCE_IN_PROGRESS,
            Self::NoRemovalNotice => code == ErrorCode::UNKNOWN_MEMBER_ID,
            _ => false,
        };
        if is_hidden { ErrorCode::NONE } else { code }
    }
}
