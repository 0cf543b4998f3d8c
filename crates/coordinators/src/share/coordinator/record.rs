//! Records of `__share_group_state`, in Kafka's format.
//!
//! A snapshot has the whole state of a share partition, an update only what has changed since. A
//! snapshot's tombstone deletes the state. Dropped jobs are in an update of their own, which
//! outlasts snapshots.

use bytes::Bytes;
use milena_cluster::coordinator::record::{self, read_key, read_optional, read_value, split};
use milena_cluster::coordinator::{CoordinatorRecord, ReplayedRecord};
use milena_cluster::finished_ranges::FinishedRanges;
use milena_protocol::coordinator_record::share_state::{
    ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue,
};
use milena_protocol::ids::{Offset, Timestamp};

use super::dropped_jobs::DroppedJobs;
use crate::share::state::{SharePartitionKey, ShareState, ShareStateChange, StateBatch};

const WRITABLE: &str = "each field came from a request with the same limits";
const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;
const VALUE_VERSION: i16 = 0;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareSnapshot {
    /// The number of snapshots before it.
    pub epoch: i32,
    pub created_at: Timestamp,
    pub state: ShareState,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareStateEvent {
    Snapshot(ShareSnapshot),
    /// Its state has changed since the snapshot with this epoch. The state epoch is not stored.
    Update(i32, ShareStateChange),
    Dropped(DroppedJobs),
    Deleted,
}

pub fn snapshot(
    key: &SharePartitionKey,
    snapshot: &ShareSnapshot,
    written_at: Timestamp,
) -> CoordinatorRecord {
    let ShareSnapshot { epoch, created_at, state } = snapshot;
    let value = ShareSnapshotValue {
        snapshot_epoch: *epoch,
        state_epoch: state.state_epoch,
        leader_epoch: state.leader_epoch,
        start_offset: state.start.unwrap_or(Offset::NONE),
        delivery_complete_count: state.delivery_complete_count.unwrap_or(-1),
        create_timestamp: *created_at,
        write_timestamp: written_at,
        state_batches: state.batches.iter().map(Into::into).collect(),
        is_start_reached: state.is_start_reached,
        losses: state.losses.clone(),
    };
    let value = record::value(VALUE_VERSION, &value).expect(WRITABLE);
    CoordinatorRecord { key: snapshot_key(key), value: Some(value) }
}

pub fn update(
    key: &SharePartitionKey,
    snapshot_epoch: i32,
    change: &ShareStateChange,
) -> CoordinatorRecord {
    update_record(key, &update_value(snapshot_epoch, change))
}

pub(super) fn dropped(
    key: &SharePartitionKey,
    head: &ShareSnapshot,
    jobs: &DroppedJobs,
) -> CoordinatorRecord {
    let value = ShareUpdateValue {
        dropped_ranges: Some(jobs.ranges.packed.clone()),
        dropped_until: jobs.until,
        ..update_value(head.epoch, &head.state.change_of(Vec::new()))
    };
    update_record(key, &value)
}

fn update_value(snapshot_epoch: i32, change: &ShareStateChange) -> ShareUpdateValue {
    ShareUpdateValue {
        snapshot_epoch,
        leader_epoch: change.leader_epoch,
        start_offset: change.start.unwrap_or(Offset::NONE),
        delivery_complete_count: change.delivery_complete_count.unwrap_or(-1),
        state_batches: change.batches.iter().map(Into::into).collect(),
        losses: change.losses.clone(),
        ..Default::default()
    }
}

fn update_record(key: &SharePartitionKey, value: &ShareUpdateValue) -> CoordinatorRecord {
    let SharePartitionKey { group, topic_id, partition } = key.clone();
    let key = ShareUpdateKey { group_id: group, topic_id, partition };
    let key = record::key(UPDATE, &key).expect(WRITABLE);
    CoordinatorRecord { key, value: Some(record::value(VALUE_VERSION, value).expect(WRITABLE)) }
}

pub fn tombstone(key: &SharePartitionKey) -> CoordinatorRecord {
    CoordinatorRecord { key: snapshot_key(key), value: None }
}

fn snapshot_key(key: &SharePartitionKey) -> Bytes {
    let SharePartitionKey { group, topic_id, partition } = key.clone();
    let key = ShareSnapshotKey { group_id: group, topic_id, partition };
    record::key(SNAPSHOT, &key).expect(WRITABLE)
}

/// The share partition in a record's key; none if the type of the key is unknown.
pub fn share_partition(key: &[u8]) -> Option<SharePartitionKey> {
    let (kind, key) = split(key)?;
    // Both types of keys have the same fields.
    let key: ShareSnapshotKey = read_key(key).filter(|_| matches!(kind, SNAPSHOT | UPDATE))?;
    let ShareSnapshotKey { group_id, topic_id, partition } = key;
    Some(SharePartitionKey { group: group_id, topic_id, partition })
}

/// Decodes a record; none if its type or version is unknown, and for tombstones of updates.
pub fn read(replayed: &ReplayedRecord<'_>) -> Option<(SharePartitionKey, ShareStateEvent)> {
    let key = share_partition(replayed.key)?;
    let event = if replayed.key.starts_with(&SNAPSHOT.to_be_bytes()) {
        let value: Option<ShareSnapshotValue> = read_optional(replayed.value)?;
        value.map_or(ShareStateEvent::Deleted, |value| ShareStateEvent::Snapshot(value.into()))
    } else {
        let value: ShareUpdateValue = read_value(replayed.value?)?;
        match value.dropped_ranges.as_deref() {
            Some(packed) => ShareStateEvent::Dropped(DroppedJobs {
                ranges: FinishedRanges::from_packed(Bytes::copy_from_slice(packed)),
                until: value.dropped_until,
            }),
            None => ShareStateEvent::Update(value.snapshot_epoch, value.into()),
        }
    };
    Some((key, event))
}

impl From<ShareSnapshotValue> for ShareSnapshot {
    fn from(value: ShareSnapshotValue) -> Self {
        let state = ShareState {
            state_epoch: value.state_epoch,
            leader_epoch: value.leader_epoch,
            start: offset(value.start_offset),
            is_start_reached: value.is_start_reached,
            delivery_complete_count: count(value.delivery_complete_count),
            batches: readable(value.state_batches),
            retries: None,
            finished: None,
            dropped: Bytes::new(),
            losses: value.losses,
        };
        Self { epoch: value.snapshot_epoch, created_at: value.create_timestamp, state }
    }
}

impl From<ShareUpdateValue> for ShareStateChange {
    fn from(value: ShareUpdateValue) -> Self {
        Self {
            state_epoch: 0,
            leader_epoch: value.leader_epoch,
            start: offset(value.start_offset),
            delivery_complete_count: count(value.delivery_complete_count),
            batches: readable(value.state_batches),
            losses: value.losses,
            removals: None,
        }
    }
}

/// Decodes batches, skipping those in a state that this release does not know. Their records are
/// delivered again.
fn readable<B>(batches: Vec<B>) -> Vec<StateBatch>
where
    StateBatch: TryFrom<B>,
{
    batches.into_iter().filter_map(|batch| batch.try_into().ok()).collect()
}

/// −1 stands for none.
fn offset(offset: Offset) -> Option<Offset> {
    Some(offset).filter(|offset| *offset >= Offset::ZERO)
}

fn count(count: i32) -> Option<i32> {
    Some(count).filter(|count| *count >= 0)
}
