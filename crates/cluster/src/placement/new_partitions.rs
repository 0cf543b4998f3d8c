//! Placement of the replicas of new partitions, as in Apache Kafka.
//!
//! Partitions are striped over the racks, and round-robin over the brokers of each rack. The first
//! replicas rotate over racks and their brokers, and further replicas go to the next racks. Brokers
//! that are not live are used only if there are too few others, and never as the first replica.

use std::collections::BTreeMap;
use std::ops::Range;

use milena_protocol::ids::NodeId;

use super::selection::{Rackless, next_replica};
use super::snapshot::BrokerState;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlacementError {
    NoLiveBroker,
    /// The replication factor is greater than the number of brokers.
    TooFewBrokers,
}

/// Returns `factor` replicas for each of a topic's partitions with these indexes.
pub fn place_partitions(
    brokers: &[BrokerState],
    indexes: Range<usize>,
    factor: usize,
) -> Result<Vec<Vec<NodeId>>, PlacementError> {
    let (live, spare) = (striped(brokers, true), striped(brokers, false));
    if live.is_empty() {
        return Err(PlacementError::NoLiveBroker);
    }
    if factor > brokers.len() {
        return Err(PlacementError::TooFewBrokers);
    }
    // Rounds begin at the first new partition, because only a complete round is even.
    let skipped = indexes.start % live.len();
    let round = |index: usize| (index - skipped) / live.len();
    Ok(indexes.map(|index| replicas(&live, &spare, factor, index, round(index))).collect())
}

/// The partition index whose first replica [`place_partitions`] puts on the live broker with the
/// fewest replicas.
pub fn emptiest_position(brokers: &[BrokerState], replicas: impl Fn(NodeId) -> usize) -> usize {
    let live = striped(brokers, true).into_iter().enumerate();
    live.min_by_key(|(_, broker)| replicas(broker.id)).map_or(0, |(position, _)| position)
}

/// The replicas of one partition: the broker at its position in the stripe, then for each further
/// replica one in the rack that has the fewest so far, then spare brokers.
fn replicas(
    live: &[&BrokerState],
    spare: &[&BrokerState],
    factor: usize,
    index: usize,
    round: usize,
) -> Vec<NodeId> {
    // After each full round over the brokers the followers shift by one, so that the partitions of
    // a failed leader are spread over several brokers.
    let first = index % live.len();
    let others = live.len() - 1;
    let shifted = (0..others).map(|step| (first + 1 + (step + round) % others) % live.len());
    let followers = shifted.filter_map(|position| live.get(position).copied());
    let mut chosen: Vec<&BrokerState> = live.get(first).copied().into_iter().collect();
    while chosen.len() < factor
        && let Some(next) = next_replica(followers.clone(), &chosen, Rackless::OneRack, |_| 0)
    {
        chosen.push(next);
    }
    let from_spare = (0..spare.len()).filter_map(|step| spare.get((index + step) % spare.len()));
    chosen.into_iter().chain(from_spare.copied()).map(|broker| broker.id).take(factor).collect()
}

/// The live brokers, or the others, in stripes: one of each rack, then the next of each rack.
fn striped(brokers: &[BrokerState], is_live: bool) -> Vec<&BrokerState> {
    let mut racks: BTreeMap<Option<&str>, Vec<&BrokerState>> = BTreeMap::new();
    for broker in brokers.iter().filter(|broker| broker.is_live == is_live) {
        racks.entry(broker.rack.as_deref()).or_default().push(broker);
    }
    let longest = racks.values().map(Vec::len).max().unwrap_or(0);
    (0..longest)
        .flat_map(|row| racks.values().filter_map(move |rack| rack.get(row).copied()))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn replicas_are_spread_over_racks_and_brokers() {
        let rack = |id: i32| Some(["a", "b", "c"][id as usize % 3].into());
        let brokers = [0, 1, 2, 3, 4, 5].map(|id| BrokerState {
            id: NodeId(id),
            rack: rack(id),
            is_live: true,
        });
        let mut leaders = [0; 6];
        for replicas in place_partitions(&brokers, 0..600, 3).unwrap() {
            assert_eq!(replicas.iter().collect::<BTreeSet<_>>().len(), 3);
            assert_eq!(replicas.iter().map(|id| id.0 % 3).collect::<BTreeSet<_>>().len(), 3);
            leaders[replicas[0].0 as usize] += 1;
        }
        assert_eq!(leaders, [100; 6]);
    }

    #[test]
    fn replicas_are_even_wherever_a_topic_starts() {
        let brokers = [0, 1, 2].map(|id| BrokerState { id: NodeId(id), rack: None, is_live: true });
        for start in 0..6 {
            let mut counts = [0; 3];
            for id in place_partitions(&brokers, start..start + 3, 2).unwrap().concat() {
                counts[id.0 as usize] += 1;
            }
            assert_eq!(counts, [2; 3], "from {start}");
        }
    }

    /// A new partition must not get an inactive leader.
    #[test]
    fn spare_brokers_come_last() {
        let brokers =
            [1, 2, 3].map(|id| BrokerState { id: NodeId(id), rack: None, is_live: id == 1 });
        for replicas in place_partitions(&brokers, 0..10, 3).unwrap() {
            assert_eq!(replicas[0], NodeId(1));
        }
        assert_eq!(place_partitions(&brokers, 5..6, 1), Ok(vec![vec![NodeId(1)]]));
        assert_eq!(place_partitions(&brokers, 0..1, 4), Err(PlacementError::TooFewBrokers));
        assert_eq!(place_partitions(&brokers[1..], 0..1, 1), Err(PlacementError::NoLiveBroker));
    }
}
