//! The controller's part in balancing: operators' commands, and the steps of the balancer.

use std::collections::BTreeSet;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Timestamp, Uuid};
use milena_protocol::metadata_record::MetadataRecord;
use milena_protocol::partition::{TopicIdPartition, TopicPartition};
use serde::{Deserialize, Serialize};

use super::machine::{Controller, ControllerDecision, ControllerError};
use super::reassign::PartitionReassignment;
use crate::balance::ledger::{self, BalanceOrders, BalanceRun, Drain, StartedMove};
use crate::balance::{BalanceMove, BalanceStep, MoveReason};
use crate::eligibility::{Duty, judge};
use crate::metadata::image::{PartitionImage, needs_own_formats};
use crate::trust::TrustRegistry;

/// The most entries that one decision removes from the ledger.
const MAX_PRUNED: usize = 5000;

/// An operator's command to the balancer. Every command is idempotent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case")]
pub enum BalanceCommand {
    /// Balances the cluster once, whatever the mode.
    Start,
    /// Ends a run, and cancels its moves.
    Stop,
    /// Empties a broker.
    Drain { broker: i32, drain: Drain },
    /// Cancels a drain and its moves, and lets the broker receive replicas again.
    CancelDrain { broker: i32 },
    /// Keeps the balancer away from a topic, or stops doing so.
    Pin { topic: String, is_pinned: bool },
}

impl Controller {
    pub fn command_balancer(
        &self,
        command: &BalanceCommand,
    ) -> ControllerDecision<Result<(), ControllerError>> {
        match self.command_records(command) {
            Ok(records) => ControllerDecision { records, response: Ok(()) },
            Err(error) => ControllerDecision { records: Vec::new(), response: Err(error) },
        }
    }

    fn command_records(
        &self,
        command: &BalanceCommand,
    ) -> Result<Vec<MetadataRecord>, ControllerError> {
        let image = &self.image;
        let invalid =
            |message: String| Err(ControllerError::new(ErrorCode::INVALID_REQUEST, message));
        if image.admits_kafka() {
            return invalid(needs_own_formats("The balancer"));
        }
        let drains = BalanceOrders::of(image).drains;
        Ok(match command {
            BalanceCommand::Start => {
                // The operator wants the best result now, so no partition rests.
                let rests = ledger::pruning_records(image, |_| false).take(MAX_PRUNED);
                rests.chain([ledger::run_record(Some(BalanceRun::Requested))]).collect()
            }
            BalanceCommand::Stop => {
                let is_draining = |id: &NodeId| drains.get(id).is_some_and(|it| !it.is_complete);
                let mut records = self.cancel_own_moves(|partition| {
                    !partition.removing_replicas.iter().any(is_draining)
                });
                records.push(ledger::run_record(None));
                records
            }
            BalanceCommand::Drain { drain, .. } if drain.throttle.is_some_and(|it| it < 1) => {
                return invalid("The throttle must be at least 1 byte per second.".to_owned());
            }
            BalanceCommand::Drain { broker, drain } => {
                let id = NodeId(*broker);
                let mut partitions = image.topics().flat_map(|topic| topic.partitions());
                if image.broker(id).is_none() && !partitions.any(|it| it.1.replicas.contains(&id)) {
                    let message = format!("There is no broker {id}.");
                    return Err(ControllerError::new(ErrorCode::BROKER_ID_NOT_REGISTERED, message));
                }
                let mut records = self.cancel_own_moves(|it| it.adding_replicas.contains(&id));
                records
                    .push(ledger::drain_record(id, Some(Drain { is_complete: false, ..*drain })));
                records
            }
            BalanceCommand::CancelDrain { broker } if drains.contains_key(&NodeId(*broker)) => {
                let id = NodeId(*broker);
                let mut records = self.cancel_own_moves(|it| it.removing_replicas.contains(&id));
                records.push(ledger::drain_record(id, None));
                records
            }
            BalanceCommand::CancelDrain { .. } => Vec::new(),
            BalanceCommand::Pin { topic, is_pinned } => {
                let Some(found) = image.topic(topic) else {
                    let code = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
                    return Err(ControllerError::new(code, "The topic does not exist."));
                };
                vec![ledger::pin_record(found.id(), *is_pinned)]
            }
        })
    }

    /// Cancels the selected moves, except those that could lose acknowledged records.
    fn cancel_own_moves(
        &self,
        is_selected: impl Fn(&PartitionImage) -> bool,
    ) -> Vec<MetadataRecord> {
        let own = self.image.reassignments().filter(|(topic, index, partition)| {
            is_selected(partition) && ledger::is_own_move(&self.image, topic.id(), *index)
        });
        let ids = own.map(|(topic, index, _)| TopicPartition::new(topic.name().clone(), index));
        ids.flat_map(|id| self.cancel_safely(&id)).collect()
    }

    fn cancel_safely(&self, id: &TopicPartition) -> Vec<MetadataRecord> {
        let records = self.reassign(&[reassignment(id, None)], false).records;
        let Some(topic) = self.image.topic(&id.topic) else { return Vec::new() };
        let key = TopicIdPartition::new(topic.id(), id.partition);
        // Even where unclean elections are allowed, the balancer never causes one.
        let keeps_records = topic.partition(id.partition).is_some_and(|partition| {
            let mut original =
                partition.isr.iter().filter(|id| !partition.adding_replicas.contains(id));
            original.any(|id| self.may_replace(key, partition, *id))
        });
        if keeps_records { records } else { Vec::new() }
    }

    /// Carries out a step, as far as the metadata has not changed since it was planned. Returns the
    /// moves that have started.
    pub fn apply_balance_step(
        &self,
        step: BalanceStep,
        now: Timestamp,
    ) -> ControllerDecision<Vec<BalanceMove>> {
        let (mut records, mut started) = (Vec::new(), Vec::new());
        if self.image.admits_kafka() || BalanceOrders::of(&self.image) != step.orders {
            return ControllerDecision { records, response: started };
        }
        for id in &step.cancel {
            let topic = self.image.topic(&id.topic);
            if topic.is_some_and(|topic| ledger::is_own_move(&self.image, topic.id(), id.partition))
            {
                records.extend(self.cancel_safely(id));
            }
        }
        for planned in step.start.into_iter().filter(|planned| self.is_current(planned)) {
            let wanted = reassignment(&planned.id, Some(planned.after.clone()));
            let changes = self.reassign(&[wanted], true).records;
            if changes.is_empty() {
                continue;
            }
            records.extend(changes);
            if planned.reason != MoveReason::Leaders {
                let entry = StartedMove::new(&planned.after, now);
                records.push(ledger::move_record(planned.topic_id, planned.id.partition, &entry));
            }
            started.push(planned);
        }
        if step.run != step.orders.run {
            records.push(ledger::run_record(step.run));
        }
        for (id, drain) in step.orders.drains.iter().filter(|it| step.drained.contains(it.0)) {
            if !drain.removes {
                records
                    .push(ledger::drain_record(*id, Some(Drain { is_complete: true, ..*drain })));
            }
        }
        ControllerDecision { records, response: started }
    }

    fn is_current(&self, planned: &BalanceMove) -> bool {
        let partition = self.image.partition(planned.topic_id, planned.id.partition);
        let may_receive = |id: NodeId| {
            let conditions = self.reports.of_new_replica(self.image.broker(id));
            judge(conditions, Duty::ReceiveMove).is_eligible()
        };
        partition.is_some_and(|it| it.replicas == planned.before && !it.is_reassigning())
            && planned.after.iter().all(|id| self.is_active(*id))
            && planned.added().all(may_receive)
            && (planned.reason == MoveReason::Drain
                || !ledger::is_pinned(&self.image, planned.topic_id))
    }

    /// Records in a secure cluster that a node which is being removed is no longer a voter.
    pub fn forget_vote(&self, id: NodeId) -> ControllerDecision<()> {
        let is_broker = self.image.broker(id).is_some();
        let forget = |registry: &mut TrustRegistry| registry.on_voter_removed(id.0, is_broker);
        ControllerDecision { records: TrustRegistry::decide(&self.image, forget).0, response: () }
    }

    /// Unregisters a broker whose removal was requested, unless it still has a replica. The caller
    /// has removed it from the voters. Returns whether it did.
    pub fn finish_removal(&self, id: NodeId) -> ControllerDecision<bool> {
        let is_requested =
            BalanceOrders::of(&self.image).drains.get(&id).is_some_and(|it| it.removes);
        let mut partitions = self.image.topics().flat_map(|topic| topic.partitions());
        if !is_requested || partitions.any(|(_, partition)| partition.replicas.contains(&id)) {
            return ControllerDecision { records: Vec::new(), response: false };
        }
        // Neither has records if there is no such registration.
        let mut records = self.unregister_controller(id).records;
        records.extend(self.unregister_broker(id).records);
        records.push(ledger::drain_record(id, None));
        ControllerDecision { records, response: true }
    }

    /// Forgets moves that are no longer recent, deleted topics, and unregistered brokers.
    pub fn prune_balance_ledger(&self, now: Timestamp) -> ControllerDecision<()> {
        let old = ledger::pruning_records(&self.image, |started| started.is_recent(now));
        let mut records: Vec<_> = old.take(MAX_PRUNED).collect();
        for (id, drain) in BalanceOrders::of(&self.image).drains {
            if drain.is_complete && self.image.broker(id).is_none() {
                records.push(ledger::drain_record(id, None));
            }
        }
        ControllerDecision { records, response: () }
    }

    /// The records that pin the topics whose replicas an operator assigns. A change of the
    /// replication factor pins nothing, since it says how many replicas, not where.
    pub fn pin_assigned_topics<'a>(
        &self,
        assigned: impl Iterator<Item = &'a PartitionReassignment>,
    ) -> Vec<MetadataRecord> {
        let topics = assigned.filter_map(|wanted| {
            let topic = self.image.topic(&wanted.topic)?;
            let current: Vec<NodeId> =
                topic.partition(wanted.partition)?.target_replicas().collect();
            let target = wanted.replicas.as_ref()?;
            (target.len() == current.len() && *target != current).then(|| topic.id())
        });
        let topics: BTreeSet<Uuid> = topics.collect();
        topics.into_iter().filter_map(|id| ledger::assignment_record(&self.image, id)).collect()
    }
}

fn reassignment(id: &TopicPartition, replicas: Option<Vec<NodeId>>) -> PartitionReassignment {
    PartitionReassignment { topic: id.topic.clone(), partition: id.partition, replicas }
}
