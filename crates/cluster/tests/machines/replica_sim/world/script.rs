//! Actions and queries for scripts.

use std::sync::Arc;

use milena_cluster::metadata::image::{MetadataImage, PartitionImage};
use milena_cluster::replica::ReplicaRules;
use milena_protocol::ids::{LeaderEpoch, NodeId};
use milena_seeds::Rng;

use super::ReplicaSimulation;
use crate::replica_sim::broker::{BrokerDisk, PartitionRole};
use crate::replica_sim::bugs::Bug;
use crate::replica_sim::checks::{Violation, ensure};
use crate::replica_sim::log::{SimulatedLog, SimulatedRecord};
use crate::replica_sim::plan::ReplicaFaultPlan;

/// How long a script waits for a condition, in milliseconds.
const TIMEOUT: u64 = 5_000;

impl<R: ReplicaRules> ReplicaSimulation<R> {
    /// Creates a simulation in which only a script causes faults.
    pub fn scripted(seed: u64, has_eligible: bool, bug: Bug) -> Self {
        Self::of(Rng::new(seed), ReplicaFaultPlan::scripted(has_eligible), bug, false)
    }

    pub fn until(&mut self, holds: impl Fn(&Self) -> bool) -> Result<(), Violation> {
        let end = self.now + TIMEOUT;
        while !holds(self) {
            let Some(((time, _), event)) = self.events.pop_first() else { break };
            self.now = time;
            ensure(time < end, || format!("no figure: {:?}", self.partition()))?;
            self.go_on(event)?;
        }
        Ok(())
    }

    /// Runs for this many milliseconds.
    pub fn wait(&mut self, millis: u64) -> Result<(), Violation> {
        let end = self.now + millis;
        self.until(|world| world.now >= end)
    }

    /// As [`scripted`](Self::scripted), for a script that loses more than the guarantee allows.
    pub fn scripted_reckless(seed: u64) -> Self {
        let plan = ReplicaFaultPlan { is_reckless: true, ..ReplicaFaultPlan::scripted(true) };
        Self::of(Rng::new(seed), plan, Bug::None, false)
    }

    /// Cuts the power of a broker, whose log keeps at most so many records.
    pub fn cut_power_keeping(&mut self, id: NodeId, records: usize) {
        let log = &mut self.broker(id).disk.log;
        log.truncate(records.min(log.records.len()));
        log.sync();
        self.end(id, true);
    }

    /// Replaces the records of a stopped broker from an offset on by one of the next leader epoch,
    /// as if it had led that epoch without a follower.
    pub fn replace_tail(&mut self, id: NodeId, from: usize) {
        let log = &mut self.broker(id).disk.log;
        let epoch = LeaderEpoch(log.last_epoch().0 + 1);
        log.truncate(from);
        log.records.push(SimulatedRecord { epoch, value: u64::MAX });
        log.sync();
    }

    /// Cuts the links between one broker and the others, or restores all links.
    pub fn isolate(&mut self, broker: Option<NodeId>) {
        let links = |id| self.ids().into_iter().flat_map(move |other| [(id, other), (other, id)]);
        self.cut = broker.into_iter().flat_map(links).collect();
    }

    pub fn elect_preferred(&mut self) {
        let (_, is_changed) = self.register.decide(|machine| machine.balance_leaders(0, 10));
        self.decided(is_changed);
    }

    pub fn set_producing(&mut self, is_producing: bool) {
        self.is_producing = is_producing;
    }

    /// Returns what a broker keeps across restarts.
    pub fn disk(&mut self, id: NodeId) -> &mut BrokerDisk {
        &mut self.broker(id).disk
    }

    pub fn is_leading(&self, id: NodeId) -> bool {
        let process = self.brokers[&id].process.as_ref();
        process.is_some_and(|it| matches!(it.role, PartitionRole::Leader { .. }))
    }

    pub fn is_incomplete(&self, id: NodeId) -> bool {
        self.brokers[&id].is_incomplete()
    }

    pub fn image(&self) -> Arc<MetadataImage> {
        self.register.image()
    }

    pub fn partition(&self) -> &PartitionImage {
        self.register.partition()
    }

    pub fn acknowledged(&self) -> &[SimulatedRecord] {
        &self.checks.shown
    }

    pub fn log(&self, id: NodeId) -> &SimulatedLog {
        &self.brokers[&id].disk.log
    }
}
