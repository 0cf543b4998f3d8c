//! Decides which records the migration appends.
//!
//! The target may already have records of a moved key: release 0.2.0 wrote there without copying
//! the source. Offsets of two logs cannot be compared, so the later timestamp wins. A value also
//! wins a tie, which repeats an interrupted copy. A tombstone does not, so the source's cleanup
//! never deletes a copy.

use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};
use std::iter;

use bytes::Bytes;
use milena_cluster::coordinator::partition_for;
use milena_cluster::coordinator::{CoordinatorRecord, ProducerIdentity, ReplayedRecord, record};
use milena_protocol::codec::Text;
use milena_protocol::ids::Timestamp;

use super::entry::MigrationRecord;
use super::progress::{compaction_guard, copy_producer, is_copy};
use super::view::{MovedKeys, Version};
use crate::transaction::{self, TransactionMetadata};

/// The highest key type of a committed offset.
const OFFSET_COMMIT: i16 = 1;
/// The key types of a consumer group member's subscription and of its current assignment.
const MEMBER_METADATA: i16 = 5;
const MEMBER_ASSIGNMENT: i16 = 8;
/// The `transaction.version` whose records have every field.
const TRANSACTION_VERSION: i16 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateKind {
    Groups,
    Transactions,
}

/// The records of one group that are not offsets.
type GroupRecords<'a> = BTreeMap<&'a Bytes, &'a Version>;

/// The records that bring the target up to date with the source, in the order to append them.
pub fn plan_copy(kind: StateKind, source: &MovedKeys, target: &MovedKeys) -> Vec<MigrationRecord> {
    match kind {
        StateKind::Groups => {
            let mut records = Vec::new();
            let known = groups_of(target);
            for (id, group) in groups_of(source) {
                records.extend(copy_group(&group, known.get(id).unwrap_or(&GroupRecords::new())));
            }
            records.extend(copy_offsets(source, target));
            records
        }
        StateKind::Transactions => copy_transactions(source, target),
    }
}

/// The tombstones that remove the moved keys from the source.
pub fn plan_cleanup(source: &MovedKeys) -> Vec<MigrationRecord> {
    let live = source.committed.iter().filter(|(_, version)| version.value.is_some());
    tombstones(live.map(|(key, version)| (key, version.timestamp)))
}

/// Tombstones with the members of a group before the group, as coordinators write them.
fn tombstones<'a>(keys: impl Iterator<Item = (&'a Bytes, Timestamp)>) -> Vec<MigrationRecord> {
    let tombstone = |(key, timestamp): (&Bytes, Timestamp)| MigrationRecord {
        record: CoordinatorRecord { key: key.clone(), value: None },
        timestamp,
        transaction: None,
    };
    let mut records: Vec<_> = keys.map(tombstone).collect();
    records.sort_by_key(|it| Reverse(key_type(&it.record.key)));
    records
}

fn copy(key: &Bytes, version: &Version, transaction: Option<ProducerIdentity>) -> MigrationRecord {
    let record = CoordinatorRecord { key: key.clone(), value: version.value.clone() };
    MigrationRecord { record, timestamp: version.timestamp, transaction }
}

fn key_type(key: &[u8]) -> i16 {
    key.first_chunk().map_or(i16::MAX, |bytes| i16::from_be_bytes(*bytes))
}

/// Whether a record of the source replaces what the target has for its key.
fn replaces(source: &Version, target: Option<&Version>) -> bool {
    match (target, &source.value) {
        (None, value) => value.is_some(),
        (Some(target), Some(_)) => source.timestamp >= target.timestamp,
        (Some(target), None) => source.timestamp > target.timestamp && target.value.is_some(),
    }
}

/// The target's hidden offsets, and then the offsets and tombstones of the source that win.
fn copy_committed_offsets(source: &MovedKeys, target: &MovedKeys) -> Vec<MigrationRecord> {
    // The last entry of a key stays, which is its first pending commit.
    let pending_since: BTreeMap<&Bytes, Timestamp> =
        target.pending().iter().rev().map(|(_, key, it)| (*key, it.timestamp)).collect();
    let wins = |(key, version): &(&Bytes, &Version)| {
        let known = target.latest(key);
        let deletes_pending = known.is_none_or(|known| known.timestamp < version.timestamp)
            && pending_since.get(key).is_some_and(|since| *since < version.timestamp);
        replaces(version, known) || deletes_pending
    };
    let offsets = source.committed.iter().filter(|(key, _)| key_type(key) <= OFFSET_COMMIT);
    // Without a guard, the interrupted copy was one of 0.3.0.
    let copied = target.committed.keys().filter(|key| target.is_guarded() || source.has_key(key));
    let hidden = copied.filter_map(|key| Some((key, target.hidden(key)?)));
    hidden.chain(offsets.filter(wins)).map(|(key, version)| copy(key, version, None)).collect()
}

fn copy_offsets(source: &MovedKeys, target: &MovedKeys) -> Vec<MigrationRecord> {
    let mut records = copy_committed_offsets(source, target);
    let mut copied_at: BTreeMap<Bytes, Timestamp> =
        records.iter().map(|it| (it.record.key.clone(), it.timestamp)).collect();
    // An interrupted copy may have written a record that this one does not repeat.
    for (_, key, pending) in target.pending() {
        if let Some(known) = target.committed.get(key)
            && known.offset > pending.first_offset
        {
            copied_at.entry(key.clone()).or_insert(known.timestamp);
        }
    }
    let mut open = Vec::new();
    for (_, key, version) in source.pending() {
        let is_latest = source.committed.get(key).is_none_or(|it| it.offset < version.offset);
        if is_latest && replaces(version, target.latest(key)) {
            open.push(copy(key, version, Some(copy_producer(version.batch_offset))));
            copied_at.entry(key.clone()).or_insert(version.timestamp);
        }
    }
    let repetitions = repeat_pending(target, &copied_at);
    // Until a commit is repeated, an older copy hides it, and compaction would remove it.
    if let Some(first) = repetitions.first() {
        records.insert(0, compaction_guard(first.timestamp));
    }
    // Any of these transactions may abort, so all are in order, not just the last.
    let mut open = open.into_iter().peekable();
    for repeated in repetitions {
        records.extend(iter::from_fn(|| open.next_if(|it| it.timestamp <= repeated.timestamp)));
        records.push(repeated);
    }
    records.extend(open);
    records
}

/// The later record wins, so commits that are pending in the target have to follow older copies.
/// `copied_at` has the timestamp of each key's first copy.
fn repeat_pending(
    target: &MovedKeys,
    copied_at: &BTreeMap<Bytes, Timestamp>,
) -> Vec<MigrationRecord> {
    let mut pending = target.pending();
    // An interrupted copy may have repeated only some of them, which changed their order.
    pending.sort_by_key(|(_, _, version)| version.first_offset);
    let (mut records, mut repeated_keys) = (Vec::new(), BTreeSet::new());
    for (producer, key, version) in pending.into_iter().filter(|it| !is_copy(it.0)) {
        let was_repeated = version.first_offset != version.offset;
        let is_newer = copied_at.get(key).map_or(was_repeated, |at| *at < version.timestamp);
        if is_newer || repeated_keys.contains(key) {
            repeated_keys.insert(key);
            records.push(copy(key, version, Some(producer)));
        }
    }
    records
}

fn groups_of(keys: &MovedKeys) -> BTreeMap<&str, GroupRecords<'_>> {
    let mut groups = BTreeMap::<_, GroupRecords<'_>>::new();
    for (key, version) in keys.committed.iter().filter(|(key, _)| key_type(key) > OFFSET_COMMIT) {
        if let Some(id) = record::owner(key) {
            groups.entry(id).or_default().insert(key, version);
        }
    }
    groups
}

/// Copies a group as a whole or not at all: members of two generations would own the same
/// partitions.
fn copy_group(source: &GroupRecords<'_>, target: &GroupRecords<'_>) -> Vec<MigrationRecord> {
    let latest = |group: &GroupRecords<'_>| group.values().map(|it| it.timestamp).max();
    let Some(changed_at) = latest(source) else { return Vec::new() };
    let mut live: Vec<_> = source.iter().filter(|(_, it)| it.value.is_some()).collect();
    live.sort_by_key(|(_, version)| version.offset);
    let is_newer = match Some(changed_at).cmp(&latest(target)) {
        Ordering::Greater => true,
        Ordering::Equal => !live.is_empty(),
        Ordering::Less => false,
    };
    let mut records = Vec::new();
    if is_newer {
        let is_gone = |key: &Bytes| source.get(key).is_none_or(|it| it.value.is_none());
        let stale = target.iter().filter(|(key, it)| it.value.is_some() && is_gone(key));
        records = tombstones(stale.map(|(key, _)| (*key, changed_at)));
    } else if continues_source(target) {
        live.retain(|(key, _)| !target.contains_key(**key));
    } else {
        live.clear();
    }
    records.extend(live.into_iter().map(|(key, version)| copy(key, version, None)));
    records
}

/// Whether the target holds only the changes to a consumer group that was loaded from the source,
/// which shows in a member that has an assignment there but no subscription.
fn continues_source(target: &GroupRecords<'_>) -> bool {
    target.iter().any(|(key, version)| {
        let member = key.get(size_of::<i16>()..).unwrap_or_default();
        key_type(key) == MEMBER_ASSIGNMENT
            && version.value.is_some()
            && !target.contains_key(&Bytes::from([&MEMBER_METADATA.to_be_bytes(), member].concat()))
    })
}

fn copy_transactions(source: &MovedKeys, target: &MovedKeys) -> Vec<MigrationRecord> {
    let mut records = Vec::new();
    for (key, version) in &source.committed {
        let known = target.committed.get(key);
        let mut is_copied = replaces(version, known);
        let states = transaction_of(key, version).zip(known.and_then(|it| transaction_of(key, it)));
        if let Some((of_source, of_target)) = states {
            let (ours, theirs) = (of_source.producer, of_target.producer);
            if ours.id == theirs.id && ours.epoch != theirs.epoch {
                // Whatever the clocks say, a fenced producer stays fenced.
                is_copied = ours.epoch > theirs.epoch;
            }
            let (winner, loser) =
                if is_copied { (of_source, of_target) } else { (of_target, of_source) };
            let is_successor =
                [winner.producer.id, winner.previous_producer_id].contains(&loser.producer.id);
            if !is_successor && !loser.partitions.is_empty() {
                records.extend(orphan_record(&loser, target));
            }
        }
        if is_copied {
            records.push(copy(key, version, None));
        }
    }
    records
}

fn transaction_of(key: &[u8], version: &Version) -> Option<TransactionMetadata> {
    let value = version.value.as_deref();
    let record = ReplayedRecord { offset: version.offset, transaction: None, key, value };
    transaction::record::read(&record)?.1
}

/// Preserves an unfinished transaction whose id has since been given to another producer, under a
/// new id in the target. Its coordinator then completes it; otherwise it would block
/// `read_committed` consumers forever.
fn orphan_record(orphan: &TransactionMetadata, target: &MovedKeys) -> Option<MigrationRecord> {
    let count = target.partition_count;
    let mut ids = (0..count.saturating_mul(1000))
        .map(|number| format!("milena-recovered-{}-{number}", orphan.producer.id));
    let id = ids.find(|id| partition_for(id, count) == target.target)?;
    let record = transaction::record::record(&Text::from(id), orphan, TRANSACTION_VERSION);
    Some(MigrationRecord { record, timestamp: orphan.updated_at, transaction: None })
}
