//! Faults, and their end.

use std::collections::{BTreeMap, VecDeque};

use milena_cluster::coordinator::CoordinatorMachine as _;
use milena_coordinators::transaction::{TransactionMachine, TransactionRules, TransactionSettings};
use milena_protocol::ids::LeaderEpoch;

use super::{RunningCoordinator, TransactionEvent, TransactionSimulation, replay};
use crate::transaction_sim::checks::Violation;

impl<R: TransactionRules> TransactionSimulation<R> {
    pub(super) fn restart(&mut self) -> Result<(), Violation> {
        if self.live.is_some() {
            return Ok(());
        }
        self.epoch += 1;
        // A new leader commits everything that it finds in its log.
        self.commit(self.log.len())?;
        let settings = TransactionSettings {
            max_timeout_ms: 900_000,
            transaction_version: self.plan.level,
            ..TransactionSettings::default()
        };
        let mut machine = TransactionMachine::new(settings, LeaderEpoch(self.epoch));
        for at in 0..self.log.len() {
            replay(&mut machine, &self.log, at);
        }
        let (pending, releases) = (BTreeMap::new(), VecDeque::new());
        self.live = Some(RunningCoordinator { machine, pending, releases });
        let now = self.clock();
        self.with_machine(|machine, outputs| machine.on_loaded(now, outputs))
    }

    pub(super) fn crash(&mut self) {
        if self.live.take().is_none() {
            return;
        }
        self.met("crashed");
        // A new coordinator takes over, with some or none of the uncommitted records.
        let kept = self.rng.within(self.committed as u64, self.log.len() as u64) as usize;
        self.log.truncate(kept);
        let after = self.rng.within(1, 3_000);
        self.later(after, TransactionEvent::Restart);
    }

    pub(super) fn set_down(&mut self, partition: i32, is_down: bool) {
        match self.partitions.get_mut(&partition) {
            Some(partition) if is_down => partition.lose_leader(),
            Some(partition) => partition.is_down = false,
            None => {}
        }
    }

    pub(super) fn fault(&mut self) {
        if self.is_calm {
            return;
        }
        let after = self.rng.within(1, self.plan.fault_interval * 2);
        self.later(after, TransactionEvent::Fault);
        let weights =
            [self.plan.coordinator_weight, self.plan.partition_weight, self.plan.producer_weight];
        let mut drawn = self.rng.below(weights.iter().sum::<u64>() + 1);
        let kind = weights.iter().position(|weight| {
            let is_drawn = drawn < *weight;
            drawn = drawn.wrapping_sub(*weight);
            is_drawn
        });
        match kind {
            Some(0) => self.crash(),
            Some(1) => {
                let partition = self.rng.below(self.plan.partitions as u64) as i32;
                self.set_down(partition, true);
                let after = self.rng.within(1, 3_000);
                self.later(after, TransactionEvent::PartitionUp(partition));
            }
            Some(2) => {
                let client = self.rng.below(self.clients.len() as u64) as usize;
                if !self.clients[client].is_dead {
                    self.clients[client].is_dead = true;
                    self.spawn(self.clients[client].id);
                }
            }
            _ => {}
        }
    }

    /// Ends all faults; everything has to end now.
    pub(super) fn heal(&mut self) -> Result<(), Violation> {
        self.is_calm = true;
        self.plan.length = self.now;
        self.clients.iter_mut().for_each(|client| client.is_last = true);
        (0..self.plan.partitions as i32).for_each(|partition| self.set_down(partition, false));
        self.restart()
    }
}
