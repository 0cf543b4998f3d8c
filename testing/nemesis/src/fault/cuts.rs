//! Which links a network fault disturbs.

use milena_seeds::Rng;

use super::kind::Kind;
use crate::cluster::plan::NodeId;
use crate::network::disturbance::NetworkDisturbance;
use crate::network::link::LinkQuality;

/// Returns the network disturbance for a fault on a node. Cuts do not affect clients; loss and
/// delay do.
pub fn disturbance(
    kind: Kind,
    victim: NodeId,
    nodes: &[NodeId],
    random: &mut Rng,
) -> NetworkDisturbance {
    let others: Vec<NodeId> = nodes.iter().copied().filter(|node| *node != victim).collect();
    let mut cuts = Vec::new();
    match kind {
        Kind::Partition => {
            for other in others {
                cuts.extend([(victim, other), (other, victim)]);
            }
        }
        Kind::Oneway => {
            let is_deaf = random.one_in(2);
            for other in others {
                cuts.push(if is_deaf { (other, victim) } else { (victim, other) });
            }
        }
        Kind::Bridge => {
            let (one_side, other_side) = others.split_at(others.len() / 2);
            for one in one_side {
                for other in other_side {
                    cuts.extend([(*one, *other), (*other, *one)]);
                }
            }
        }
        Kind::Loss => return NetworkDisturbance::NodeQuality(victim, LinkQuality::lossy(random)),
        _ => return NetworkDisturbance::NodeQuality(victim, LinkQuality::slow(random)),
    }
    NetworkDisturbance::Cuts(cuts)
}

#[cfg(test)]
mod tests {
    use super::*;

    const VICTIM: NodeId = NodeId(2);

    /// Returns the cut links as sorted pairs of sender and receiver.
    fn cuts(kind: Kind, nodes: i32, seed: u64) -> Vec<(i32, i32)> {
        let nodes: Vec<NodeId> = (1..=nodes).map(NodeId).collect();
        match disturbance(kind, VICTIM, &nodes, &mut Rng::from_state(seed)) {
            NetworkDisturbance::Cuts(cuts) => {
                let mut cuts: Vec<_> = cuts.iter().map(|(from, to)| (from.0, to.0)).collect();
                cuts.sort_unstable();
                cuts
            }
            other => panic!("{kind:?} is {other:?}"),
        }
    }

    #[test]
    fn a_partition_is_between_the_victim_and_all_others() {
        assert_eq!(cuts(Kind::Partition, 3, 1), [(1, 2), (2, 1), (2, 3), (3, 2)]);
    }

    /// Each direction is cut for some seed, but never both at once.
    #[test]
    fn one_way_is_either_way() {
        let seen: Vec<_> = (0..20).map(|seed| cuts(Kind::Oneway, 3, seed)).collect();
        let (deaf, mute) = (vec![(1, 2), (3, 2)], vec![(2, 1), (2, 3)]);
        assert!(seen.contains(&deaf) && seen.contains(&mute));
        assert!(seen.iter().all(|cuts| *cuts == deaf || *cuts == mute));
    }

    /// The halves cannot reach each other, but both reach the victim.
    #[test]
    fn a_bridge_receives_from_both_halves() {
        let halves = [(1, 4), (1, 5), (3, 4), (3, 5), (4, 1), (4, 3), (5, 1), (5, 3)];
        assert_eq!(cuts(Kind::Bridge, 5, 1), halves);
        assert_eq!(cuts(Kind::Bridge, 3, 1), [(1, 3), (3, 1)]);
    }

    /// Packet loss must not delay packets, which only proxies can do.
    #[test]
    fn loss_holds_nothing() {
        let around = |kind| match disturbance(kind, VICTIM, &[VICTIM], &mut Rng::from_state(1)) {
            NetworkDisturbance::NodeQuality(VICTIM, quality) => quality,
            other => panic!("{kind:?} is {other:?}"),
        };
        let (lossy, slow) = (around(Kind::Loss), around(Kind::Delay));
        assert!(lossy.loss_percent > 0 && lossy.delay.is_zero());
        assert!(slow.loss_percent == 0 && !slow.delay.is_zero());
    }
}
