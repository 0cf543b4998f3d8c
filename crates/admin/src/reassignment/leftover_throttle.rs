//! The throttle that an interrupted reassignment has left, which a later run removes.
//!
//! Nothing records who has set a throttle, so it is recognized by its form: a partition has listed
//! senders, and one of its replicas is listed only as a receiver. A standing throttle lists the
//! same replicas on both sides, and one that is set ahead of a move names a broker without a
//! replica.

use std::collections::{BTreeMap, BTreeSet};

use milena_client::ClientError;
use milena_client::admin::{Admin, Resource};
use milena_cluster::placement::{ClusterSnapshot, PartitionPlacement, PlacementGoal};
use milena_protocol::ids::NodeId;

use super::throttle::{PreviousSettings, REPLICA_LIST_KEYS, remove_limits, restoring_changes};

const TOPICS_PER_REQUEST: usize = 500;

#[derive(Debug)]
pub(super) struct LeftoverThrottle {
    /// The lists of each affected topic, without the entries that were left.
    topics: BTreeMap<String, PreviousSettings>,
    /// Whether other replicas are throttled too, and so need the brokers' rates.
    has_other_lists: bool,
}

impl LeftoverThrottle {
    /// Finds what an earlier run towards this goal has left. Call it before a new throttle is set.
    pub(super) async fn find(
        admin: &Admin,
        goal: &PlacementGoal,
        seen: &ClusterSnapshot,
    ) -> Result<Option<Self>, ClientError> {
        let mut lists = fetch_lists(admin, seen).await?;
        let mut affected = BTreeSet::new();
        for partition in &seen.partitions {
            let topic = partition.id.topic.as_str();
            if let Some(lists) = lists.get_mut(topic)
                && is_left_over(goal, partition, lists)
            {
                let prefix = format!("{}:", partition.id.partition);
                for list in lists {
                    let kept: Vec<_> =
                        entries(list).filter(|it| !it.starts_with(&prefix)).collect();
                    *list = (!kept.is_empty()).then(|| kept.join(","));
                }
                affected.insert(topic);
            }
        }
        let has_other_lists = lists.values().flatten().any(Option::is_some);
        lists.retain(|topic, _| affected.contains(topic.as_str()));
        Ok((!lists.is_empty()).then_some(Self { topics: lists, has_other_lists }))
    }

    /// Removes the throttle from the topics, and the brokers' rates unless other replicas may need
    /// them. Returns whether it has removed the rates.
    pub(super) async fn remove(&self, admin: &Admin) -> Result<bool, ClientError> {
        // The rates come first, because a later run finds them only through the lists.
        let removes_rates = !self.has_other_lists && admin.reassignments().await?.is_empty();
        if removes_rates {
            let brokers = admin.describe_cluster().await?.brokers;
            for broker in brokers.iter().filter(|broker| !broker.is_fenced) {
                remove_limits(admin, &Resource::Broker(broker.node_id)).await?;
            }
        }
        for (topic, lists) in &self.topics {
            let changes = restoring_changes(REPLICA_LIST_KEYS, lists);
            admin.alter_configs(&Resource::Topic(topic.clone()), &changes, false).await?;
        }
        Ok(removes_rates)
    }
}

/// Returns the lists of senders and receivers of the topics that have one.
async fn fetch_lists(
    admin: &Admin,
    seen: &ClusterSnapshot,
) -> Result<BTreeMap<String, PreviousSettings>, ClientError> {
    let mut names: Vec<&str> = seen.partitions.iter().map(|it| it.id.topic.as_str()).collect();
    names.dedup();
    let mut lists: BTreeMap<String, PreviousSettings> = BTreeMap::new();
    for names in names.chunks(TOPICS_PER_REQUEST) {
        for (side, key) in REPLICA_LIST_KEYS.into_iter().enumerate() {
            for (topic, list) in admin.topics_setting(names, key).await? {
                if !list.is_empty() {
                    lists.entry(topic).or_default()[side] = Some(list);
                }
            }
        }
    }
    Ok(lists)
}

fn entries(list: &Option<String>) -> impl Iterator<Item = &str> {
    list.iter().flat_map(|list| list.split(',')).map(str::trim)
}

fn is_left_over(
    goal: &PlacementGoal,
    partition: &PartitionPlacement,
    [senders, receivers]: &PreviousSettings,
) -> bool {
    let prefix = format!("{}:", partition.id.partition);
    let brokers = |list| -> Vec<NodeId> {
        entries(list).filter_map(|it| it.strip_prefix(&prefix)?.parse().ok()).map(NodeId).collect()
    };
    let (senders, receivers) = (brokers(senders), brokers(receivers));
    let is_selected = match goal {
        PlacementGoal::Replicas(wanted) => wanted.contains_key(&partition.id),
        PlacementGoal::DrainBroker(node) => senders.contains(node),
        PlacementGoal::ReplicationFactor(..) | PlacementGoal::Among(_) => false,
    };
    let is_new_replica = |id: &NodeId| partition.replicas.contains(id) && !senders.contains(id);
    is_selected && !senders.is_empty() && receivers.iter().any(is_new_replica)
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::PartitionIndex;
    use milena_protocol::partition::TopicPartition;

    use super::*;

    #[test]
    fn an_operators_own_throttle_is_not_a_leftover() {
        let partition = PartitionPlacement {
            id: TopicPartition::new("t", PartitionIndex(0)),
            leader: Some(NodeId(1)),
            replicas: vec![NodeId(1), NodeId(2)],
            isr: vec![NodeId(1)],
            reassignment: None,
        };
        let goal = PlacementGoal::Replicas([(partition.id.clone(), vec![NodeId(3)])].into());
        let is_left = |lists: [&str; 2]| {
            is_left_over(&goal, &partition, &lists.map(|list| Some(list.to_owned())))
        };
        assert!(is_left(["7:3, 0:1", "0:2"]));
        for own in [["*", "*"], ["*", "0:2"], ["0:1,0:2"; 2], ["0:1,0:2", "0:3"], ["10:1", "10:2"]]
        {
            assert!(!is_left(own), "{own:?}");
        }
    }
}
