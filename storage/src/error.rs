//! The errors of storage, one enum per operation, with the facts in fields. The broker turns them
//! into error codes; only the validation of records gives one itself.

use std::io;
use std::path::PathBuf;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence};

/// The disk refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StorageError {
    /// No space left. Nothing was changed; the same call may succeed later.
    #[error("no space left on the disk of the log directory")]
    Full,
    /// Out of descriptors, maps or memory. Nothing was changed; the same call may succeed later.
    #[error("{operation}: {reason}")]
    Exhausted {
        /// What was being done.
        operation: &'static str,
        /// The system's words.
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
}

impl StorageError {
    /// Whether the same call may succeed later, without the help of an operator. Nothing was
    /// changed then.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Full | Self::Exhausted { .. })
    }

    /// Whether the log or its directory is offline. The cause was reported when that began, to the
    /// listener of [`LogDirectory::on_failure`](crate::LogDirectory::on_failure).
    #[must_use]
    pub fn is_offline(&self) -> bool {
        matches!(self, Self::Offline { .. })
    }
}

/// Why nothing was appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// Not a record batch, or its checksum does not match.
    #[error("corrupt batch: {reason}")]
    Corrupt {
        /// What was wrong.
        reason: String,
    },
    /// The batch is larger than `max.message.bytes`.
    #[error("a batch of {batch_bytes} bytes; max.message.bytes allows {limit_bytes}")]
    TooLarge {
        /// Its size, header included.
        batch_bytes: usize,
        /// The limit.
        limit_bytes: usize,
    },
    /// The records are larger than a whole segment may be.
    #[error("a batch of {batch_bytes} bytes; segment.bytes allows {segment_bytes}")]
    LargerThanSegment {
        /// Their size.
        batch_bytes: usize,
        /// `segment.bytes`.
        segment_bytes: usize,
    },
    /// The batch breaks a rule; nothing of it was stored. The code is the one that Kafka gives
    /// for the broken rule (INVALID_RECORD, INVALID_TIMESTAMP, UNSUPPORTED_COMPRESSION_TYPE…).
    #[error("{code}: {message}")]
    Invalid {
        /// The code to answer with.
        code: ErrorCode,
        /// For people.
        message: String,
        /// Index of each bad record with its message (KIP-467).
        record_errors: Vec<(i32, String)>,
    },
    /// The producer's sequence does not follow its last one.
    #[error("producer {producer_id} sent sequence {found} after {last}")]
    OutOfOrderSequence {
        /// The producer.
        producer_id: ProducerId,
        /// The last sequence known, −1 for none.
        last: Sequence,
        /// The batch's first sequence.
        found: Sequence,
    },
    /// A newer incarnation of the producer has written already.
    #[error("producer {producer_id} has epoch {found}, but {current} is the newest")]
    InvalidProducerEpoch {
        /// The producer.
        producer_id: ProducerId,
        /// The newest epoch known.
        current: ProducerEpoch,
        /// The batch's epoch.
        found: ProducerEpoch,
    },
    /// A transaction rule is broken: a plain write inside an open transaction.
    #[error("producer {producer_id} has an open transaction")]
    InvalidTransactionState {
        /// The producer.
        producer_id: ProducerId,
    },
    /// A marker of an older coordinator.
    #[error("an older coordinator wrote a marker for producer {producer_id}")]
    TransactionCoordinatorFenced {
        /// The producer.
        producer_id: ProducerId,
    },
    /// Offsets of a follower's batches do not continue the log.
    #[error("a batch at {found} offered to a log that ends at {log_end_offset}")]
    UnexpectedOffset {
        /// Where the log ends.
        log_end_offset: Offset,
        /// The batch's base offset.
        found: Offset,
    },
    /// An older leader's batch was offered after a newer leader's.
    #[error("a batch of leader epoch {found} after one of {latest}")]
    StaleLeaderEpoch {
        /// The newest epoch in the log.
        latest: LeaderEpoch,
        /// The offered epoch.
        found: LeaderEpoch,
    },
    /// The disk refused.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// Why nothing was read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The offset is below the log's start or above its end.
    #[error("offset {offset} is outside of {log_start_offset}..{log_end_offset}")]
    OutOfRange {
        /// The offset asked for.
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
        /// Byte in its file.
        position: u64,
    },
    /// The disk refused.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl ReadError {
    /// See [`StorageError::is_offline`].
    #[must_use]
    pub fn is_offline(&self) -> bool {
        matches!(self, Self::Storage(error) if error.is_offline())
    }
}

/// Why a log was not compacted, or not to the end.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompactError {
    /// The bytes in a segment are not what was written, or cannot be read. Trying again is of no
    /// use.
    #[error("segment {segment} is damaged at byte {position}")]
    Damaged {
        /// Base offset of the damaged segment.
        segment: Offset,
        /// Byte in its file.
        position: u64,
    },
    /// The new segment would be larger than a segment can be. Trying again is of no use.
    #[error("segment {segment} would become larger than a segment can be")]
    TooLarge {
        /// Its base offset.
        segment: Offset,
    },
    /// The log was truncated, or lost its oldest segments, during the pass. The next pass will
    /// compact it.
    #[error("the log was cut during the pass")]
    Disturbed,
    /// The caller told it to stop.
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
    #[error("{path} is in use by another process: stop it first")]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// It belongs to another cluster or node.
    #[error("{path} belongs to {key} {found}, not to {expected}")]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// `cluster.id` or `node.id`.
        key: &'static str,
        /// What its `meta.properties` says.
        found: String,
        /// What was expected.
        expected: String,
    },
    /// `meta.properties` exists and cannot be understood.
    #[error("{path}: {reason}")]
    Malformed {
        /// The file.
        path: PathBuf,
        /// What was wrong.
        reason: String,
    },
    /// The system refused.
    #[error("{path}: {error}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The system's error.
        error: io::Error,
    },
}

/// Why a log cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenLogError {
    /// It is open already.
    #[error("the log is open already")]
    AlreadyOpen,
    /// The directory of that name holds another topic id's log.
    #[error("the directory holds topic id {found}, not {expected}")]
    TopicIdMismatch {
        /// The id in `partition.metadata`.
        found: milena_protocol::ids::Uuid,
        /// The id asked for.
        expected: milena_protocol::ids::Uuid,
    },
    /// The directory of that name holds records and does not say of which topic.
    #[error("the directory has no topic id to tell its records to be {expected}'s")]
    TopicIdMissing {
        /// The id asked for.
        expected: milena_protocol::ids::Uuid,
    },
    /// The topic name cannot be a directory name.
    #[error("the topic name cannot be a directory name")]
    InvalidName,
    /// A file could not be read; the directory as a whole may be fine.
    #[error("{path}: {error}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The system's error.
        error: io::Error,
    },
    /// The disk refused.
    #[error(transparent)]
    Storage(#[from] StorageError),
}
