//! Committed offsets, and those of open transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use milena_cluster::coordinator::{ProducerIdentity, ReplayedRecord};
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::offset::{OffsetCommitKey, OffsetCommitValue};
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp};
use milena_protocol::partition::TopicPartition;

use crate::heap::{TEXT_BYTES, entry_bytes, spare_bytes, text_bytes};

/// The part of an offset's record that its metadata keeps in memory.
const RECORD_BYTES: usize = 48;

type PendingOffsets = BTreeMap<(Text, TopicPartition), StoredOffset>;

/// What an open transaction takes beside its offsets.
const TRANSACTION_BYTES: usize = entry_bytes::<ProducerIdentity, PendingOffsets>()
    + spare_bytes::<(Text, TopicPartition), StoredOffset>();
/// What an offset takes more while its transaction is open.
pub(super) const PENDING_BYTES: usize = 2 * size_of::<Text>();

/// What a group with offsets takes beside them.
pub(super) fn group_bytes(group: &str) -> usize {
    entry_bytes::<Text, BTreeMap<TopicPartition, StoredOffset>>()
        + spare_bytes::<TopicPartition, StoredOffset>()
        + 2 * (TEXT_BYTES + group.len())
}

/// What an offset takes. Its names are shared, but its tombstone and its backup repeat them.
pub(super) fn offset_bytes(group: &str, topic: &str, metadata: &str) -> usize {
    let names = group.len() + topic.len();
    entry_bytes::<TopicPartition, StoredOffset>() + names + metadata_bytes(metadata)
}

pub(super) fn metadata_bytes(metadata: &str) -> usize {
    if metadata.is_empty() { 0 } else { RECORD_BYTES + text_bytes(metadata) }
}

fn pending_bytes((group, place): &(Text, TopicPartition), stored: &StoredOffset) -> usize {
    PENDING_BYTES + offset_bytes(group, &place.topic, &stored.value.metadata)
}

fn transaction_bytes(places: &PendingOffsets) -> usize {
    TRANSACTION_BYTES + places.iter().map(|(key, it)| pending_bytes(key, it)).sum::<usize>()
}

#[derive(Clone, Debug, PartialEq)]
pub struct StoredOffset {
    pub value: OffsetCommitValue,
    /// The offset of its record; of two commits the later record wins.
    pub recorded_at: Offset,
    /// The latest leader epoch whose log was found to have the records below it. It is not stored.
    pub checked_in: LeaderEpoch,
    /// The log has only transaction markers from the offset up to this one. It is not stored.
    pub markers_end: Offset,
}

#[derive(Clone, Debug, Default)]
pub struct GroupOffsets {
    groups: BTreeMap<Text, BTreeMap<TopicPartition, StoredOffset>>,
    /// The offsets that are committed in each producer's open transaction.
    pending_transactional_offsets: BTreeMap<ProducerIdentity, PendingOffsets>,
    held_bytes: usize,
}

impl GroupOffsets {
    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    pub fn get(&self, group: &str, place: &TopicPartition) -> Option<&StoredOffset> {
        self.groups.get(group)?.get(place)
    }

    pub fn get_mut(&mut self, group: &str, place: &TopicPartition) -> Option<&mut StoredOffset> {
        self.groups.get_mut(group)?.get_mut(place)
    }

    /// The committed offset for a partition and those in open transactions.
    pub fn at(&self, group: &Text, place: &TopicPartition) -> impl Iterator<Item = &StoredOffset> {
        let key = (group.clone(), place.clone());
        let undecided =
            self.pending_transactional_offsets.values().filter_map(move |places| places.get(&key));
        self.get(group, place).into_iter().chain(undecided)
    }

    /// The committed offsets of all groups and those in open transactions.
    pub fn all(&self) -> impl Iterator<Item = (&Text, &TopicPartition, &StoredOffset)> {
        let decided = self.groups.iter().flat_map(|(group, places)| {
            places.iter().map(move |(place, committed)| (group, place, committed))
        });
        let undecided = self.pending_transactional_offsets.values().flatten();
        decided.chain(undecided.map(|((group, place), committed)| (group, place, committed)))
    }

    pub fn of_group(&self, group: &str) -> impl Iterator<Item = (&TopicPartition, &StoredOffset)> {
        self.groups.get(group).into_iter().flatten()
    }

    pub fn groups(&self) -> impl Iterator<Item = &Text> {
        self.groups.keys()
    }

    /// The groups with committed offsets from this bound on, in order.
    pub fn groups_from(&self, from: Bound<&Text>) -> impl Iterator<Item = &Text> {
        self.groups.range::<Text, _>((from, Bound::Unbounded)).map(|(id, _)| id)
    }

    pub fn count(&self, group: &str) -> usize {
        self.groups.get(group).map_or(0, BTreeMap::len)
    }

    /// The committed offsets of a group after this partition, or all.
    pub fn of_group_after<'a>(
        &'a self,
        group: &str,
        place: Option<&'a TopicPartition>,
    ) -> impl Iterator<Item = (&'a TopicPartition, &'a StoredOffset)> {
        let behind = place.map_or(Bound::Unbounded, Bound::Excluded);
        let offsets = self.groups.get(group).into_iter();
        offsets
            .flat_map(move |offsets| offsets.range::<TopicPartition, _>((behind, Bound::Unbounded)))
    }

    /// Whether a group has any offsets, including those in open transactions.
    pub fn has_any(&self, group: &str) -> bool {
        let is_of_group = |(owner, _): &(Text, TopicPartition)| *owner == *group;
        self.groups.contains_key(group)
            || self
                .pending_transactional_offsets
                .values()
                .any(|places| places.keys().any(is_of_group))
    }

    /// The partitions of a group with offsets in open transactions.
    pub fn undecided_places(&self, group: &str) -> BTreeSet<TopicPartition> {
        let places = self.pending_transactional_offsets.values().flat_map(BTreeMap::keys);
        places.filter(|(owner, _)| *owner == *group).map(|(_, place)| place.clone()).collect()
    }

    pub fn replay(
        &mut self,
        record: &ReplayedRecord<'_>,
        key: OffsetCommitKey,
        value: Option<OffsetCommitValue>,
    ) {
        let place = TopicPartition::new(key.topic, key.partition);
        let Some(value) = value else {
            self.forget(&key.group, &place);
            return;
        };
        let committed = StoredOffset {
            value,
            recorded_at: record.offset,
            checked_in: LeaderEpoch::NONE,
            markers_end: Offset::NONE,
        };
        match record.transaction {
            Some(producer) => {
                let undecided = self.pending_transactional_offsets.entry(producer);
                let undecided = undecided.or_insert_with(|| {
                    self.held_bytes += TRANSACTION_BYTES;
                    PendingOffsets::new()
                });
                let key = (key.group, place);
                self.held_bytes += pending_bytes(&key, &committed);
                self.held_bytes -= undecided.get(&key).map_or(0, |it| pending_bytes(&key, it));
                undecided.insert(key, committed);
            }
            None => self.set(key.group, place, committed),
        }
    }

    /// Commits or aborts a producer's transaction. The markers of a fenced producer have a higher
    /// epoch than its offsets.
    pub fn complete_transaction(&mut self, producer: ProducerIdentity, is_commit: bool) {
        let ended: Vec<ProducerIdentity> = self
            .pending_transactional_offsets
            .keys()
            .filter(|known| known.id == producer.id && known.epoch <= producer.epoch)
            .copied()
            .collect();
        for known in ended {
            let places = self.pending_transactional_offsets.remove(&known).unwrap_or_default();
            self.held_bytes -= transaction_bytes(&places);
            if is_commit {
                for ((group, place), committed) in places {
                    self.set(group, place, committed);
                }
            }
        }
    }

    pub fn check_invariants(&self) {
        assert!(!self.groups.values().any(BTreeMap::is_empty), "a group without offsets is listed");
        let mut bytes: usize =
            self.pending_transactional_offsets.values().map(transaction_bytes).sum();
        for (group, places) in &self.groups {
            let each =
                places.iter().map(|(at, it)| offset_bytes(group, &at.topic, &it.value.metadata));
            bytes += group_bytes(group) + each.sum::<usize>();
        }
        assert_eq!(self.held_bytes, bytes, "the counted bytes differ from the offsets'");
    }

    fn set(&mut self, group: Text, place: TopicPartition, committed: StoredOffset) {
        let bytes = offset_bytes(&group, &place.topic, &committed.value.metadata);
        let group_bytes = group_bytes(&group);
        let places = self.groups.entry(group).or_insert_with(|| {
            self.held_bytes += group_bytes;
            BTreeMap::new()
        });
        let is_later = |known: &StoredOffset| known.recorded_at <= committed.recorded_at;
        match places.get_mut(&place) {
            Some(known) if is_later(known) => {
                let is_unmoved = known.value.offset == committed.value.offset;
                let markers_end = if is_unmoved { known.markers_end } else { Offset::NONE };
                self.held_bytes += metadata_bytes(&committed.value.metadata);
                self.held_bytes -= metadata_bytes(&known.value.metadata);
                *known = StoredOffset { markers_end, ..committed };
            }
            Some(_) => {}
            None => {
                self.held_bytes += bytes;
                // All partitions of a topic share its name, and none keeps the record's memory.
                let TopicPartition { topic, partition } = place;
                let (other, _) = places
                    .range(TopicPartition::new(topic.clone(), PartitionIndex(i32::MIN))..)
                    .next()
                    .unzip();
                let known =
                    other.filter(|other| other.topic == topic).map(|other| other.topic.clone());
                places.insert(
                    TopicPartition::new(known.unwrap_or_else(|| topic.detach()), partition),
                    committed,
                );
            }
        }
    }

    /// Deletes an offset, also from open transactions, which would otherwise bring it back.
    fn forget(&mut self, group: &Text, place: &TopicPartition) {
        if !self.pending_transactional_offsets.is_empty() {
            let key = (group.clone(), place.clone());
            for places in self.pending_transactional_offsets.values_mut() {
                self.held_bytes -= places.remove(&key).map_or(0, |it| pending_bytes(&key, &it));
            }
        }
        if let Some(places) = self.groups.get_mut(group) {
            if let Some(removed) = places.remove(place) {
                self.held_bytes -= offset_bytes(group, &place.topic, &removed.value.metadata);
            }
            if places.is_empty() {
                self.held_bytes -= group_bytes(group);
                self.groups.remove(group);
            }
        }
    }

    /// Returns a group's offsets whose retention has expired. Retention is measured from each
    /// commit, or from `since` if that is later.
    pub fn expired(
        &self,
        group: &Text,
        since: Option<Timestamp>,
        retention_ms: i64,
        now: Timestamp,
    ) -> Vec<TopicPartition> {
        let undecided = self.undecided_places(group);
        let is_over = |committed: &StoredOffset| {
            let value = &committed.value;
            let expires_at = value.expire_timestamp.max(value.expires_at);
            if expires_at != Timestamp::NONE {
                return now >= expires_at;
            }
            let from = value.commit_timestamp.max(since.unwrap_or(Timestamp::NONE));
            now.0.saturating_sub(from.0) >= retention_ms
        };
        self.of_group(group)
            .filter(|(place, committed)| is_over(committed) && !undecided.contains(*place))
            .map(|(place, _)| place.clone())
            .collect()
    }
}
