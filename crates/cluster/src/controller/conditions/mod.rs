//! Collects a replica's conditions from the metadata and the reports, for [`judge`].

use milena_protocol::ids::{NodeId, Uuid};
use milena_protocol::partition::TopicIdPartition;

use super::machine::Controller;
use crate::eligibility::{ConditionSet, Duty, ReplicaCondition, Verdict, choose_leader, judge};
use crate::metadata::image::PartitionImage;

impl Controller {
    /// The conditions of a replica's broker, directory and network.
    pub(super) fn conditions(&self, partition: &PartitionImage, id: NodeId) -> ConditionSet {
        let directory = partition.directory_of(id).unwrap_or(Uuid::UNASSIGNED_DIRECTORY);
        let network = self.reports.of_network(id, partition);
        self.reports.of_directory(self.image.broker(id), directory).union(network)
    }

    /// Judges a replica under the partition's current ISR.
    pub(super) fn verdict(&self, partition: &PartitionImage, id: NodeId, duty: Duty) -> Verdict {
        judge(self.conditions_under(partition, id, &partition.isr), duty)
    }

    /// Chooses a leader for a partition that will have these replicas and this ISR.
    pub(super) fn successor(
        &self,
        partition: &PartitionImage,
        replicas: &[NodeId],
        isr: &[NodeId],
        duty: Duty,
    ) -> Option<NodeId> {
        let replicas = self.election_order(partition, replicas, duty);
        choose_leader(&replicas, duty, &|id| self.conditions_under(partition, id, isr))
    }

    /// The order in which equally fit replicas are chosen. Those with a faulty path to a held
    /// leader come last, because they lack its latest `acks=1` records.
    pub(super) fn election_order(
        &self,
        partition: &PartitionImage,
        replicas: &[NodeId],
        duty: Duty,
    ) -> Vec<NodeId> {
        let mut order = replicas.to_vec();
        let hold = self.reports.network_holds.iter().find(|it| it.broker == partition.leader);
        if let Some(hold) = hold
            && duty != Duty::LeadUncleanly
        {
            order.sort_by_key(|id| hold.peers.contains(id));
        }
        order
    }

    /// The conditions of a replica in a reassignment, including those of its log.
    pub(super) fn log_conditions(
        &self,
        key: TopicIdPartition,
        partition: &PartitionImage,
        id: NodeId,
    ) -> ConditionSet {
        self.conditions(partition, id).union(self.reports.of_log(id, key))
    }

    /// Whether an eligible replica keeps the records if a cancellation deletes the added ones.
    pub(super) fn may_replace(
        &self,
        key: TopicIdPartition,
        partition: &PartitionImage,
        id: NodeId,
    ) -> bool {
        judge(self.log_conditions(key, partition, id), Duty::Replace).is_eligible()
    }

    fn conditions_under(
        &self,
        partition: &PartitionImage,
        id: NodeId,
        isr: &[NodeId],
    ) -> ConditionSet {
        self.conditions(partition, id).with_if(ReplicaCondition::OutOfSync, !isr.contains(&id))
    }
}

#[cfg(test)]
mod tests;
