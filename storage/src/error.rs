//! Storage errors, one enum per operation, with the details in fields. The broker maps them to
//! error codes; only record validation provides a code itself.

use std::io;
use std::path::PathBuf;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence};
use milena_protocol::record::expected_offset::OffsetConflict;

/// A failed disk operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StorageError {
    /// No space left. Nothing was changed; the same call may succeed later.
    #[error("no space left on the disk of the log directory")]
    Full,
    /// Out of descriptors, maps or memory. Nothing was changed; the same call may succeed later.
    #[error("{operation}: {reason}")]
    Exhausted {
        operation: &'static str,
        /// The operating system's error message.
        reason: String,
    },
    /// The directory or the log is offline until the process restarts: an I/O error, a write that
    /// would have contradicted the log, or a file that another program truncated.
    #[error("the log is offline until the broker restarts: {reason}")]
    Offline {
        /// The first failure.
        reason: String,
    },
    /// The log was deleted.
    #[error("the log was deleted")]
    Deleted,
    /// The node is stopping, and accepts no more records. Nothing was changed.
    #[error("the broker is stopping")]
    Stopping,
}

impl StorageError {
    /// Whether the same call may succeed later, without the help of an operator. Nothing was
    /// changed then.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Full | Self::Exhausted { .. })
    }

    /// Returns whether the log or its directory is offline. The cause was reported to the listener
    /// of [`LogDirectory::on_failure`](crate::LogDirectory::on_failure) when it went offline.
    pub fn is_offline(&self) -> bool {
        matches!(self, Self::Offline { .. })
    }
}

/// An error from appending to a log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// Not a record batch, or its checksum does not match.
    #[error("corrupt batch: {reason}")]
    Corrupt { reason: String },
    /// The batch is larger than `max.message.bytes`.
    #[error("the batch has {batch_bytes} bytes, but max.message.bytes allows {limit_bytes}")]
    TooLarge {
        /// Its size, header included.
        batch_bytes: usize,
        /// The value of `max.message.bytes`.
        limit_bytes: usize,
    },
    /// The records are larger than a whole segment may be.
    #[error("the batch has {batch_bytes} bytes, but segment.bytes allows {segment_bytes}")]
    LargerThanSegment {
        /// Their size.
        batch_bytes: usize,
        /// `segment.bytes`.
        segment_bytes: usize,
    },
    /// The batch failed validation and nothing of it was stored. The code is the one that Kafka
    /// returns for the violated rule (INVALID_RECORD, INVALID_TIMESTAMP,
    /// UNSUPPORTED_COMPRESSION_TYPE…).
    #[error("{code}: {message}")]
    Invalid {
        code: ErrorCode,
        /// A human-readable message.
        message: String,
        /// Index of each bad record with its message (KIP-467).
        record_errors: Vec<(i32, String)>,
    },
    /// A conditional append expects another offset than the log end offset.
    #[error(transparent)]
    OffsetConflict(#[from] OffsetConflict),
    /// The producer's sequence does not follow its last one.
    #[error("producer {producer_id} sent sequence {found} after {last}")]
    OutOfOrderSequence {
        producer_id: ProducerId,
        /// The last sequence known, −1 for none.
        last: Sequence,
        /// The batch's first sequence.
        found: Sequence,
    },
    /// A newer incarnation of the producer has written already.
    #[error("producer {producer_id} has epoch {found}, but the current epoch is {current}")]
    InvalidProducerEpoch {
        producer_id: ProducerId,
        /// The newest epoch known.
        current: ProducerEpoch,
        found: ProducerEpoch,
    },
    /// A non-transactional write inside an open transaction.
    #[error("producer {producer_id} has an open transaction")]
    InvalidTransactionState { producer_id: ProducerId },
    /// A marker came from a coordinator with an older epoch.
    #[error("an older coordinator wrote a marker for producer {producer_id}")]
    TransactionCoordinatorFenced { producer_id: ProducerId },
    /// Offsets of a follower's batches do not continue the log.
    #[error("cannot append a batch at offset {found} to a log that ends at {log_end_offset}")]
    UnexpectedOffset {
        log_end_offset: Offset,
        /// The batch's base offset.
        found: Offset,
    },
    /// A batch has an older leader epoch than the log.
    #[error("a batch of leader epoch {found} cannot follow one of epoch {latest}")]
    StaleLeaderEpoch {
        /// The newest epoch in the log.
        latest: LeaderEpoch,
        found: LeaderEpoch,
    },
    /// The disk refused.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// An error from reading a log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The offset is below the log's start or above its end.
    #[error("offset {offset} is outside of {log_start_offset}..{log_end_offset}")]
    OutOfRange {
        offset: Offset,
        /// First readable offset.
        log_start_offset: Offset,
        /// One past the last offset.
        log_end_offset: Offset,
    },
    /// The bytes in the file are not what was written. They are not returned.
    #[error("segment {segment} is damaged at byte {position}")]
    Corrupt {
        /// Base offset of the damaged segment.
        segment: Offset,
        /// The byte position in the segment file.
        position: u64,
    },
    /// The disk refused.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl ReadError {
    /// See [`StorageError::is_offline`].
    pub fn is_offline(&self) -> bool {
        matches!(self, Self::Storage(error) if error.is_offline())
    }
}

/// An error that prevented or interrupted compaction.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompactError {
    /// A segment is corrupt or unreadable. Not retriable.
    #[error("segment {segment} is damaged at byte {position}")]
    Damaged {
        /// Base offset of the damaged segment.
        segment: Offset,
        /// The byte position in the segment file.
        position: u64,
    },
    /// The new segment would exceed the maximum segment size. Not retriable.
    #[error("segment {segment} would exceed the maximum segment size")]
    TooLarge {
        /// Its base offset.
        segment: Offset,
    },
    /// The log was truncated, or lost its oldest segments, during the pass. The next pass will
    /// compact it.
    #[error("the log was truncated during compaction")]
    Disturbed,
    /// The caller cancelled the pass.
    #[error("stopped")]
    Stopped,
    /// The disk refused.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl From<ReadError> for CompactError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Storage(error) => Self::Storage(error),
            ReadError::Corrupt { segment, position } => Self::Damaged { segment, position },
            ReadError::OutOfRange { offset, .. } => Self::Damaged { segment: offset, position: 0 },
        }
    }
}

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenDirectoryError {
    /// Another process holds its lock.
    #[error("{path} is in use by another process")]
    InUse { path: PathBuf },
    /// It belongs to another cluster or node.
    #[error("{path} belongs to {key} {found}, not to {expected}")]
    Foreign {
        path: PathBuf,
        /// `cluster.id` or `node.id`.
        key: &'static str,
        /// The value in `meta.properties`.
        found: String,
        expected: String,
    },
    /// A later release has migrated it.
    #[error(
        "{path} has format {found}, and this release reads formats up to {supported}; start a \
         later release"
    )]
    LaterFormat { path: PathBuf, found: u32, supported: u32 },
    /// `meta.properties` exists but cannot be parsed.
    #[error("{path}: {reason}")]
    Malformed {
        path: PathBuf,
        /// The parse error.
        reason: String,
    },
    /// An IO operation failed.
    #[error("{path}: {error}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying I/O error.
        error: io::Error,
    },
}

/// Why a log cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenLogError {
    #[error("the log is already open")]
    AlreadyOpen,
    /// The directory of that name holds another topic id's log.
    #[error("the directory holds topic id {found}, not {expected}")]
    TopicIdMismatch {
        /// The id in `partition.metadata`.
        found: milena_protocol::ids::Uuid,
        /// The requested id.
        expected: milena_protocol::ids::Uuid,
    },
    /// The directory of that name holds records but no topic id.
    #[error("the directory has no topic id, so its records cannot be attributed to {expected}")]
    TopicIdMissing {
        /// The requested id.
        expected: milena_protocol::ids::Uuid,
    },
    /// The topic name cannot be a directory name.
    #[error("the topic name is not a valid directory name")]
    InvalidName,
    /// A file could not be read; the directory as a whole may be fine.
    #[error("{path}: {error}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying I/O error.
        error: io::Error,
    },
    /// The disk refused.
    #[error(transparent)]
    Storage(#[from] StorageError),
}
