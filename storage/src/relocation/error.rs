//! Errors of moving a log between directories.

use crate::error::{AppendError, OpenLogError, ReadError, StorageError};

/// An error that interrupts a move.
#[derive(Debug, thiserror::Error)]
pub enum MoveError {
    /// The log cannot be read, is deleted, or its directory is offline.
    #[error("the log: {0}")]
    Log(ReadError),
    /// The target directory failed, possibly transiently.
    #[error("the new directory: {0}")]
    Target(StorageError),
    /// The copy cannot be opened or rejects the log's records. The move must start over.
    #[error("the copy: {0}")]
    Copy(String),
}

impl MoveError {
    /// Whether the same call may succeed later.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Log(ReadError::Storage(error)) | Self::Target(error) => error.is_transient(),
            Self::Log(_) | Self::Copy(_) => false,
        }
    }
}

impl From<OpenLogError> for MoveError {
    fn from(error: OpenLogError) -> Self {
        match error {
            OpenLogError::Storage(error) => Self::Target(error),
            error => Self::Copy(error.to_string()),
        }
    }
}

impl From<AppendError> for MoveError {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::Storage(error) => Self::Target(error),
            error => Self::Copy(error.to_string()),
        }
    }
}

pub(super) fn log_error(error: StorageError) -> MoveError {
    MoveError::Log(error.into())
}
