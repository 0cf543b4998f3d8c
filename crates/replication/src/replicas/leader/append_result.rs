//! The result of an append to a partition.

use milena_protocol::error_code::ErrorCode;
use milena_storage::{AppendError, AppendInfo};

use super::pending_acks::AckRequirement;

/// Where a batch was appended, and the condition for acknowledging it.
#[derive(Debug)]
pub struct AppendReceipt {
    /// Its offsets.
    pub appended: AppendInfo,
    /// How many records it holds.
    pub records: u64,
    /// The condition for acknowledging it with acks=all.
    pub acknowledgement: AckRequirement,
}

/// Why a batch was not appended.
#[derive(Debug)]
pub enum ProduceError {
    /// The partition rejected it: this broker is not the leader, too few replicas are in sync, or
    /// the batch's transaction has ended.
    Rejected(ErrorCode),
    /// The log rejected it.
    Append(AppendError),
}

impl From<ErrorCode> for ProduceError {
    fn from(code: ErrorCode) -> Self {
        Self::Rejected(code)
    }
}

impl From<AppendError> for ProduceError {
    fn from(error: AppendError) -> Self {
        Self::Append(error)
    }
}
