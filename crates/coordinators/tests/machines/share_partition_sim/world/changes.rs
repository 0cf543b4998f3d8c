//! The leader, the log and the settings change.

use milena_coordinators::share::partition::{
    ShareInput, SharePartition, SharePartitionStart, ShareRules,
};
use milena_protocol::ids::Offset;

use super::{SharePartitionSimulation, clock, settings};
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
        let state = self.store.read(has_times);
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
        self.machine = SharePartition::begin(SharePartitionStart {
            start: state.start.unwrap_or(Offset::ZERO),
            state,
            log: Offset(self.log.start)..Offset(self.log.end),
            settings: self.model.settings,
            now: clock(self.now),
            append_times: append_times.unwrap_or_default(),
        });
        self.machine.check_invariants();
        self.model.restore(&self.store, &self.log, (!has_times).then_some(self.now));
        if self.model.entries.iter().any(|entry| matches!(entry.phase, Phase::Waiting(_))) {
            self.meet("waiting across a failover");
        }
        self.step(ShareInput::Tick, |_| {})?;
        self.check_start()
    }

    pub(super) fn delete_records(&mut self) -> Result<(), String> {
        let to = self.machine.start().0 + self.rng.below(20) as i64;
        self.log.delete_before(to);
        self.meet("deleted");
        let start = self.log.start;
        self.step(ShareInput::LogStart(Offset(start)), |world| {
            world.model.grow(start);
            world.model.delete_before(start);
        })?;
        Ok(())
    }

    pub(super) fn configure(&mut self) -> Result<(), String> {
        let settings = settings(&mut self.rng);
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
