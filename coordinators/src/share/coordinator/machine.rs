//! The coordinator of the share partitions in one partition of `__share_group_state`.
//!
//! A change is written as an update, or as a snapshot once the updates since the last snapshot
//! would be larger than a new one. The log that a coordinator loads is therefore at most about
//! twice the size of the states. Records before the oldest snapshot in use are deleted; idle states
//! are rewritten when they pin too many old records.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::coordinator::{
    AtomicAppend, CoordinatorMachine, CoordinatorOutput, CoordinatorOutputs, CoordinatorRecord,
    OnFailure, ProducerIdentity, ReplayedRecord, RequestTicket,
};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp};

use super::batches;
use super::record::{self, ShareSnapshot, ShareStateEvent};
use super::request::{ShareStateOperation, ShareStateRequest, ShareStateStart};
use crate::share::state::{SharePartitionKey, ShareState, ShareStateChange};

pub const TOPIC: &str = "__share_group_state";
/// The size of a record without state batches, as a number of batches.
const RECORD_SIZE: usize = 3;
/// The number of obsolete records tolerated in the log before states are rewritten to free them.
const SPARE_RECORDS: i64 = 1_000;

#[derive(Clone, Copy, Debug)]
pub struct ShareCoordinatorSettings {
    /// The maximum number of updates between two snapshots of a state.
    pub updates_per_snapshot: usize,
    /// How often old records are deleted.
    pub upkeep_interval: Duration,
}

/// An action for the driver other than an append or a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareCoordinatorEffect {
    /// Delete the records of the partition before this offset.
    DeleteRecordsBefore(Offset),
}

#[derive(Debug)]
pub struct ShareCoordinator {
    settings: ShareCoordinatorSettings,
    /// Its partition, and the epoch in which it leads it.
    partition: (PartitionIndex, LeaderEpoch),
    metadata: Arc<MetadataImage>,
    states: BTreeMap<SharePartitionKey, StoredState>,
    /// The offset after the last record that was replayed.
    log_end: Offset,
    next_upkeep_at: Option<MonotonicTime>,
}

#[derive(Debug)]
struct StoredState {
    snapshot: ShareSnapshot,
    /// The offset of the snapshot, or of the first update if there is no snapshot.
    first_record: Offset,
    /// The updates since the snapshot.
    updates: usize,
    /// The size of these, as a number of batches.
    updates_size: usize,
}

/// The record that a request needs, if any, and the state after it.
type Decision = Result<(Option<CoordinatorRecord>, ShareState), ErrorCode>;

impl ShareCoordinator {
    /// A coordinator without states, which leads its partition in this epoch.
    pub fn new(
        settings: ShareCoordinatorSettings,
        partition: PartitionIndex,
        epoch: LeaderEpoch,
    ) -> Self {
        Self {
            settings,
            partition: (partition, epoch),
            metadata: Arc::default(),
            states: BTreeMap::new(),
            log_end: Offset::ZERO,
            next_upkeep_at: None,
        }
    }

    pub fn states(&self) -> impl Iterator<Item = (&SharePartitionKey, &ShareState)> {
        self.states.iter().map(|(key, stored)| (key, &stored.snapshot.state))
    }

    fn decide(&self, now: Timestamp, request: ShareStateRequest) -> Decision {
        let ShareStateRequest { key, ask } = request;
        let stored = self.states.get(&key);
        let is_known = self.metadata.partition(key.topic_id, key.partition).is_some();
        match ask {
            ShareStateOperation::Delete => Ok((stored.map(|_| record::tombstone(&key)), absent())),
            _ if !is_known => Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            ShareStateOperation::Initialize(start) => initialize(&key, stored, start, now),
            ShareStateOperation::Summary => {
                Ok((None, stored.map_or_else(absent, StoredState::without_batches)))
            }
            ShareStateOperation::Read(leader_epoch) => {
                read(&key, stored.ok_or(ErrorCode::INVALID_REQUEST)?, leader_epoch)
            }
            ShareStateOperation::Write(change) => {
                self.write(&key, stored.ok_or(ErrorCode::INVALID_REQUEST)?, &change, now)
            }
        }
    }

    fn write(
        &self,
        key: &SharePartitionKey,
        stored: &StoredState,
        change: &ShareStateChange,
        now: Timestamp,
    ) -> Decision {
        let state = &stored.snapshot.state;
        if change.leader_epoch < state.leader_epoch {
            return Err(ErrorCode::FENCED_LEADER_EPOCH);
        }
        if change.state_epoch < state.state_epoch {
            return Err(ErrorCode::FENCED_STATE_EPOCH);
        }
        let updates_size = stored.updates_size + RECORD_SIZE + change.batches.len();
        let is_snapshot_smaller = updates_size > RECORD_SIZE + state.batches.len();
        let is_update = !is_snapshot_smaller
            && stored.updates < self.settings.updates_per_snapshot
            // An update record does not store the state epoch.
            && change.state_epoch == state.state_epoch;
        let record = if is_update {
            record::update(key, stored.snapshot.epoch, change)
        } else {
            let mut state = state.clone();
            state.apply(change);
            state.state_epoch = change.state_epoch;
            record::snapshot(key, &stored.next_snapshot(state), now)
        };
        Ok((Some(record), absent()))
    }

    /// The first record that is still needed.
    fn first_record(&self) -> Offset {
        self.states.values().map(|stored| stored.first_record).min().unwrap_or(self.log_end)
    }

    /// The share partitions whose topics are deleted.
    fn deleted(&self) -> Vec<SharePartitionKey> {
        // An image from before this coordinator led its partition may lack topics whose states the
        // coordinator before it has created.
        let (index, epoch) = self.partition;
        let own = self.metadata.topic(TOPIC).and_then(|topic| topic.partition(index));
        if own.is_none_or(|own| own.leader_epoch < epoch) {
            return Vec::new();
        }
        let is_deleted = |key: &&SharePartitionKey| {
            self.metadata.partition(key.topic_id, key.partition).is_none()
        };
        self.states.keys().filter(is_deleted).cloned().collect()
    }

    /// New snapshots of the oldest states, if most records in the log are not needed any more.
    fn renewed(&self, now: Timestamp) -> Vec<CoordinatorRecord> {
        let first = self.first_record();
        let records = self.log_end.0 - first.0;
        let needed: usize = self.states.values().map(|stored| 1 + stored.updates).sum();
        let needed = i64::try_from(needed).unwrap_or(i64::MAX);
        if records <= needed.saturating_mul(2).saturating_add(SPARE_RECORDS) {
            return Vec::new();
        }
        let is_old = |stored: &StoredState| stored.first_record < first.plus(records / 2);
        let old = self.states.iter().filter(|(_, stored)| is_old(stored));
        let renew = |(key, stored): (&SharePartitionKey, &StoredState)| {
            let state = stored.snapshot.state.clone();
            record::snapshot(key, &stored.next_snapshot(state), now)
        };
        old.map(renew).collect()
    }
}

fn initialize(
    key: &SharePartitionKey,
    stored: Option<&StoredState>,
    ShareStateStart { state_epoch, start }: ShareStateStart,
    now: Timestamp,
) -> Decision {
    let before = stored.map(|stored| &stored.snapshot.state);
    match before.map(|before| before.state_epoch.cmp(&state_epoch)) {
        Some(std::cmp::Ordering::Greater) => return Err(ErrorCode::FENCED_STATE_EPOCH),
        // The request was sent again: consumers may have accepted records since the first one.
        Some(std::cmp::Ordering::Equal) if start.is_none() => return Ok((None, absent())),
        _ => {}
    }
    let state = ShareState {
        state_epoch,
        // Older leaders stay fenced.
        leader_epoch: before.map_or(LeaderEpoch(0), |before| before.leader_epoch),
        start,
        delivery_complete_count: start.map(|_| 0),
        batches: Vec::new(),
    };
    let snapshot = match stored {
        Some(stored) => ShareSnapshot { created_at: now, ..stored.next_snapshot(state) },
        None => ShareSnapshot { epoch: 0, created_at: now, state },
    };
    Ok((Some(record::snapshot(key, &snapshot, now)), absent()))
}

fn read(key: &SharePartitionKey, stored: &StoredState, leader_epoch: LeaderEpoch) -> Decision {
    let state = &stored.snapshot.state;
    if leader_epoch < state.leader_epoch {
        return Err(ErrorCode::FENCED_LEADER_EPOCH);
    }
    // Persist a higher epoch, so that older leaders stay fenced after a restart.
    let fence = (leader_epoch > state.leader_epoch).then(|| {
        let change = ShareStateChange {
            state_epoch: state.state_epoch,
            leader_epoch,
            start: None,
            delivery_complete_count: state.delivery_complete_count,
            batches: Vec::new(),
        };
        record::update(key, stored.snapshot.epoch, &change)
    });
    Ok((fence, ShareState { leader_epoch, ..state.clone() }))
}

/// Returns the placeholder for a share partition without a state.
fn absent() -> ShareState {
    ShareState {
        state_epoch: 0,
        leader_epoch: LeaderEpoch(0),
        start: None,
        delivery_complete_count: None,
        batches: Vec::new(),
    }
}

impl StoredState {
    fn next_snapshot(&self, state: ShareState) -> ShareSnapshot {
        let ShareSnapshot { epoch, created_at, .. } = self.snapshot;
        ShareSnapshot { epoch: epoch.saturating_add(1), created_at, state }
    }

    fn without_batches(&self) -> ShareState {
        let state = &self.snapshot.state;
        ShareState { batches: Vec::new(), ..*state }
    }
}

impl ShareState {
    /// Applies a change, except to the state epoch.
    fn apply(&mut self, change: &ShareStateChange) {
        self.leader_epoch = self.leader_epoch.max(change.leader_epoch);
        self.start = change.start.or(self.start);
        self.delivery_complete_count = change.delivery_complete_count;
        self.batches = batches::merge(&self.batches, &change.batches, self.start);
    }
}

fn append(record: CoordinatorRecord) -> AtomicAppend {
    AtomicAppend { records: vec![record], transaction: None, on_failure: OnFailure::Reject }
}

impl CoordinatorMachine for ShareCoordinator {
    type Request = ShareStateRequest;
    /// The state that was read, without its batches for a summary. It is meaningless for other
    /// requests.
    type Reply = Result<ShareState, ErrorCode>;
    type Effect = ShareCoordinatorEffect;

    fn owner(key: &[u8]) -> Option<Cow<'_, str>> {
        record::share_partition(key).map(|key| Cow::Owned(key.to_string()))
    }

    fn on_metadata_update(&mut self, metadata: &Arc<MetadataImage>) {
        self.metadata = Arc::clone(metadata);
    }

    fn handle(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        request: ShareStateRequest,
        outputs: &mut CoordinatorOutputs<Self>,
    ) {
        let response = self.decide(now.wall, request).map(|(record, state)| {
            outputs.extend(record.map(|record| CoordinatorOutput::Append(append(record))));
            state
        });
        outputs.push(CoordinatorOutput::Reply(ticket, response));
    }

    fn tick(&mut self, now: ClockReading, outputs: &mut CoordinatorOutputs<Self>) {
        if self.next_upkeep_at.is_none_or(|at| at > now.instant) {
            return;
        }
        self.next_upkeep_at = Some(now.instant.plus(self.settings.upkeep_interval));
        let deleted = self.deleted();
        let records = if deleted.is_empty() {
            self.renewed(now.wall)
        } else {
            deleted.iter().map(record::tombstone).collect()
        };
        // They need not be written together, and would be too large for one batch.
        outputs.extend(records.into_iter().map(|it| CoordinatorOutput::Append(append(it))));
        let first = self.first_record();
        if first > Offset::ZERO {
            let effect = ShareCoordinatorEffect::DeleteRecordsBefore(first);
            outputs.push(CoordinatorOutput::Effect(effect));
        }
    }

    fn deadline(&self) -> Option<MonotonicTime> {
        self.next_upkeep_at
    }

    fn replay(&mut self, record: ReplayedRecord<'_>) {
        self.log_end = record.offset.plus(1);
        let Some((key, event)) = record::read(&record) else { return };
        match event {
            ShareStateEvent::Deleted => {
                self.states.remove(&key);
            }
            ShareStateEvent::Snapshot(snapshot) => {
                let first_record = record.offset;
                let stored = StoredState { snapshot, first_record, updates: 0, updates_size: 0 };
                self.states.insert(key, stored);
            }
            ShareStateEvent::Update(epoch, change) => {
                // Without a snapshot the update starts the state, as in Kafka.
                let stored = self.states.entry(key).or_insert_with(|| StoredState {
                    snapshot: ShareSnapshot { epoch, created_at: Timestamp::NONE, state: absent() },
                    first_record: record.offset,
                    updates: 0,
                    updates_size: 0,
                });
                stored.updates += 1;
                stored.updates_size += RECORD_SIZE + change.batches.len();
                stored.snapshot.state.apply(&change);
            }
        }
    }

    fn replay_marker(&mut self, _: ProducerIdentity, _: bool) {}

    fn on_loaded(&mut self, now: ClockReading, _: &mut CoordinatorOutputs<Self>) {
        self.next_upkeep_at = Some(now.instant.plus(self.settings.upkeep_interval));
    }

    fn check_invariants(&self) {
        for (key, stored) in &self.states {
            let state = &stored.snapshot.state;
            assert!(stored.first_record < self.log_end, "{key} has no record");
            assert!(state.batches.is_sorted_by(|left, right| left.last < right.first), "{key}");
            let is_behind_start = state.batches.iter().all(|it| state.start <= Some(it.first));
            assert!(is_behind_start, "{key} has batches before its start");
        }
    }
}
