//! The leader, the log, the wall clock and the settings change.

use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_coordinators::share::partition::{
    MAX_LOOK_AHEAD, ShareInput, SharePartition, SharePartitionStart, ShareRules,
};
use milena_protocol::ids::Offset;

use super::{Leadership, SharePartitionSimulation, settings};
use crate::share_partition_sim::model::Phase;

impl<R: ShareRules> SharePartitionSimulation<R> {
    /// Fails over to another leader, or reloads the state as when a group comes back. A pending
    /// write may still arrive, and the coordinator may have moved too.
    pub(super) fn change_leader(&mut self) -> Result<(), String> {
        if let Some(change) = self.write.take()
            && self.rng.chance(500)
        {
            self.store.write(&change, self.now);
        }
        self.requests.clear();
        self.meet("leader changed");
        if self.rng.chance(300) {
            self.store.loaded_at = self.now;
        }
        let has_times = self.rng.chance(800);
        if self.rng.chance(300) {
            self.set_wall_clock();
        }
        self.leader = Leadership::new(self.model.settings);
        self.log.clock_offset = self.clock_offset;
        let state = self.store.read(has_times, self.clock_offset);
        let append_times = self.machine.append_times().filter(|_| self.rng.chance(300)).cloned();
        match append_times {
            Some(_) => self.meet("group came back"),
            None => self.observed_since = self.now,
        }
        self.trace(|| format!("a new leader reads {state:?}"));
        if let Some(letters) = self.letters.begun.take() {
            let end = self.rng.below(self.log.end as u64 + 1) as i64;
            self.letters.write(&letters, end);
        }
        if self.rng.chance(200) {
            self.log.delete_before(self.store.start + self.rng.below(20) as i64);
            self.meet("deleted without a leader");
        }
        let closed = append_times.is_some().then(|| self.machine.closed_records());
        self.machine = SharePartition::begin(SharePartitionStart {
            start: state.start.unwrap_or(Offset::ZERO),
            state,
            log: Offset(self.log.start)..Offset(self.log.end),
            settings: self.model.settings,
            now: ClockReading { instant: MonotonicTime(self.now), wall: self.wall() },
            append_times: append_times.unwrap_or_default(),
        });
        self.machine.resume_isolation(closed.unwrap_or_default());
        self.machine.check_invariants();
        self.model.restore(&self.store, &self.log, (!has_times).then_some(self.now));
        if self.model.entries.iter().any(|entry| matches!(entry.phase, Phase::Waiting(_))) {
            self.meet("waiting across a failover");
        }
        self.step(ShareInput::Tick, |_| {})?;
        self.limit_look_ahead()?;
        self.check_start()
    }

    pub(super) fn append(&mut self) -> Result<(), String> {
        let wall = self.wall();
        self.log.append(&mut self.rng, self.now, wall, self.model.settings.is_committed_only);
        self.model.grow(self.log.end);
        self.report_log_end()
    }

    /// Removes some of the oldest unfinished records. The leader is not notified.
    pub(super) fn compact(&mut self) {
        for _ in 0..self.rng.within(1, 10) {
            let offset = self.machine.start().plus(self.rng.below(40) as i64);
            self.trace(|| format!("compaction removes {offset}"));
            self.log.compact(offset);
        }
        self.leader.slow_read = None;
        self.meet("compacted");
    }

    pub(super) fn set_wall_clock(&mut self) {
        let jump = self.rng.below(40_000) as i64 - 20_000;
        self.clock_offset += jump;
        self.leader.is_clock_unread = self.model.settings.has_delivery_times;
        self.leader.may_rescan |= jump < 0 && self.model.settings.has_delivery_times;
        self.meet("clock set");
    }

    pub(super) fn limit_look_ahead(&mut self) -> Result<(), String> {
        self.leader.look_ahead = [1, 5, 30, MAX_LOOK_AHEAD][self.rng.index(4)];
        self.step(ShareInput::LookAhead(self.leader.look_ahead), |_| {}).map(drop)
    }

    pub(super) fn delete_records(&mut self) -> Result<(), String> {
        let to = self.machine.start().0 + self.rng.below(20) as i64;
        self.log.delete_before(to);
        self.meet("deleted");
        let start = self.log.start;
        self.step(ShareInput::LogStart(Offset(start)), |world| {
            world.model.delete_before(start);
        })?;
        Ok(())
    }

    pub(super) fn configure(&mut self) -> Result<(), String> {
        let settings = settings(&mut self.rng, self.may_scan);
        if settings.is_committed_only && !self.model.settings.is_committed_only {
            self.log.hide_aborted();
            self.leader.slow_read = None;
        }
        self.leader.has_scanned |= settings.scans();
        self.leader.may_rescan |= settings.scans();
        self.read_wall_clock()?;
        if !settings.has_dead_letters {
            self.letters.waive();
        }
        self.step(ShareInput::Configured(settings), |world| {
            world.model.configure(world.now, settings);
        })?;
        self.observed_since = self.now;
        self.report_log_end()
    }
}
