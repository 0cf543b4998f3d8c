//! Connects the planners of [`milena_cluster::placement`] to what the admin client returns.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_client::admin::{DescribedBroker, Reassignment};
use milena_client::metadata::Topic;
use milena_cluster::metadata::image::PartitionImage;
use milena_cluster::placement::{
    BrokerState, ClusterSnapshot, MoveError, OngoingReassignment, PartitionPlacement, PlacementGoal,
};
use milena_protocol::codec::Text;
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_protocol::partition::TopicPartition;
use milena_reports::format::counts::counted;
use milena_reports::format::node_ids::join_ids;

/// Builds a snapshot from described brokers and topics, and the reassignments in progress.
pub fn build_snapshot(
    brokers: &[DescribedBroker],
    topics: &[Arc<Topic>],
    moving: &[Reassignment],
) -> ClusterSnapshot {
    let brokers = brokers.iter().map(|broker| BrokerState {
        id: broker.node_id,
        rack: broker.rack.as_deref().map(Text::from),
        is_live: !broker.is_fenced,
    });
    let moving: BTreeMap<_, _> =
        moving.iter().map(|one| ((one.topic.as_str(), one.partition), one)).collect();
    let mut partitions = Vec::new();
    for topic in topics {
        let name = Text::from(&*topic.name);
        for partition in &topic.partitions {
            let ongoing = moving.get(&(&*topic.name, partition.index));
            partitions.push(PartitionPlacement {
                id: TopicPartition::new(name.clone(), partition.index),
                leader: partition.leader,
                replicas: partition.replicas.clone(),
                isr: partition.isr.clone(),
                reassignment: ongoing.map(|one| OngoingReassignment {
                    target: one.target(),
                    adding: one.adding.clone(),
                }),
            });
        }
    }
    ClusterSnapshot { brokers: brokers.collect(), partitions, avoided: Vec::new() }
}

/// Builds the goal of [`ClusterSnapshot::move_to`].
pub fn move_goal(
    snapshot: &ClusterSnapshot,
    topic: &str,
    partition: Option<PartitionIndex>,
    nodes: &[NodeId],
) -> Result<PlacementGoal, String> {
    snapshot.move_to(topic, partition, nodes).map_err(|error| match error {
        MoveError::NotLive(missed) => {
            let live = join_ids(&snapshot.live_brokers().collect::<Vec<_>>());
            format!("broker {missed} is not running; the live brokers are {live}")
        }
        MoveError::TooFewBrokers { partition: found, replicas: count } => format!(
            "{found} has {}: specify that many brokers, or change the replication factor first \
             with `milena topic alter {topic} --replicas COUNT`",
            counted(count, "replica")
        ),
        MoveError::UnknownPartition => {
            let what =
                partition.map_or_else(String::new, |index| format!(" with partition {index}"));
            format!("there is no topic {topic}{what}")
        }
    })
}

/// The reassignment of a partition in the metadata.
pub fn reassignment(topic: &str, index: PartitionIndex, one: &PartitionImage) -> Reassignment {
    Reassignment {
        topic: topic.to_owned(),
        partition: index,
        replicas: one.replicas.clone(),
        adding: one.adding_replicas.clone(),
        removing: one.removing_replicas.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_impossible_move_is_explained() {
        let replicas = vec![NodeId(1), NodeId(2)];
        let brokers =
            [1, 2, 3].map(|id| BrokerState { id: NodeId(id), rack: None, is_live: id < 3 });
        let partition = PartitionPlacement {
            id: TopicPartition::new("t", PartitionIndex(0)),
            leader: Some(NodeId(1)),
            isr: replicas.clone(),
            replicas,
            reassignment: None,
        };
        let snapshot = ClusterSnapshot {
            brokers: brokers.to_vec(),
            partitions: vec![partition],
            avoided: Vec::new(),
        };
        let error = |index, node| {
            move_goal(&snapshot, "t", Some(PartitionIndex(index)), &[NodeId(node)]).unwrap_err()
        };
        assert!(error(0, 1).contains("t-0 has 2 replicas"));
        assert!(error(0, 3).contains("the live brokers are 1, 2"));
        assert!(error(7, 1).contains("no topic t with partition 7"));
    }
}
