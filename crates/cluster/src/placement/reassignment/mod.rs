//! Plans where replicas move: to a live broker without a replica of the partition, in the rack with
//! the fewest of its replicas, and there to the broker with the fewest replicas overall.
//!
//! Plans start from where partitions will be, not where they are: a reassignment in progress is
//! planned with the same target, so that restarting it changes nothing. A reassignment completes
//! only when all its new replicas are in sync, so fenced brokers are never a target.

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_protocol::partition::TopicPartition;

use super::goal::PlacementGoal;
use super::selection::{PreferredLeaders, Rackless, ReplicaCounts, next_replica};
use super::snapshot::{BrokerState, ClusterSnapshot, PartitionPlacement, PlannedMove};

#[derive(Debug, Default, PartialEq, Eq)]
pub struct ReassignmentPlan {
    pub moves: Vec<PlannedMove>,
    /// Reassignments that leave a partition with fewer replicas than wanted, because there are not
    /// enough live brokers.
    pub shrinking: Vec<PlannedMove>,
    /// Fenced brokers that would lose replicas through these reassignments. They could keep them if
    /// they were started.
    pub missed: BTreeSet<NodeId>,
    /// Partitions that no live broker can take.
    pub unplaceable: Vec<TopicPartition>,
}

/// Why partitions cannot move to the brokers that an operator has named.
#[derive(Debug, PartialEq, Eq)]
pub enum MoveError {
    /// This broker is unknown or fenced.
    NotLive(NodeId),
    /// The partition has more replicas than there are named brokers.
    TooFewBrokers {
        partition: TopicPartition,
        replicas: usize,
    },
    UnknownPartition,
}

impl ClusterSnapshot {
    /// Plans the next reassignments towards a goal, skipping the partitions that are settled.
    pub fn plan(
        &self,
        goal: &PlacementGoal,
        is_settled: impl Fn(&TopicPartition) -> bool,
    ) -> ReassignmentPlan {
        let mut counts = ReplicaCounts::of(&self.partitions);
        let mut leaders = PreferredLeaders::of(&self.partitions);
        let mut plan = ReassignmentPlan::default();
        for partition in &self.partitions {
            if !goal.is_pending(partition) || is_settled(&partition.id) {
                continue;
            }
            if let PlacementGoal::Replicas(wanted) = goal {
                let Some(replicas) = wanted.get(&partition.id) else { continue };
                if replicas.iter().all(|id| self.is_live(*id) || partition.isr.contains(id)) {
                    plan.moves.push(partition.move_to(replicas.clone()));
                } else {
                    plan.unplaceable.push(partition.id.clone());
                }
                continue;
            }
            let slots = self.slots(goal, partition);
            let mut replicas = self.fill(goal, &slots, &mut counts);
            if matches!(goal, PlacementGoal::ReplicationFactor(..)) && slots.contains(&None) {
                leaders.choose(partition, &mut replicas);
            }
            if replicas.len() == slots.len() {
                plan.moves.push(partition.move_to(replicas));
            } else if replicas.is_empty() {
                plan.unplaceable.push(partition.id.clone());
            } else {
                let is_missed = |id: &NodeId| !self.is_live(*id) && !goal.excludes(*id);
                plan.missed.extend(partition.target().iter().copied().filter(is_missed));
                plan.shrinking.push(partition.move_to(replicas));
            }
        }
        plan
    }

    /// Builds a goal that places a topic's partitions on these brokers only, keeping their
    /// replication factor. Replicas that are already there stay. For a single partition and exactly
    /// as many brokers as replicas, the order is kept: the first broker is the preferred leader.
    pub fn move_to(
        &self,
        topic: &str,
        index: Option<PartitionIndex>,
        nodes: &[NodeId],
    ) -> Result<PlacementGoal, MoveError> {
        if let Some(id) = nodes.iter().find(|id| !self.is_live(**id)) {
            return Err(MoveError::NotLive(*id));
        }
        let distinct: BTreeSet<NodeId> = nodes.iter().copied().collect();
        let goal = PlacementGoal::Among(nodes.to_vec());
        let mut counts = ReplicaCounts::of(&self.partitions);
        let mut wanted = BTreeMap::new();
        let is_selected = |id: &TopicPartition| {
            id.topic == topic && index.is_none_or(|index| id.partition == index)
        };
        for partition in self.partitions.iter().filter(|partition| is_selected(&partition.id)) {
            let (id, count) = (partition.id.clone(), partition.target().len());
            if distinct.len() < count {
                return Err(MoveError::TooFewBrokers { partition: id, replicas: count });
            }
            let replicas = if index.is_some() && nodes.len() == count {
                nodes.to_vec()
            } else {
                self.fill(&goal, &self.slots(&goal, partition), &mut counts)
            };
            wanted.insert(id, replicas);
        }
        if wanted.is_empty() {
            return Err(MoveError::UnknownPartition);
        }
        Ok(PlacementGoal::Replicas(wanted))
    }

    /// New replicas on live brokers for partitions that have none on a live broker: as many as
    /// before, if there are enough brokers.
    pub fn replacement_replicas<'a>(
        &self,
        lost: impl Iterator<Item = &'a TopicPartition>,
    ) -> BTreeMap<TopicPartition, Vec<NodeId>> {
        let mut counts = ReplicaCounts::of(&self.partitions);
        let factors: BTreeMap<&TopicPartition, usize> = self
            .partitions
            .iter()
            .map(|partition| (&partition.id, partition.target().len()))
            .collect();
        let replacements = lost.map(|id| {
            let factor = factors.get(id).copied().unwrap_or(1);
            let goal = PlacementGoal::ReplicationFactor(id.topic.to_string(), factor);
            (id.clone(), self.fill(&goal, &vec![None; factor], &mut counts))
        });
        replacements.collect()
    }

    /// One slot for each replica that the partition should have, empty where a replica leaves.
    fn slots(&self, goal: &PlacementGoal, partition: &PartitionPlacement) -> Vec<Option<NodeId>> {
        let target = partition.target();
        let count = match goal {
            PlacementGoal::ReplicationFactor(_, count) => *count,
            _ => target.len(),
        };
        // Surplus replicas that are out of sync go first, then the last ones; never the leader.
        let mut kept = target.to_vec();
        kept.sort_by_key(|id| {
            (partition.leader != Some(*id), !self.is_live(*id), !partition.isr.contains(id))
        });
        kept.truncate(count);
        let stays = |id: &NodeId| (self.is_live(*id) && !goal.excludes(*id)).then_some(*id);
        let mut slots: Vec<_> = target.iter().filter(|id| kept.contains(id)).map(stays).collect();
        slots.resize(count, None);
        slots
    }

    /// Fills the empty slots with live brokers, as far as there are any. Avoided ones come last.
    fn fill(
        &self,
        goal: &PlacementGoal,
        slots: &[Option<NodeId>],
        counts: &mut ReplicaCounts,
    ) -> Vec<NodeId> {
        let mut chosen: Vec<&BrokerState> =
            self.brokers.iter().filter(|broker| slots.contains(&Some(broker.id))).collect();
        let mut choose = || {
            let candidates =
                self.brokers.iter().filter(|broker| broker.is_live && !goal.excludes(broker.id));
            let broker = [false, true].into_iter().find_map(|is_avoided| {
                let tier =
                    candidates.clone().filter(|it| self.avoided.contains(&it.id) == is_avoided);
                next_replica(tier, &chosen, Rackless::SeparateRacks, |id| (counts.get(id), id))
            })?;
            chosen.push(broker);
            counts.add(broker.id);
            Some(broker.id)
        };
        slots.iter().filter_map(|slot| slot.or_else(&mut choose)).collect()
    }
}

#[cfg(test)]
mod tests;
