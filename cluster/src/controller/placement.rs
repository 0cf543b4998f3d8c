//! Placement of the replicas of new partitions, as in Apache Kafka.
//!
//! Partitions are striped over the racks, and round-robin over the brokers of each rack. The first
//! replicas rotate over racks and their brokers, and further replicas go to the next racks. Brokers
//! that are fenced or shutting down are used only if there are too few active ones, and never as
//! the first replica.

use std::collections::BTreeMap;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;

use super::machine::{Controller, ControllerError};

impl Controller {
    /// Whether a broker can lead partitions and join ISRs.
    pub(super) fn is_active(&self, id: NodeId) -> bool {
        self.image.broker(id).is_some_and(|broker| broker.is_active())
    }

    /// Places new partitions; `start` is the number of partitions that the topic has already.
    pub(super) fn place(
        &self,
        partitions: usize,
        factor: usize,
        start: usize,
    ) -> Result<Vec<Vec<NodeId>>, ControllerError> {
        let active = striped(self, true);
        let spare = striped(self, false);
        let registered = active.len() + spare.len();
        if active.is_empty() || factor > registered {
            let why = if active.is_empty() {
                "All brokers are currently fenced, or have all their log directories cordoned."
                    .to_owned()
            } else {
                format!(
                    "The target replication factor of {factor} cannot be reached because only \
                     {registered} broker(s) are registered or some brokers have all their log \
                     directories cordoned. Start more brokers, or use a lower replication factor."
                )
            };
            return Err(ControllerError::new(
                ErrorCode::INVALID_REPLICATION_FACTOR,
                format!("Unable to replicate the partition {factor} time(s): {why}"),
            ));
        }
        Ok((start..start + partitions).map(|at| replicas(&active, &spare, factor, at)).collect())
    }
}

/// A broker and its rack.
type BrokerRack<'a> = (NodeId, Option<&'a str>);

/// The replicas of one partition: the broker at its position in the stripe, then for each further
/// replica one in the rack that has the fewest so far, then spare brokers.
fn replicas(
    active: &[BrokerRack<'_>],
    spare: &[BrokerRack<'_>],
    factor: usize,
    at: usize,
) -> Vec<NodeId> {
    // After each full round over the brokers the followers shift by one, so that the partitions of
    // a failed leader are spread over several brokers.
    let (first, round) = (at % active.len(), at / active.len());
    let followers = active.len() - 1;
    let shifted = (0..followers).map(|step| first + 1 + (step + round) % followers.max(1));
    let mut rest: Vec<BrokerRack<'_>> =
        shifted.filter_map(|index| active.get(index % active.len()).copied()).collect();
    let mut chosen: Vec<BrokerRack<'_>> = active.get(first).copied().into_iter().collect();
    while chosen.len() < factor && !rest.is_empty() {
        let uses =
            |place: &BrokerRack<'_>| chosen.iter().filter(|other| other.1 == place.1).count();
        let next = (0..rest.len()).min_by_key(|index| rest.get(*index).map(uses)).unwrap_or(0);
        chosen.push(rest.remove(next));
    }
    let from_spare = (0..spare.len()).filter_map(|step| spare.get((at + step) % spare.len()));
    chosen.into_iter().chain(from_spare.copied()).map(|(id, _)| id).take(factor).collect()
}

/// The brokers in stripes: one of each rack, then the next of each rack.
fn striped(controller: &Controller, active: bool) -> Vec<BrokerRack<'_>> {
    let mut racks: BTreeMap<Option<&str>, Vec<NodeId>> = BTreeMap::new();
    let brokers = controller.image.brokers().filter(|broker| broker.takes_new_replicas());
    for broker in brokers.filter(|broker| broker.is_active() == active) {
        racks.entry(broker.rack.as_deref()).or_default().push(broker.id);
    }
    let longest = racks.values().map(Vec::len).max().unwrap_or(0);
    (0..longest)
        .flat_map(|row| racks.iter().filter_map(move |(rack, ids)| Some((*ids.get(row)?, *rack))))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn replicas_are_spread_over_racks_and_brokers() {
        let active: Vec<BrokerRack<'_>> =
            (0..6).map(|id| (NodeId(id), Some(["a", "b", "c"][id as usize % 3]))).collect();
        let mut leaders = [0; 6];
        for at in 0..600 {
            let replicas = replicas(&active, &[], 3, at);
            assert_eq!(replicas.iter().collect::<BTreeSet<_>>().len(), 3);
            assert_eq!(replicas.iter().map(|id| id.0 % 3).collect::<BTreeSet<_>>().len(), 3);
            leaders[replicas[0].0 as usize] += 1;
        }
        assert_eq!(leaders, [100; 6]);
    }

    /// A new partition must not get an inactive leader.
    #[test]
    fn spare_brokers_come_last() {
        let (active, spare) = ([(NodeId(1), None)], [(NodeId(2), None), (NodeId(3), None)]);
        for at in 0..10 {
            assert_eq!(replicas(&active, &spare, 3, at)[0], NodeId(1));
        }
        assert_eq!(replicas(&active, &spare, 1, 5), [NodeId(1)]);
    }
}
