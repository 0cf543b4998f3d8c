//! Error codes of the protocol for the errors of logs. No other file maps them.

use milena_protocol::error_code::ErrorCode;
use milena_storage::{AppendError, ReadError, StorageError};

use crate::replicas::partition::ProduceError;

/// The response to a rejected append.
#[derive(Clone, Debug)]
pub struct AppendFault {
    pub code: ErrorCode,
    /// A human-readable message, which Produce has from version 8.
    pub message: Option<String>,
    /// The bad records of the batch (KIP-467).
    pub records: Vec<(i32, Option<String>)>,
    /// Whether the partition would take other producers' batches, although the code suggests not.
    pub is_of_one_producer: bool,
}

impl AppendFault {
    /// Rejects a whole batch with an explanation.
    pub fn explained(code: ErrorCode, why: &str) -> Self {
        Self { message: Some(code.explained(why)), ..code.into() }
    }

    /// Keeps the health check from taking it for a fault of the partition.
    #[must_use]
    pub fn of_one_producer(self) -> Self {
        Self { is_of_one_producer: true, ..self }
    }
}

impl From<ErrorCode> for AppendFault {
    fn from(code: ErrorCode) -> Self {
        Self { code, message: None, records: Vec::new(), is_of_one_producer: false }
    }
}

/// Maps a log's append error to its response.
pub fn append_fault(error: &AppendError) -> AppendFault {
    let code = match error {
        AppendError::Corrupt { .. } => ErrorCode::CORRUPT_MESSAGE,
        AppendError::TooLarge { .. } => ErrorCode::MESSAGE_TOO_LARGE,
        AppendError::LargerThanSegment { .. } => ErrorCode::RECORD_LIST_TOO_LARGE,
        AppendError::Invalid { code, .. } => *code,
        AppendError::OffsetConflict(_) => ErrorCode::INVALID_RECORD,
        AppendError::OutOfOrderSequence { .. } => ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
        AppendError::InvalidProducerEpoch { .. } => ErrorCode::INVALID_PRODUCER_EPOCH,
        AppendError::InvalidTransactionState { .. } => ErrorCode::INVALID_TXN_STATE,
        AppendError::TransactionCoordinatorFenced { .. } => {
            ErrorCode::TRANSACTION_COORDINATOR_FENCED
        }
        AppendError::UnexpectedOffset { .. } | AppendError::StaleLeaderEpoch { .. } => {
            ErrorCode::UNKNOWN_SERVER_ERROR
        }
        AppendError::Storage(error) => storage_code(error),
    };
    let records = match error {
        AppendError::Invalid { record_errors, .. } => {
            record_errors.iter().map(|(index, message)| (*index, Some(message.clone()))).collect()
        }
        _ => Vec::new(),
    };
    AppendFault { message: Some(fault_message(code, error)), records, ..code.into() }
}

fn fault_message(code: ErrorCode, error: &AppendError) -> String {
    match error {
        AppendError::Invalid { message, record_errors, .. } if !record_errors.is_empty() => {
            message.clone()
        }
        AppendError::Invalid { message, .. } => code.explained(message),
        // Clients parse this message.
        AppendError::OffsetConflict(conflict) => conflict.to_string(),
        error => code.explained(&error.to_string()),
    }
}

/// Returns the code for an append that the partition or its log rejected.
pub fn produce_code(error: &ProduceError) -> ErrorCode {
    match error {
        ProduceError::Rejected(code) => *code,
        ProduceError::Append(error) => append_fault(error).code,
    }
}

/// Returns the code for a failed read.
pub fn read_code(error: &ReadError) -> ErrorCode {
    match error {
        ReadError::OutOfRange { .. } => ErrorCode::OFFSET_OUT_OF_RANGE,
        // Clients and followers retry this error, so they continue after the repair.
        ReadError::Corrupt { .. } => ErrorCode::KAFKA_STORAGE_ERROR,
        ReadError::Storage(error) => storage_code(error),
    }
}

/// Returns the code for a disk error. All of these are retriable: space may be freed, and another
/// replica may take over after a disk failure.
pub fn storage_code(error: &StorageError) -> ErrorCode {
    match error {
        StorageError::Full | StorageError::Exhausted { .. } | StorageError::Offline { .. } => {
            ErrorCode::KAFKA_STORAGE_ERROR
        }
        StorageError::Deleted => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        StorageError::Stopping => ErrorCode::NOT_LEADER_OR_FOLLOWER,
    }
}
