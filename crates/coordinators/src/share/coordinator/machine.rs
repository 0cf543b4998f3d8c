//! The coordinator of the share partitions in one partition of `__share_group_state`.
//!
//! A change is written as an update, or as a snapshot once the updates since the last snapshot
//! would be larger than a new one. The log that a coordinator loads is therefore at most about
//! twice the size of the states. Records before the oldest snapshot in use are deleted; idle states
//! are rewritten when they pin too many old records. A large state gets its snapshots only at that
//! upkeep, because no record is deleted sooner. While the cluster admits Apache Kafka, a state that
//! is too large for one record gets none, and the log grows until the state shrinks.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::client_state::ClientState;
use milena_cluster::coordinator::{
    AtomicAppend, CoordinatorMachine, CoordinatorOutput, CoordinatorOutputs, CoordinatorRecord,
    Growth, GrowthGate, OnFailure, ProducerIdentity, ReplayedRecord, RequestTicket,
};
use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::mirror::ledger;
use milena_cluster::tier::BucketOwner;
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp};

use super::record::{self, ShareSnapshot, ShareStateEvent};
use super::request::{ShareStateOperation, ShareStateRequest, ShareStateStart};
use super::stored_state::{NEW_STATE_BYTES, StoredState};
use crate::share::backoff::RetryBackoff;
use crate::share::state::{SharePartitionKey, ShareState, ShareStateChange};

pub const TOPIC: &str = "__share_group_state";
/// The number of obsolete records tolerated in the log before states are rewritten to free them.
const SPARE_RECORDS: i64 = 1_000;
/// Keeps the log short even if no leader lasts for a whole upkeep interval.
const FIRST_UPKEEP_DELAY: Duration = Duration::from_secs(30);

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
    held_bytes: usize,
}

type Outputs = CoordinatorOutputs<ShareCoordinator>;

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
            held_bytes: 0,
        }
    }

    pub fn states(&self) -> impl Iterator<Item = (&SharePartitionKey, ShareState)> {
        self.states.iter().map(|(key, stored)| (key, stored.read(false)))
    }

    /// Adds the records that a request needs to the outputs, and returns the state that it reads.
    fn decide(
        &self,
        now: Timestamp,
        request: ShareStateRequest,
        outputs: &mut Outputs,
    ) -> Result<ShareState, ErrorCode> {
        let ShareStateRequest { key, ask } = request;
        let stored = self.states.get(&key);
        let existing = stored.ok_or(ErrorCode::INVALID_REQUEST);
        let partition = self.metadata.partition(key.topic_id, key.partition);
        let backoff = || RetryBackoff::of(&self.metadata, &key.group);
        match ask {
            ShareStateOperation::Delete => {
                outputs.extend(stored.map(|_| append(record::tombstone(&key))));
            }
            _ if partition.is_none() => return Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            ShareStateOperation::Initialize(start) => {
                // A later leader can then tell whether its log has lost records before the start.
                let epoch = start.start.and(partition).map_or(LeaderEpoch(0), |it| it.leader_epoch);
                let reset = initialize(&key, stored, start, epoch, now)?;
                if let Some((stored, start)) = stored.zip(start.start)
                    && self.may_undo_seek(&key)
                {
                    outputs.extend(stored.drops_of_seek(&key, start).map(append_first));
                }
                outputs.extend(reset.map(append));
            }
            ShareStateOperation::Summary => {
                return Ok(stored.map_or(ShareState::ABSENT, |it| it.summarize(backoff(), now)));
            }
            ShareStateOperation::Finished(max_bytes) => {
                let none =
                    ShareState { finished: Some(FinishedRanges::default()), ..ShareState::ABSENT };
                let counts_seeks = self.may_undo_seek(&key);
                return Ok(stored.map_or(none, |it| it.read_finished(max_bytes, counts_seeks)));
            }
            ShareStateOperation::Read(leader_epoch) => {
                outputs.extend(fence(&key, existing?, leader_epoch)?.map(append));
                return Ok(ShareState { leader_epoch, ..existing?.read(backoff().is_enabled()) });
            }
            ShareStateOperation::Write(change) => {
                self.write(&key, existing?, change, now, outputs)?;
            }
        }
        Ok(ShareState::ABSENT)
    }

    fn write(
        &self,
        key: &SharePartitionKey,
        stored: &StoredState,
        mut change: ShareStateChange,
        now: Timestamp,
        outputs: &mut Outputs,
    ) -> Result<(), ErrorCode> {
        let state = &stored.head.state;
        if change.leader_epoch < state.leader_epoch {
            return Err(ErrorCode::FENCED_LEADER_EPOCH);
        }
        if change.state_epoch < state.state_epoch {
            return Err(ErrorCode::FENCED_STATE_EPOCH);
        }
        outputs.extend(stored.drops_of_write(key, &change, now).map(append_first));
        let stores_losses = !self.metadata.admits_kafka();
        change.losses.retain(|loss| stores_losses && !state.losses.contains(loss));
        let is_snapshot_due = stored.is_snapshot_smaller(change.batches.len())
            || stored.updates >= self.settings.updates_per_snapshot;
        // An update record does not store the state epoch, so a higher one waits for a snapshot.
        if change.state_epoch > state.state_epoch || (is_snapshot_due && !stored.is_large()) {
            let mut changed = stored.clone();
            changed.head.state.state_epoch = change.state_epoch;
            changed.apply(change.clone(), None);
            if self.may_snapshot(&changed) {
                append_snapshot(changed.snapshot(key, now, &self.metadata), outputs);
                return Ok(());
            }
        }
        outputs.push(append(record::update(key, stored.head.epoch, &change)));
        Ok(())
    }

    /// Whether an undo may give back the jobs that a seek passes. A link passes deleted ones with
    /// a write, and only finished ones with a seek.
    fn may_undo_seek(&self, key: &SharePartitionKey) -> bool {
        self.metadata.is_upgrade_finished()
            && BucketOwner::of(&self.metadata).is_some()
            && !ledger::topic(&self.metadata, key.topic_id).is_some_and(|it| it.is_mirror())
    }

    fn may_snapshot(&self, stored: &StoredState) -> bool {
        !self.metadata.admits_kafka() || !stored.needs_parts()
    }

    /// The first record that is still needed.
    fn first_record(&self) -> Offset {
        self.states.values().map(|stored| stored.first_record()).min().unwrap_or(self.log_end)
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

    /// Writes new snapshots of states with large updates, and of the oldest states if most
    /// records in the log are not needed any more.
    fn renew(&self, now: Timestamp, outputs: &mut Outputs) {
        let first = self.first_record();
        let records = self.log_end.0 - first.0;
        let needed: usize = self.states.values().map(|stored| 1 + stored.updates).sum();
        let needed = i64::try_from(needed).unwrap_or(i64::MAX);
        let is_long = records > needed.saturating_mul(2).saturating_add(SPARE_RECORDS);
        // No record can be deleted from here on, so a snapshot of a later state would free nothing.
        let pinning = self.states.values().filter(|stored| !self.may_snapshot(stored));
        let pinned_from = pinning.map(|stored| stored.first_record()).min().unwrap_or(self.log_end);
        for (key, stored) in self.states.iter().filter(|(_, it)| it.first_record() < pinned_from) {
            let is_old = is_long && stored.first_record() < first.plus(records / 2);
            outputs.extend(is_old.then(|| stored.renewed_drops(key)).flatten().map(append));
            if is_old || stored.has_large_updates() {
                append_snapshot(stored.snapshot(key, now, &self.metadata), outputs);
            }
        }
    }

    fn apply(&mut self, record: ReplayedRecord<'_>, written_at: Option<Timestamp>) {
        self.log_end = record.offset.plus(1);
        let Some((key, event)) = record::read(&record) else { return };
        self.held_bytes -= self.states.get(&key).map_or(0, |it| it.held_bytes(&key));
        match event {
            ShareStateEvent::Deleted => {
                self.states.remove(&key);
            }
            ShareStateEvent::Snapshot(snapshot) => {
                let new = || StoredState::new(record.offset, snapshot.epoch);
                let stored = self.states.entry(key.clone()).or_insert_with(new);
                stored.replay_snapshot(record.offset, snapshot, written_at);
                self.held_bytes += stored.held_bytes(&key);
            }
            ShareStateEvent::Dropped(jobs) => {
                let new = || StoredState::new(record.offset, 0);
                let stored = self.states.entry(key.clone()).or_insert_with(new);
                stored.replay_dropped(record.offset, jobs);
                self.held_bytes += stored.held_bytes(&key);
            }
            ShareStateEvent::Update(epoch, change) => {
                // Without a snapshot the update starts the state, as in Kafka.
                let new = || StoredState::new(record.offset, epoch);
                let stored = self.states.entry(key.clone()).or_insert_with(new);
                stored.replay_update(epoch, change, written_at);
                self.held_bytes += stored.held_bytes(&key);
            }
        }
    }
}

fn initialize(
    key: &SharePartitionKey,
    stored: Option<&StoredState>,
    ShareStateStart { state_epoch, start }: ShareStateStart,
    leader_epoch: LeaderEpoch,
    now: Timestamp,
) -> Result<Option<CoordinatorRecord>, ErrorCode> {
    let before = stored.map(|stored| &stored.head.state);
    match before.map(|before| before.state_epoch.cmp(&state_epoch)) {
        Some(std::cmp::Ordering::Greater) => return Err(ErrorCode::FENCED_STATE_EPOCH),
        // The request was sent again: consumers may have accepted records since the first one.
        Some(std::cmp::Ordering::Equal) if start.is_none() => return Ok(None),
        _ => {}
    }
    let state = ShareState {
        state_epoch,
        // Older leaders stay fenced.
        leader_epoch: before.map_or(leader_epoch, |before| before.leader_epoch.max(leader_epoch)),
        start,
        delivery_complete_count: start.map(|_| 0),
        losses: before.map(|before| before.losses.clone()).unwrap_or_default(),
        ..ShareState::ABSENT
    };
    let epoch = stored.map_or(0, StoredState::next_epoch);
    Ok(Some(record::snapshot(key, &ShareSnapshot { epoch, created_at: now, state }, now)))
}

/// Returns the record for a higher leader epoch, so that older leaders stay fenced after a restart.
fn fence(
    key: &SharePartitionKey,
    stored: &StoredState,
    leader_epoch: LeaderEpoch,
) -> Result<Option<CoordinatorRecord>, ErrorCode> {
    let state = &stored.head.state;
    if leader_epoch < state.leader_epoch {
        return Err(ErrorCode::FENCED_LEADER_EPOCH);
    }
    let change = ShareStateChange { leader_epoch, ..state.change_of(Vec::new()) };
    Ok((leader_epoch > state.leader_epoch).then(|| record::update(key, stored.head.epoch, &change)))
}

fn append<A, E>(record: CoordinatorRecord) -> CoordinatorOutput<A, E> {
    append_or(OnFailure::Reject, record)
}

/// For a record without which the next must not be appended.
fn append_first<A, E>(record: CoordinatorRecord) -> CoordinatorOutput<A, E> {
    append_or(OnFailure::Rebuild, record)
}

fn append_or<A, E>(on_failure: OnFailure, record: CoordinatorRecord) -> CoordinatorOutput<A, E> {
    CoordinatorOutput::Append(AtomicAppend { records: vec![record], transaction: None, on_failure })
}

fn append_snapshot(parts: Vec<CoordinatorRecord>, outputs: &mut Outputs) {
    // The last part must not be appended after an earlier one has failed.
    let on_failure = if parts.len() > 1 { OnFailure::Rebuild } else { OnFailure::Reject };
    outputs.extend(parts.into_iter().map(|part| append_or(on_failure, part)));
}

impl CoordinatorMachine for ShareCoordinator {
    type Request = ShareStateRequest;
    /// The state that was read, without batches for a summary. It is meaningless for other
    /// requests.
    type Reply = Result<ShareState, ErrorCode>;
    type Effect = ShareCoordinatorEffect;

    const STATES: &'static [ClientState] = &[ClientState::SharePartitions];

    fn held_bytes(&self, _: ClientState) -> usize {
        self.held_bytes
    }

    fn owner(key: &[u8]) -> Option<Cow<'_, str>> {
        record::share_partition(key).map(|key| Cow::Owned(key.to_string()))
    }

    fn on_metadata_update(&mut self, metadata: &Arc<MetadataImage>) {
        self.metadata = Arc::clone(metadata);
    }

    fn may_take_long(&self, _: ClockReading, request: Option<&ShareStateRequest>) -> bool {
        match request.map(|request| (&request.key, &request.ask)) {
            Some((
                key,
                ShareStateOperation::Read(_)
                | ShareStateOperation::Summary
                | ShareStateOperation::Finished(_),
            )) => self.states.get(key).is_some_and(StoredState::is_large),
            Some(_) => false,
            None => self.states.values().any(StoredState::is_large),
        }
    }

    fn handle(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        request: ShareStateRequest,
        outputs: &mut CoordinatorOutputs<Self>,
    ) {
        let response = self.decide(now.wall, request, outputs);
        outputs.push(CoordinatorOutput::Reply(ticket, response));
    }

    /// The group's coordinator has admitted a new state, but could not count those on their way.
    fn handle_within(
        &mut self,
        now: ClockReading,
        ticket: RequestTicket,
        request: ShareStateRequest,
        gate: &dyn GrowthGate,
        outputs: &mut CoordinatorOutputs<Self>,
    ) {
        let bytes = NEW_STATE_BYTES + request.key.group.len();
        if matches!(request.ask, ShareStateOperation::Initialize(_))
            && !self.states.contains_key(&request.key)
            && gate.admit(ClientState::SharePartitions, Growth::Ongoing, bytes).is_err()
        {
            outputs.push(CoordinatorOutput::Reply(ticket, Err(ErrorCode::GROUP_MAX_SIZE_REACHED)));
        } else {
            self.handle(now, ticket, request, outputs);
        }
    }

    fn tick(&mut self, now: ClockReading, outputs: &mut CoordinatorOutputs<Self>) {
        if self.next_upkeep_at.is_none_or(|at| at > now.instant) {
            return;
        }
        self.next_upkeep_at = Some(now.instant.plus(self.settings.upkeep_interval));
        let deleted = self.deleted();
        if deleted.is_empty() {
            self.renew(now.wall, outputs);
        }
        // They need not be written together, and would be too large for one batch.
        outputs.extend(deleted.iter().map(record::tombstone).map(append));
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
        self.apply(record, None);
    }

    fn replay_with_timestamp(&mut self, record: ReplayedRecord<'_>, timestamp: Timestamp) {
        self.apply(record, Some(timestamp));
    }

    fn replay_marker(&mut self, _: ProducerIdentity, _: bool) {}

    fn on_loaded(&mut self, now: ClockReading, _: &mut CoordinatorOutputs<Self>) {
        let delay = self.settings.upkeep_interval.min(FIRST_UPKEEP_DELAY);
        self.next_upkeep_at = Some(now.instant.plus(delay));
    }

    fn check_invariants(&self) {
        for (key, stored) in &self.states {
            assert!(stored.first_record() < self.log_end, "{key} has no record");
            stored.check_invariants();
        }
        let bytes: usize = self.states.iter().map(|(key, it)| it.held_bytes(key)).sum();
        assert_eq!(self.held_bytes, bytes, "the counted bytes differ from the states'");
    }
}
