//! The failures of tiered storage. They name their object, and never contain a secret.

use milena_cluster::tier::ChangeError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreErrorKind {
    NotFound,
    /// The condition of a write does not hold, possibly because of an earlier try of that write.
    Conflict,
    /// The credentials are wrong, have expired, or lack a permission.
    Denied,
    /// Any other failure. A write may have taken effect, or may still do so.
    Unavailable,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {reason}")]
pub struct StoreError {
    pub kind: StoreErrorKind,
    /// The object's key below the store's URL.
    pub key: String,
    pub reason: String,
}

impl StoreError {
    pub(crate) fn new(kind: StoreErrorKind, key: &str, reason: impl Into<String>) -> Self {
        Self { kind, key: key.to_owned(), reason: reason.into() }
    }

    pub(crate) fn not_found(key: &str) -> Self {
        Self::new(StoreErrorKind::NotFound, key, "the object does not exist")
    }

    pub(crate) fn conflict(key: &str) -> Self {
        Self::new(StoreErrorKind::Conflict, key, "another writer has changed the object")
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TierError {
    #[error(transparent)]
    Store(#[from] StoreError),
    /// An object has a wrong checksum or size, or a manifest is lost.
    #[error("{key} is damaged: {reason}")]
    Damaged { key: String, reason: String },
    /// An object was written by a later release.
    #[error("{key} has format version {version}, which this release cannot read; upgrade Milena")]
    NewerFormat { key: String, version: u16 },
    #[error(transparent)]
    Rejected(#[from] ChangeError),
    /// The batches that were to be uploaded are malformed, out of order or out of range.
    #[error("the local records cannot be uploaded: {0}")]
    BadRecords(String),
    /// The store cannot be used as it is configured.
    #[error("{0}")]
    Configuration(String),
    /// The memory budget for reads has been exhausted for too long.
    #[error("no memory is free to read {key}")]
    Busy { key: String },
}

impl TierError {
    pub(crate) fn damaged(key: &str, reason: impl Into<String>) -> Self {
        Self::Damaged { key: key.to_owned(), reason: reason.into() }
    }

    /// Whether an object does not exist. If the current manifest lists it, its records are lost.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Store(error) if error.kind == StoreErrorKind::NotFound)
    }

    /// Whether an object is missing or damaged, so that a retry will not help.
    pub fn is_damage(&self) -> bool {
        self.is_not_found() || matches!(self, Self::Damaged { .. })
    }

    pub fn is_denied(&self) -> bool {
        matches!(self, Self::Store(error) if error.kind == StoreErrorKind::Denied)
    }

    pub fn is_fenced(&self) -> bool {
        matches!(self, Self::Rejected(ChangeError::Fenced(_)))
    }
}
