//! The rules for choosing among brokers: spread over racks first, then even out the counts.

use std::collections::BTreeMap;

use milena_protocol::ids::NodeId;

use super::snapshot::{BrokerState, PartitionPlacement};

/// How brokers without a rack count in the spread over racks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rackless {
    OneRack,
    SeparateRacks,
}

/// The broker for a partition's next replica: a candidate that is not `chosen` yet, in the rack
/// with the fewest of its replicas. Among those, the first with the lowest `cost`.
pub(super) fn next_replica<'a, Cost: Ord>(
    candidates: impl Iterator<Item = &'a BrokerState>,
    chosen: &[&BrokerState],
    rackless: Rackless,
    cost: impl Fn(NodeId) -> Cost,
) -> Option<&'a BrokerState> {
    let free = candidates.filter(|broker| chosen.iter().all(|other| other.id != broker.id));
    free.min_by_key(|broker| {
        let has_rack = broker.rack.is_some() || rackless == Rackless::OneRack;
        let in_rack = chosen.iter().filter(|other| has_rack && other.rack == broker.rack).count();
        (in_rack, cost(broker.id))
    })
}

#[derive(Debug, Default)]
pub(super) struct ReplicaCounts(BTreeMap<NodeId, usize>);

impl ReplicaCounts {
    /// Counts all replicas, as they will be once all reassignments are complete.
    pub(super) fn of(partitions: &[PartitionPlacement]) -> Self {
        let mut counts = Self::default();
        partitions.iter().flat_map(PartitionPlacement::target).for_each(|id| counts.add(*id));
        counts
    }

    pub(super) fn get(&self, id: NodeId) -> usize {
        self.0.get(&id).copied().unwrap_or(0)
    }

    pub(super) fn add(&mut self, id: NodeId) {
        *self.0.entry(id).or_default() += 1;
    }

    fn remove(&mut self, id: NodeId) {
        self.0.entry(id).and_modify(|count| *count -= 1);
    }
}

/// The number of partitions for which each broker is the preferred leader, per topic and overall.
#[derive(Debug, Default)]
pub(super) struct PreferredLeaders<'a> {
    by_topic: BTreeMap<&'a str, ReplicaCounts>,
    overall: ReplicaCounts,
}

impl<'a> PreferredLeaders<'a> {
    pub(super) fn of(partitions: &'a [PartitionPlacement]) -> Self {
        let mut leaders = Self::default();
        for partition in partitions {
            if let Some(id) = partition.target().first() {
                leaders.by_topic.entry(partition.id.topic.as_str()).or_default().add(*id);
                leaders.overall.add(*id);
            }
        }
        leaders
    }

    /// Moves the broker that is the preferred leader of the fewest partitions to the front of a
    /// partition's new replicas. With a tie, the first one stays.
    pub(super) fn choose(&mut self, partition: &'a PartitionPlacement, replicas: &mut Vec<NodeId>) {
        let of_topic = self.by_topic.entry(partition.id.topic.as_str()).or_default();
        if let Some(id) = partition.target().first() {
            of_topic.remove(*id);
            self.overall.remove(*id);
        }
        let each = replicas.iter().copied().enumerate();
        let fewest = each.min_by_key(|(_, id)| (of_topic.get(*id), self.overall.get(*id)));
        let Some((index, leader)) = fewest else { return };
        replicas.remove(index);
        replicas.insert(0, leader);
        of_topic.add(leader);
        self.overall.add(leader);
    }
}
