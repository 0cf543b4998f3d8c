//! Logs that lose records while their brokers are down, and the driver of an incomplete replica.

use milena_cluster::controller::directories::DirectoryAssignment;
use milena_cluster::replica::comparison::LogSummary;
use milena_cluster::replica::incomplete::{
    FollowerLog, IncompleteAction, IncompleteReplica, OwnLog,
};
use milena_cluster::replica::{FollowerFetch, ReplicaRules};
use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::{BrokerEpoch, NodeId, Uuid};
use milena_seeds::Rng;

use super::{CONTROLLER, ReplicaMessage, ReplicaSimulation};
use crate::replica_sim::bugs::Bug;
use crate::replica_sim::log::SimulatedLog;
use crate::replica_sim::plan::ReplicaFaultPlan;
use crate::replica_sim::register::{INDEX, TOPIC, directory_of};

impl<R: ReplicaRules> ReplicaSimulation<R> {
    /// Creates a simulation in which kills also damage the log, and power never fails.
    pub fn with_damage(seed: u64, bug: Bug, is_traced: bool) -> Self {
        let mut rng = Rng::new(seed);
        let plan = ReplicaFaultPlan::draw(&mut rng).with_damage();
        Self::of(rng, plan, bug, is_traced)
    }

    /// Truncates the log of a stopped broker, unless that would leave no replica that has
    /// acknowledged all visible records and still has them.
    pub(super) fn damage(&mut self, id: NodeId) {
        let end = self.brokers[&id].disk.log.end().0 as u64;
        let is_wiped = self.rng.chance(400);
        let kept = if is_wiped { 0 } else { self.rng.below(end + 1) };
        let is_intact = |it: &NodeId| *it != id && self.log(*it).starts_with(&self.checks.shown);
        if self.checks.shown.is_empty() || self.checks.acknowledged_by.iter().any(is_intact) {
            self.cut_log(id, kept as usize);
        }
        if is_wiped && self.log(id).records.is_empty() {
            self.broker(id).disk.log = SimulatedLog::default();
            self.checks.acknowledged_by.retain(|it| *it != id);
        }
    }

    pub fn cut_log(&mut self, id: NodeId, kept: usize) {
        self.met("damaged");
        self.note(|_| format!("{id} keeps {kept} records"));
        let is_noticed = self.bug != Bug::LossIgnored;
        let disk = &mut self.broker(id).disk;
        disk.log.truncate(kept);
        (disk.high_watermark, disk.is_marked) = (disk.high_watermark.min(kept), is_noticed);
    }

    /// Damages a batch in the middle of a stopped broker's log.
    pub fn open_gap(&mut self, id: NodeId) {
        let disk = &mut self.broker(id).disk;
        (disk.has_gap, disk.is_marked) = (true, true);
    }

    pub fn repair_gap(&mut self, id: NodeId) {
        self.broker(id).disk.has_gap = false;
    }

    /// Lets an incomplete replica decide, and reports the replica's directory if the metadata has
    /// another one. Returns whether the replica may lead.
    pub(super) fn review(&mut self, id: NodeId) -> bool {
        let broker = self.brokers.get_mut(&id).expect("the broker exists");
        let (run, Some(process)) = (broker.run, &mut broker.process) else { return false };
        let (Some(image), Some(epoch)) = (process.image.clone(), process.epoch) else {
            return process.incomplete.is_none();
        };
        let Some(partition) = image.partition(TOPIC, INDEX) else { return false };
        let log = &broker.disk.log;
        let now = MonotonicTime(self.now);
        let is_first_leader =
            partition.leader != NodeId::NONE && std::mem::take(&mut process.awaits_first_leader);
        if is_first_leader && process.incomplete.is_none() {
            process.incomplete = IncompleteReplica::after_power_loss(id, partition, now);
        }
        let is_after_power_loss =
            process.incomplete.as_ref().is_some_and(IncompleteReplica::is_after_power_loss);
        if is_after_power_loss && is_first_leader {
            // Whoever leads next must have at least the visible records that this log has.
            self.checks.elected_unclean(partition.leader_epoch, log);
        }
        let has_caught_up = process.leader_high_watermark.is_some_and(|end| end <= log.end());
        let summary = log.summary(process.high_watermark);
        let (has_gap, former_end) = (broker.disk.has_gap, Default::default());
        let own = OwnLog { summary, has_caught_up, has_gap, former_end };
        let action =
            process.incomplete.as_mut().map(|it| it.decide(&image, partition, &own, false, now));
        let is_complete =
            matches!(action, None | Some(IncompleteAction::Lead | IncompleteAction::Complete));
        if is_complete && process.incomplete.take().is_some() {
            broker.disk.is_marked = false;
            self.is_changed = true;
        }
        let mut directory = directory_of(id);
        match action {
            Some(IncompleteAction::HandOver { proposal, .. }) if is_after_power_loss => {
                self.met("handed over after a power cut");
                self.send(id, CONTROLLER, run, ReplicaMessage::Alter { epoch, proposal });
            }
            Some(IncompleteAction::Withdraw) if is_after_power_loss => {
                directory = Uuid::LOST_DIRECTORY;
            }
            Some(IncompleteAction::Lead) if is_after_power_loss => {}
            Some(IncompleteAction::Withdraw) => {
                self.met("log reported as lost");
                directory = Uuid::LOST_DIRECTORY;
            }
            Some(IncompleteAction::HandOver { proposal, .. }) => {
                self.met("handed over");
                self.send(id, CONTROLLER, run, ReplicaMessage::Alter { epoch, proposal });
            }
            Some(IncompleteAction::Lead) => self.met("best log leads"),
            _ => {}
        }
        let is_lost =
            [Some(directory), partition.directory_of(id)].contains(&Some(Uuid::LOST_DIRECTORY));
        if (self.plan.damage > 0 || is_lost) && partition.directory_of(id) != Some(directory) {
            self.send(id, CONTROLLER, run, ReplicaMessage::Place { epoch, directory });
        }
        is_complete
    }

    /// An incomplete replica notes the log of a follower whose fetch it rejects.
    pub(super) fn note_rejected(&mut self, id: NodeId, fetch: &FollowerFetch, summary: LogSummary) {
        let Some(process) = &mut self.broker(id).process else { return };
        let partition = process.image.as_ref().and_then(|image| image.partition(TOPIC, INDEX));
        let (Some(incomplete), Some(partition)) = (&mut process.incomplete, partition) else {
            return;
        };
        let log = FollowerLog {
            broker_epoch: fetch.broker_epoch,
            leader_epoch: fetch.leader_epoch,
            summary,
            reserved_end: None,
        };
        incomplete.note_fetch(partition, fetch.follower, log);
    }

    /// The controller records the directory of a replica.
    pub(super) fn place(&mut self, id: NodeId, epoch: BrokerEpoch, directory: Uuid) {
        let placed = [DirectoryAssignment { directory, topic_id: TOPIC, partition: INDEX }];
        let (_, is_changed) = self
            .register
            .decide(|machine| machine.assign_replicas_to_directories(id, epoch, &placed));
        self.decided(is_changed);
    }
}
