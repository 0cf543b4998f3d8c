//! The errors of a repair.

use std::fmt;

use crate::error::StorageError;

/// Why a repair does not go on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairError {
    /// The other replica's batches are no copy of the damaged ones, for this reason.
    Rejected(&'static str),
    /// The other replica has compacted the range differently. [`crate::LogRepair::rebuild`] can
    /// use it.
    CompactedDifferently,
    /// The log changed during the repair. Inspect it again.
    Disturbed,
    /// The repaired segment would exceed 2 GiB.
    TooLarge,
    /// A disk operation failed.
    Storage(StorageError),
}

impl fmt::Display for RepairError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rejected(reason) => f.write_str(reason),
            Self::CompactedDifferently => f.write_str("it has compacted the range differently"),
            Self::Disturbed => f.write_str("the log changed during the repair"),
            Self::TooLarge => f.write_str("the repaired segment would exceed 2 GiB"),
            Self::Storage(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for RepairError {}

impl From<StorageError> for RepairError {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}
