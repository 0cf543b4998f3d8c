//! Actions and queries for scripts.

use milena_cluster::metadata::image::PartitionImage;
use milena_cluster::replica::ReplicaRules;
use milena_protocol::ids::NodeId;

use super::ReplicaSimulation;
use crate::replica_sim::bugs::Bug;
use crate::replica_sim::checks::{Violation, ensure};
use crate::replica_sim::log::{SimulatedLog, SimulatedRecord};
use crate::replica_sim::plan::ReplicaFaultPlan;
use crate::simulation::rng::Rng;

/// How long a script waits for a condition, in milliseconds.
const PATIENCE: u64 = 5_000;

impl<R: ReplicaRules> ReplicaSimulation<R> {
    /// A simulation in which only a script causes faults.
    pub fn scripted(seed: u64, has_eligible: bool, bug: Bug) -> Self {
        Self::of(Rng::new(seed), ReplicaFaultPlan::scripted(has_eligible), bug, false)
    }

    /// Runs until a condition holds.
    pub fn until(&mut self, holds: impl Fn(&Self) -> bool) -> Result<(), Violation> {
        let end = self.now + PATIENCE;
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

    /// The partition as the controller knows it.
    pub fn partition(&self) -> &PartitionImage {
        self.register.partition()
    }

    /// The acknowledged records.
    pub fn acknowledged(&self) -> &[SimulatedRecord] {
        &self.checks.shown
    }

    /// The log of a broker.
    pub fn log(&self, id: NodeId) -> &SimulatedLog {
        &self.brokers[&id].disk.log
    }
}
