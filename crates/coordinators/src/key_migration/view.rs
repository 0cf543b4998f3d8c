//! The latest records of the keys that move between two partitions.

use std::collections::BTreeMap;

use bytes::Bytes;
use milena_cluster::coordinator::placement::{first_partition_for, partition_for};
use milena_cluster::coordinator::{ProducerIdentity, record};
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp};

use super::entry::LogEntry;
use super::progress::{GUARD_KEY, is_copy};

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
    /// The latest commit of each key by a client's transaction, unless a record without a
    /// transaction follows its marker.
    transactional: BTreeMap<Bytes, Version>,
    /// The producer of the compaction guard, while its transaction is open.
    guard: Option<ProducerIdentity>,
}

impl MovedKeys {
    /// An empty view of the keys that move to `target` in a topic of `partition_count` partitions.
    pub fn new(target: PartitionIndex, partition_count: usize) -> Self {
        Self {
            target,
            partition_count,
            committed: BTreeMap::new(),
            pending: BTreeMap::new(),
            transactional: BTreeMap::new(),
            guard: None,
        }
    }

    pub fn apply(&mut self, entry: LogEntry<'_>) {
        match entry {
            LogEntry::Record { record, .. } if record.key == GUARD_KEY => {
                self.guard = record.transaction;
            }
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
                    self.transactional.remove(&key);
                    self.commit(key, version);
                }
            }
            LogEntry::Record { .. } => {}
            LogEntry::Marker { producer, is_commit } => {
                self.guard.take_if(|guard| guard.id == producer.id);
                let is_ended =
                    |it: &&ProducerIdentity| it.id == producer.id && it.epoch <= producer.epoch;
                let ended: Vec<_> = self.pending.keys().filter(is_ended).copied().collect();
                for ended in ended {
                    let records = self.pending.remove(&ended).filter(|_| is_commit);
                    for (key, version) in records.into_iter().flatten() {
                        let known = self.transactional.get(&key);
                        if !is_copy(ended)
                            && known.is_none_or(|it| it.first_offset < version.first_offset)
                        {
                            self.transactional.insert(key.clone(), version.clone());
                        }
                        self.commit(key, version);
                    }
                }
            }
        }
    }

    /// Whether some key has a value, committed or not.
    pub fn has_values(&self) -> bool {
        self.has_open_transactions() || self.committed.values().any(|it| it.value.is_some())
    }

    /// Whether a transaction that wrote one of these keys is open.
    pub fn has_open_transactions(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Whether a copy that can hide commits has begun, and its transactions have not ended.
    pub(super) fn is_guarded(&self) -> bool {
        self.guard.is_some()
    }

    /// Whether the key has a record, committed or not.
    pub(super) fn has_key(&self, key: &Bytes) -> bool {
        self.committed.contains_key(key) || self.pending.values().any(|it| it.contains_key(key))
    }

    /// The records of open transactions, in the order of the log.
    pub(super) fn pending(&self) -> Vec<(ProducerIdentity, &Bytes, &Version)> {
        let by_producer = self.pending.iter();
        let mut records: Vec<_> = by_producer
            .flat_map(|(producer, records)| records.iter().map(|(key, it)| (*producer, key, it)))
            .collect();
        records.sort_by_key(|(_, _, version)| version.offset);
        records
    }

    /// The commit that an older copy hides: its transaction was open when the copy was interrupted,
    /// and a broker of 0.2.0 ended it.
    pub(super) fn hidden(&self, key: &Bytes) -> Option<&Version> {
        let (commit, committed) = (self.transactional.get(key)?, self.committed.get(key)?);
        let pending = self.pending.values().filter_map(|records| records.get(key));
        let hides = |it: &Version| it.offset > commit.offset && it.timestamp < commit.timestamp;
        let is_latest = committed.timestamp <= commit.timestamp;
        (is_latest && pending.chain([committed]).any(hides)).then_some(commit)
    }

    /// The committed record of a key once a hidden one is restored.
    pub(super) fn latest(&self, key: &Bytes) -> Option<&Version> {
        self.hidden(key).or_else(|| self.committed.get(key))
    }

    fn moves(&self, key: &[u8]) -> bool {
        record::owner(key).is_some_and(|owner| {
            partition_for(owner, self.partition_count) == self.target
                && first_partition_for(owner, self.partition_count) != self.target
        })
    }

    /// The record with the higher offset wins, also over a transaction that commits later.
    fn commit(&mut self, key: Bytes, version: Version) {
        if self.committed.get(&key).is_none_or(|known| known.offset < version.offset) {
            self.committed.insert(key, version);
        }
    }
}
