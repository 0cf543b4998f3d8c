//! What the migration reads from logs and appends to them.

use milena_cluster::coordinator::{CoordinatorRecord, ProducerIdentity, ReplayedRecord};
use milena_protocol::ids::{Offset, Timestamp};

/// An entry in a partition of a coordinator topic.
#[derive(Clone, Copy, Debug)]
pub enum LogEntry<'a> {
    /// A record with state.
    Record {
        record: ReplayedRecord<'a>,
        /// The base offset of its batch, which compaction preserves.
        batch_offset: Offset,
        /// When it was first written.
        timestamp: Timestamp,
    },
    /// The end of a transaction.
    Marker {
        /// The producer whose transaction ends.
        producer: ProducerIdentity,
        /// Whether it commits.
        is_commit: bool,
    },
}

/// A record to append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MigrationRecord {
    /// Key and value.
    pub record: CoordinatorRecord,
    /// The timestamp of the original, so that a repeated migration comes to the same result.
    pub timestamp: Timestamp,
    /// The producer in whose transaction it is written, if any.
    pub transaction: Option<ProducerIdentity>,
}
