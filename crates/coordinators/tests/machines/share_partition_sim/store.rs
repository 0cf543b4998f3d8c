//! The share coordinator, with one entry for each offset.

use std::collections::BTreeMap;

use milena_coordinators::share::state::{DeliveryState, ShareState, ShareStateChange, StateBatch};
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};

#[derive(Default)]
pub struct StateStore {
    pub start: i64,
    pub leader_epoch: i32,
    /// Delivery count and state.
    entries: BTreeMap<i64, (i16, DeliveryState)>,
    /// When the failure of each offset with each delivery count was first written.
    written_at: BTreeMap<(i64, i16), u64>,
    /// When the coordinator was loaded from a snapshot, which has no earlier times.
    pub loaded_at: u64,
}

impl StateStore {
    /// Applies a change. The higher delivery count and state win.
    pub fn write(&mut self, change: &ShareStateChange, now: u64) {
        for batch in &change.batches {
            for offset in batch.first.0..=batch.last.0 {
                let new = (batch.delivery_count, batch.state);
                if batch.has_failed() {
                    self.written_at.entry((offset, batch.delivery_count)).or_insert(now);
                }
                let known = self.entries.entry(offset).or_insert(new);
                *known = (*known).max(new);
            }
        }
        self.start = change.start.map_or(self.start, |start| start.0);
        self.entries = self.entries.split_off(&self.start);
        self.written_at = self.written_at.split_off(&(self.start, 0));
    }

    /// Returns whether a record will not be delivered by a new leader.
    pub fn is_finished(&self, offset: i64) -> bool {
        let entry = self.entries.get(&offset);
        offset < self.start || entry.is_some_and(|(_, state)| !state.is_deliverable())
    }

    pub fn state(&self, offset: i64) -> Option<DeliveryState> {
        self.entries.get(&offset).map(|(_, state)| *state)
    }

    pub fn count(&self, offset: i64) -> i16 {
        self.entries.get(&offset).map_or(0, |(count, _)| *count)
    }

    /// Returns the time by which a record is known to have failed.
    pub fn failed_by(&self, offset: i64) -> u64 {
        self.written_at[&(offset, self.count(offset))].max(self.loaded_at)
    }

    /// A coordinator of an earlier release has no times.
    pub fn read(&mut self, has_times: bool, clock_offset: i64) -> ShareState {
        self.leader_epoch += 1;
        let mut batches: Vec<StateBatch> = Vec::new();
        for (offset, (delivery_count, state)) in &self.entries {
            let has_time = has_times && *state == DeliveryState::Available;
            let failed_at =
                has_time.then(|| Timestamp(self.failed_by(*offset) as i64 + clock_offset));
            match batches.last_mut() {
                Some(last)
                    if last.last.0 + 1 == *offset
                        && last.failed_at == failed_at
                        && (last.state, last.delivery_count) == (*state, *delivery_count) =>
                {
                    last.last = Offset(*offset);
                }
                _ => batches.push(StateBatch {
                    first: Offset(*offset),
                    last: Offset(*offset),
                    state: *state,
                    delivery_count: *delivery_count,
                    failed_at,
                }),
            }
        }
        ShareState {
            state_epoch: 1,
            leader_epoch: LeaderEpoch(self.leader_epoch),
            start: Some(Offset(self.start)),
            is_start_reached: true,
            delivery_complete_count: None,
            batches,
            retries: None,
            finished: None,
            dropped: Default::default(),
            losses: Vec::new(),
        }
    }
}
