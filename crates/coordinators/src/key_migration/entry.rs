//! What the migration reads from logs and appends to them.

use milena_cluster::coordinator::{CoordinatorRecord, ProducerIdentity, ReplayedRecord};
use milena_protocol::ids::{Offset, Timestamp};

#[derive(Clone, Copy, Debug)]
pub enum LogEntry<'a> {
    Record {
        record: ReplayedRecord<'a>,
        /// The base offset of its batch, which compaction preserves.
        batch_offset: Offset,
        /// When it was first written.
        timestamp: Timestamp,
    },
    Marker {
        producer: ProducerIdentity,
        is_commit: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MigrationRecord {
    pub record: CoordinatorRecord,
    /// The timestamp of the original, so that a repeated migration comes to the same result.
    pub timestamp: Timestamp,
    /// The producer in whose transaction it is written, if any.
    pub transaction: Option<ProducerIdentity>,
}
