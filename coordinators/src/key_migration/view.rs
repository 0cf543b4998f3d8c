//! The latest records of the keys that move between two partitions.

use std::collections::BTreeMap;

use bytes::Bytes;
use milena_cluster::coordinator::placement::KeyPlacement;
use milena_cluster::coordinator::{ProducerIdentity, record};
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp};
use milena_protocol::sort::StableSort;

use super::entry::LogEntry;

/// A record of a moved key.
#[derive(Clone, Debug)]
pub(super) struct Version {
    pub offset: Offset,
    /// The offset of the original, if a copy has repeated this record in an open transaction.
    pub first_offset: Offset,
    pub batch_offset: Offset,
    pub timestamp: Timestamp,
    /// None for a tombstone.
    pub value: Option<Bytes>,
}

/// What one log holds of the keys that move to a target partition.
#[derive(Clone, Debug)]
pub struct MovedKeys {
    pub(super) target: PartitionIndex,
    pub(super) partition_count: usize,
    /// The latest committed record of each key, including tombstones.
    pub(super) committed: BTreeMap<Bytes, Version>,
    pending: BTreeMap<ProducerIdentity, BTreeMap<Bytes, Version>>,
}

impl MovedKeys {
    /// An empty view of the keys that move to `target` in a topic of `partition_count` partitions.
    pub fn new(target: PartitionIndex, partition_count: usize) -> Self {
        Self { target, partition_count, committed: BTreeMap::new(), pending: BTreeMap::new() }
    }

    pub fn apply(&mut self, entry: LogEntry<'_>) {
        match entry {
            LogEntry::Record { record, batch_offset, timestamp } if self.moves(record.key) => {
                let key = Bytes::copy_from_slice(record.key);
                let value = record.value.map(Bytes::copy_from_slice);
                let offset = record.offset;
                let mut version =
                    Version { offset, first_offset: offset, batch_offset, timestamp, value };
                if let Some(producer) = record.transaction {
                    let records = self.pending.entry(producer).or_default();
                    if let Some(known) = records.get(&key)
                        && (known.timestamp, &known.value) == (timestamp, &version.value)
                    {
                        version.first_offset = known.first_offset;
                    }
                    records.insert(key, version);
                } else {
                    self.commit(key, version);
                }
            }
            LogEntry::Record { .. } => {}
            LogEntry::Marker { producer, is_commit } => {
                let is_ended =
                    |it: &&ProducerIdentity| it.id == producer.id && it.epoch <= producer.epoch;
                let ended: Vec<_> = self.pending.keys().filter(is_ended).copied().collect();
                for ended in ended {
                    let records = self.pending.remove(&ended).filter(|_| is_commit);
                    for (key, version) in records.into_iter().flatten() {
                        self.commit(key, version);
                    }
                }
            }
        }
    }

    /// Whether the log has no record of these keys, not even a tombstone.
    pub fn is_empty(&self) -> bool {
        self.committed.is_empty() && self.pending.is_empty()
    }

    /// Whether some key has a value, committed or not.
    pub fn has_values(&self) -> bool {
        self.has_open_transactions() || self.committed.values().any(|it| it.value.is_some())
    }

    /// Whether a transaction that wrote one of these keys is open.
    pub fn has_open_transactions(&self) -> bool {
        !self.pending.is_empty()
    }

    /// The records of open transactions, in the order of the log.
    pub(super) fn pending(&self) -> Vec<(ProducerIdentity, &Bytes, &Version)> {
        let by_producer = self.pending.iter();
        let mut records: Vec<_> = by_producer
            .flat_map(|(producer, records)| records.iter().map(|(key, it)| (*producer, key, it)))
            .collect();
        records.stable_sort_by_key(|(_, _, version)| version.offset);
        records
    }

    fn moves(&self, key: &[u8]) -> bool {
        record::owner(key).is_some_and(|owner| {
            KeyPlacement::Kafka.partition(owner, self.partition_count) == self.target
                && KeyPlacement::Legacy.partition(owner, self.partition_count) != self.target
        })
    }

    /// The record with the higher offset wins, also over a transaction that commits later.
    fn commit(&mut self, key: Bytes, version: Version) {
        if self.committed.get(&key).is_none_or(|known| known.offset < version.offset) {
            self.committed.insert(key, version);
        }
    }
}
