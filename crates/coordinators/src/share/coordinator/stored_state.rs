//! The state of one share partition, as its records in the log build it.
//!
//! A snapshot that is too large for one record is written in parts: a snapshot record with exactly
//! [`PART_BATCHES`] batches, then updates with its epoch, of which the last has fewer. The log may
//! end between two parts, so the snapshot takes effect only with the last one. Until then, other
//! updates keep the earlier epoch. Apache Kafka does not wait, so parts need a feature level.
//!
//! No record has the time of a failure. Its bound is the timestamp of the first record that has the
//! delivery count. A snapshot is therefore merged with the state, which it can only extend.

use std::ops::Range;
use std::sync::OnceLock;

use milena_cluster::coordinator::CoordinatorRecord;
use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::api::describe_share_group_offsets::WaitingRecords;
use milena_protocol::ids::{Offset, Timestamp};

use super::dropped_jobs::DroppedJobs;
use super::record::{self, ShareSnapshot};
use crate::heap::{TEXT_BYTES, entry_bytes};
use crate::share::backoff::RetryBackoff;
use crate::share::batch_list::BatchList;
use crate::share::batches::without_times;
use crate::share::copy::finished_range;
use crate::share::state::{SharePartitionKey, ShareState, ShareStateChange, StateBatch};

/// The size of a record without state batches, as a number of batches.
const RECORD_SIZE: usize = 3;
/// At 20 bytes each, these fit into the default `max.message.bytes`.
const PART_BATCHES: usize = 50_000;
/// More batches than a group has at the default lock limit and without a backoff.
const LARGE_BATCHES: usize = 5_000;
/// What a state takes without batches, beside the id of its group.
pub const NEW_STATE_BYTES: usize = entry_bytes::<SharePartitionKey, StoredState>() + 2 * TEXT_BYTES;

#[derive(Clone, Debug)]
pub(super) struct StoredState {
    /// All but the batches.
    pub(super) head: ShareSnapshot,
    batches: BatchList,
    /// Kept until the batches change, because a link requests them twice a second.
    finished: OnceLock<FinishedRanges>,
    /// The offset of the snapshot, or of the first update if there is no snapshot.
    first_record: Offset,
    dropped: DroppedJobs,
    /// The offset of the record with the dropped jobs, if there are any.
    dropped_record: Option<Offset>,
    has_snapshot: bool,
    /// The offset of a snapshot whose last part is missing.
    partial_snapshot: Option<Offset>,
    /// The updates since the snapshot.
    pub(super) updates: usize,
    /// The size of these, as a number of batches.
    updates_size: usize,
}

impl StoredState {
    /// Returns the state before its first record.
    pub(super) fn new(first_record: Offset, epoch: i32) -> Self {
        Self {
            head: ShareSnapshot { epoch, created_at: Timestamp::NONE, state: ShareState::ABSENT },
            batches: BatchList::default(),
            finished: OnceLock::new(),
            first_record,
            dropped: DroppedJobs::default(),
            dropped_record: None,
            has_snapshot: false,
            partial_snapshot: None,
            updates: 0,
            updates_size: 0,
        }
    }

    pub(super) fn held_bytes(&self, key: &SharePartitionKey) -> usize {
        let ranges = self.batches.heap_bytes() + self.dropped.ranges.packed.len();
        NEW_STATE_BYTES + key.group.len() + ranges
    }

    /// The offset of the first record that it needs.
    pub(super) fn first_record(&self) -> Offset {
        self.dropped_record.map_or(self.first_record, |it| it.min(self.first_record))
    }

    /// Returns the whole state. Only a group with a backoff needs the times of its failures.
    pub(super) fn read(&self, has_times: bool) -> ShareState {
        let mut batches = Vec::with_capacity(self.batches.len());
        match has_times {
            true => batches.extend(self.batches.iter()),
            false => batches.extend(without_times(self.batches.iter())),
        }
        ShareState { batches, ..self.head.state.clone() }
    }

    /// Returns the state without batches, but with the records that may not be due yet.
    pub(super) fn summarize(&self, backoff: RetryBackoff, now: Timestamp) -> ShareState {
        let waiting = self.batches.iter().filter_map(|batch| {
            let [earliest, latest] = backoff.due_between(batch.failed_at?, batch.delivery_count);
            let records = (batch.last.0 - batch.first.0).saturating_add(1);
            WaitingRecords::new(records, earliest, latest).filter(|_| now < latest)
        });
        let retries = backoff.is_enabled().then(|| waiting.reduce(WaitingRecords::plus)).flatten();
        ShareState { retries, ..self.head.state.clone() }
    }

    pub(super) fn read_finished(&self, max_bytes: usize, counts_seeks: bool) -> ShareState {
        let pack = || FinishedRanges::pack(&mut self.batches.iter().filter_map(finished_range));
        let mut finished = self.finished.get_or_init(pack).clone();
        if finished.packed.len() > max_bytes {
            finished.packed.clear();
        }
        // Until a leader writes, they include all jobs that a seek has passed.
        let is_exact = self.head.state.is_start_reached || !counts_seeks;
        let dropped = is_exact.then_some(&self.dropped.ranges.packed);
        let dropped = dropped.filter(|it| it.len() <= max_bytes).cloned().unwrap_or_default();
        ShareState { finished: Some(finished), dropped, ..self.head.state.clone() }
    }

    /// Returns the record that must precede a write, if that changes the dropped jobs.
    pub(super) fn drops_of_write(
        &self,
        key: &SharePartitionKey,
        change: &ShareStateChange,
        now: Timestamp,
    ) -> Option<CoordinatorRecord> {
        let (old_start, start) = self.head.state.start.zip(change.start)?;
        let end = change.removals.map_or(old_start, |it| it.log_start.min(start));
        let before = (old_start, !self.head.state.is_start_reached);
        let passed = self.unfinished(old_start..end);
        let jobs = self.dropped.after_write(before, &passed, change.removals, now)?;
        Some(record::dropped(key, &self.head, &jobs))
    }

    /// As [`Self::drops_of_write`], for a seek.
    pub(super) fn drops_of_seek(
        &self,
        key: &SharePartitionKey,
        start: Offset,
    ) -> Option<CoordinatorRecord> {
        let old_start = self.head.state.start?;
        let jobs = self.dropped.after_seek(old_start, start, &self.unfinished(old_start..start));
        (jobs != self.dropped).then(|| record::dropped(key, &self.head, &jobs))
    }

    /// Returns a record that replaces the one with the dropped jobs.
    pub(super) fn renewed_drops(&self, key: &SharePartitionKey) -> Option<CoordinatorRecord> {
        self.dropped_record.map(|_| record::dropped(key, &self.head, &self.dropped))
    }

    fn unfinished(&self, span: Range<Offset>) -> FinishedRanges {
        if span.is_empty() {
            return FinishedRanges::default();
        }
        let mut finished = self.batches.within(span.clone()).filter_map(finished_range);
        FinishedRanges::of(span).missing_in(Offset::ZERO, &FinishedRanges::pack(&mut finished))
    }

    /// Whether it takes long to read or to write all of it.
    pub(super) fn is_large(&self) -> bool {
        self.batches.len() > LARGE_BATCHES
    }

    /// Whether a snapshot would be smaller than the updates, after one more with these batches.
    pub(super) fn is_snapshot_smaller(&self, batches: usize) -> bool {
        self.updates_size + batches > self.batches.len()
    }

    /// Whether the updates take long to read, and a snapshot would be smaller.
    pub(super) fn has_large_updates(&self) -> bool {
        self.updates_size > LARGE_BATCHES && self.is_snapshot_smaller(0)
    }

    /// Whether its snapshot would be more than one record.
    pub(super) fn needs_parts(&self) -> bool {
        self.batches.len() >= PART_BATCHES
            && without_times(self.batches.iter()).nth(PART_BATCHES - 1).is_some()
    }

    pub(super) fn next_epoch(&self) -> i32 {
        self.head.epoch.checked_add(1).unwrap_or(0)
    }

    /// Returns the records of the next snapshot.
    pub(super) fn snapshot(
        &self,
        key: &SharePartitionKey,
        now: Timestamp,
        metadata: &MetadataImage,
    ) -> Vec<CoordinatorRecord> {
        let (epoch, state) = (self.next_epoch(), &self.head.state);
        let is_start_reached = state.is_start_reached && !metadata.admits_kafka();
        let mut all = without_times(self.batches.iter());
        let mut records = Vec::new();
        loop {
            let batches: Vec<StateBatch> = all.by_ref().take(PART_BATCHES).collect();
            let is_last = batches.len() < PART_BATCHES;
            records.push(if records.is_empty() {
                let state = ShareState { batches, is_start_reached, ..state.clone() };
                record::snapshot(key, &ShareSnapshot { epoch, state, ..self.head }, now)
            } else {
                record::update(key, epoch, &state.change_of(batches))
            });
            if is_last {
                return records;
            }
        }
    }

    pub(super) fn replay_snapshot(
        &mut self,
        offset: Offset,
        mut snapshot: ShareSnapshot,
        written_at: Option<Timestamp>,
    ) {
        let batches = std::mem::take(&mut snapshot.state.batches);
        let is_partial = batches.len() == PART_BATCHES;
        // A reset has no batches. Updates whose own snapshot was deleted are obsolete.
        if batches.is_empty() || !(self.has_snapshot || is_partial) {
            self.batches = BatchList::default();
        }
        (self.head, self.has_snapshot) = (snapshot, true);
        self.merge(batches, written_at);
        if is_partial {
            self.head.epoch = self.head.epoch.saturating_sub(1);
            self.partial_snapshot = Some(offset);
        } else {
            self.start_at(offset);
        }
    }

    pub(super) fn replay_update(
        &mut self,
        epoch: i32,
        change: ShareStateChange,
        written_at: Option<Timestamp>,
    ) {
        let is_last_part = epoch == self.next_epoch() && change.batches.len() < PART_BATCHES;
        self.updates += 1;
        self.updates_size += RECORD_SIZE + change.batches.len();
        self.apply(change, written_at);
        if let Some(offset) = self.partial_snapshot.filter(|_| is_last_part) {
            self.head.epoch = epoch;
            self.start_at(offset);
        }
    }

    pub(super) fn replay_dropped(&mut self, offset: Offset, jobs: DroppedJobs) {
        (self.dropped_record, self.dropped) = ((!jobs.is_empty()).then_some(offset), jobs);
    }

    /// Applies a change, except to the state epoch.
    pub(super) fn apply(&mut self, change: ShareStateChange, written_at: Option<Timestamp>) {
        let state = &mut self.head.state;
        state.leader_epoch = state.leader_epoch.max(change.leader_epoch);
        state.start = change.start.or(state.start);
        state.is_start_reached |= change.start.is_some();
        state.delivery_complete_count = change.delivery_complete_count;
        state.losses.retain(|known| change.losses.iter().all(|it| it.kind != known.kind));
        state.losses.extend(change.losses);
        self.merge(change.batches, written_at);
    }

    fn merge(&mut self, mut batches: Vec<StateBatch>, written_at: Option<Timestamp>) {
        for batch in &mut batches {
            batch.failed_at = written_at.filter(|_| batch.has_failed());
        }
        self.finished.take();
        self.batches.merge(&batches);
        if let Some(start) = self.head.state.start {
            self.batches.forget_before(start);
        }
    }

    /// Notes that the snapshot at this offset is complete.
    fn start_at(&mut self, offset: Offset) {
        (self.first_record, self.partial_snapshot) = (offset, None);
        (self.updates, self.updates_size) = (0, 0);
    }

    pub(super) fn check_invariants(&self) {
        self.batches.check_invariants();
        let first = self.batches.first();
        assert!(first.is_none() || self.head.state.start <= first, "a batch is before the start");
    }
}
