//! Selects the replica that a consumer should read from (KIP-392).

use milena_protocol::codec::Text;
use milena_protocol::ids::{NodeId, Offset};

use crate::time::MonotonicTime;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadReplica {
    pub node: NodeId,
    pub rack: Option<Text>,
    pub end_offset: Offset,
    pub caught_up_at: Option<MonotonicTime>,
}

/// Kafka's `RackAwareReplicaSelector`: the leader if it is in the consumer's rack or no follower
/// is, else the most caught-up follower in that rack. None stands for the leader.
///
/// `followers` are the in-sync followers that have the consumer's offset.
pub fn rack_aware(
    consumer: &str,
    leader: Option<&str>,
    followers: &[ReadReplica],
) -> Option<NodeId> {
    if consumer.is_empty() || leader == Some(consumer) {
        return None;
    }
    let near = followers.iter().filter(|it| it.rack.as_deref() == Some(consumer));
    near.max_by_key(|it| (it.end_offset, it.caught_up_at, it.node)).map(|it| it.node)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(node: i32, rack: &str, end: i64, caught_up_at: u64) -> ReadReplica {
        ReadReplica {
            node: NodeId(node),
            rack: Some(rack.into()),
            end_offset: Offset(end),
            caught_up_at: Some(MonotonicTime(caught_up_at)),
        }
    }

    #[test]
    fn a_consumer_reads_from_the_most_caught_up_replica_in_its_rack() {
        let all = [replica(2, "a", 7, 9), replica(3, "b", 9, 1), replica(4, "b", 9, 2)];
        assert_eq!(rack_aware("b", Some("a"), &all), Some(NodeId(4)));
        assert_eq!(rack_aware("a", None, &all), Some(NodeId(2)));
        assert_eq!(rack_aware("b", Some("b"), &all), None, "the leader is in the same rack");
        assert_eq!(rack_aware("c", Some("a"), &all), None, "no replica is in the rack");
        assert_eq!(rack_aware("", Some("a"), &all), None, "the consumer has no rack");
    }
}
