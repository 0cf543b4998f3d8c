//! The throttled replicas of a topic (KIP-73).

use std::collections::BTreeSet;

use milena_protocol::ids::{NodeId, PartitionIndex};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ThrottledPartitions {
    #[default]
    Nothing,
    /// All partitions, including later ones.
    Everything,
    These(BTreeSet<PartitionIndex>),
}

impl ThrottledPartitions {
    /// Parses `leader.replication.throttled.replicas` or `follower.replication.throttled.replicas`
    /// for one broker: `*`, or comma-separated pairs `partition:broker`. Malformed parts are
    /// ignored; the controller rejects such values.
    pub fn from_config(node: NodeId, list: &str) -> Self {
        if list.trim() == "*" {
            return Self::Everything;
        }
        let of_node = |pair: &str| {
            let (index, broker) = pair.trim().split_once(':')?;
            let is_it = broker.parse() == Ok(node.0);
            index.parse().ok().filter(|_| is_it).map(PartitionIndex)
        };
        let these: BTreeSet<_> = list.split(',').filter_map(of_node).collect();
        if these.is_empty() { Self::Nothing } else { Self::These(these) }
    }

    pub fn contains(&self, index: PartitionIndex) -> bool {
        match self {
            Self::Nothing => false,
            Self::Everything => true,
            Self::These(these) => these.contains(&index),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_throttles_the_named_replicas_of_this_broker() {
        let named = |list: &str| {
            let throttled = ThrottledPartitions::from_config(NodeId(2), list);
            (0..4).filter(|index| throttled.contains(PartitionIndex(*index))).collect::<Vec<_>>()
        };
        assert_eq!(named("0:1,0:2,1:1, 3:2"), [0, 3]);
        assert_eq!(named("*"), [0, 1, 2, 3]);
        assert!(named("").is_empty());
        assert!(named("1:22,2,:,x:2,2:").is_empty());
        assert_eq!(
            ThrottledPartitions::from_config(NodeId(2), "0:1"),
            ThrottledPartitions::Nothing
        );
    }
}
