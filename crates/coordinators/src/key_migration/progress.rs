//! The progress of the migration into a partition, derived from its log.
//!
//! The completion record has the key type `0x4d00` followed by the string `milena.keys.migrated`,
//! and the value version 0 without fields. The compaction guard is a tombstone with the key type
//! `0x4d01` and the same string. Apache Kafka skips records of an unknown type.

use std::collections::BTreeSet;

use bytes::Bytes;
use milena_cluster::coordinator::{CoordinatorRecord, ProducerIdentity};
use milena_protocol::ids::{Offset, ProducerEpoch, ProducerId, Timestamp};

use super::entry::{LogEntry, MigrationRecord};

const COMPLETION_KEY: &[u8] = b"\x4d\x00\x00\x14milena.keys.migrated";
pub(super) const GUARD_KEY: &[u8] = b"\x4d\x01\x00\x14milena.keys.migrated";
const COMPLETION_VALUE: &[u8] = &[0, 0];
/// Set in the producer id of a copied transaction. Real ids are allocated from 0 upwards.
const COPY_BIT: i64 = 1 << 62;

/// Returns the record that marks the copy into a partition as complete.
pub fn completion_record(now: Timestamp) -> MigrationRecord {
    let (key, value) = (Bytes::from_static(COMPLETION_KEY), Bytes::from_static(COMPLETION_VALUE));
    let record = CoordinatorRecord { key, value: Some(value) };
    MigrationRecord { record, timestamp: now, transaction: None }
}

/// Returns a record that opens a transaction, at which compaction stops. It counts as a copy of the
/// source's first batch, so it ends with the other copies. Its outcome has no effect.
pub(super) fn compaction_guard(timestamp: Timestamp) -> MigrationRecord {
    let record = CoordinatorRecord { key: Bytes::from_static(GUARD_KEY), value: None };
    MigrationRecord { record, timestamp, transaction: Some(copy_producer(Offset::ZERO)) }
}

/// The producer of the copy of a transactional batch. It cannot be the real producer, whose next
/// transaction would end the copy. The id holds the batch's offset in the source.
pub(super) fn copy_producer(batch_offset: Offset) -> ProducerIdentity {
    ProducerIdentity { id: ProducerId(COPY_BIT | batch_offset.0), epoch: ProducerEpoch(0) }
}

/// Whether a producer is that of a copy, which no transaction coordinator knows.
pub fn is_copy(producer: ProducerIdentity) -> bool {
    producer.id.0 >= COPY_BIT
}

#[derive(Clone, Debug, Default)]
pub struct CopyProgress {
    is_copied: bool,
    open_copies: BTreeSet<ProducerIdentity>,
}

impl CopyProgress {
    pub fn apply(&mut self, entry: LogEntry<'_>) {
        match entry {
            LogEntry::Record { record, .. } => {
                self.is_copied |= record.key == COMPLETION_KEY;
                self.open_copies.extend(record.transaction.filter(|it| is_copy(*it)));
            }
            LogEntry::Marker { producer, .. } => {
                self.open_copies.remove(&producer);
            }
        }
    }

    pub fn is_copied(&self) -> bool {
        self.is_copied
    }

    /// Whether the target needs nothing more from the source.
    pub fn is_complete(&self) -> bool {
        self.is_copied && self.open_copies.is_empty()
    }

    /// The copied transactions that wait for their outcome, in the order of the source.
    pub fn open_copies(&self) -> Vec<SourceOutcome> {
        let outcome = |copy: &ProducerIdentity| SourceOutcome {
            copy: *copy,
            original: None,
            is_commit: None,
        };
        self.open_copies.iter().map(outcome).collect()
    }
}

/// Finds the outcome of a copied transaction in the source's log.
#[derive(Clone, Copy, Debug)]
pub struct SourceOutcome {
    copy: ProducerIdentity,
    original: Option<ProducerId>,
    is_commit: Option<bool>,
}

impl SourceOutcome {
    pub fn copy(&self) -> ProducerIdentity {
        self.copy
    }

    /// The offset from which the source has to be read.
    pub fn batch_offset(&self) -> Offset {
        Offset(self.copy.id.0 & !COPY_BIT)
    }

    pub fn apply(&mut self, entry: LogEntry<'_>) {
        match entry {
            LogEntry::Record { record, batch_offset, .. } => {
                if batch_offset == self.batch_offset() {
                    self.original = record.transaction.map(|producer| producer.id);
                }
            }
            LogEntry::Marker { producer, is_commit } => {
                if self.original == Some(producer.id) {
                    self.is_commit.get_or_insert(is_commit);
                }
            }
        }
    }

    /// Whether the transaction has committed; none while it is open. Valid once the source has been
    /// read to its end. A batch that compaction has removed was aborted or superseded.
    pub fn is_commit(&self) -> Option<bool> {
        if self.original.is_none() { Some(false) } else { self.is_commit }
    }
}
