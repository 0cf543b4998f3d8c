//! The errors of a repair.

use crate::error::StorageError;

/// An error that interrupts a repair.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RepairError {
    /// The other replica's batches do not match the damaged ones, for this reason.
    #[error("{0}")]
    Rejected(&'static str),
    /// The other replica has compacted the range differently. [`crate::LogMerge`] and
    /// [`crate::LogRepair::rebuild`] can use it.
    #[error("it has compacted the range differently")]
    CompactedDifferently,
    /// The log changed during the repair. Inspect it again.
    #[error("the log changed during the repair")]
    Disturbed,
    /// The repaired segment would exceed 2 GiB.
    #[error("the repaired segment would exceed 2 GiB")]
    TooLarge,
    /// A disk operation failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}
