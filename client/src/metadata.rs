//! A client's view of a cluster: brokers, topics and leaders. It is an immutable snapshot; each
//! update creates a new one.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_protocol::api::metadata::{MetadataPartition, MetadataResponse, MetadataTopic};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, PartitionIndex, Uuid};

/// The metadata of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// The broker's node id.
    pub node_id: NodeId,
    /// The advertised address, as `HOST:PORT`.
    pub address: String,
    /// The broker's rack, if one is configured.
    pub rack: Option<String>,
}

/// The metadata of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The partition index.
    pub index: PartitionIndex,
    /// The leader; `None` while there is none.
    pub leader: Option<NodeId>,
    /// The leader's epoch; −1 if the broker does not report it.
    pub leader_epoch: LeaderEpoch,
    /// The brokers that have a replica, the preferred leader first.
    pub replicas: Vec<NodeId>,
    /// The replicas that are in sync.
    pub isr: Vec<NodeId>,
    /// The replicas that are offline.
    pub offline: Vec<NodeId>,
}

/// The metadata of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// The topic name.
    pub name: Arc<str>,
    /// The topic id; zero if the broker does not report it.
    pub id: Uuid,
    /// Whether it is an internal topic of the broker.
    pub is_internal: bool,
    /// The partitions, ordered by index and without gaps.
    pub partitions: Vec<Partition>,
}

/// A snapshot of a cluster's metadata.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Metadata {
    /// The cluster's id.
    pub cluster_id: Option<String>,
    /// The broker that the metadata names as controller. In Kafka 4, any broker forwards requests
    /// to the controller.
    pub controller: Option<NodeId>,
    /// The brokers, by node id.
    pub brokers: BTreeMap<NodeId, Broker>,
    /// The known topics, by name.
    pub topics: BTreeMap<Arc<str>, Arc<Topic>>,
    /// Topics that were requested and cannot be used now, with the error.
    pub troubles: BTreeMap<Arc<str>, ErrorCode>,
}

impl Metadata {
    /// Looks up a topic by name.
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name)
    }

    /// Returns the leader of a partition and its epoch, if both are known.
    pub fn leader(&self, topic: &str, partition: PartitionIndex) -> Option<(NodeId, LeaderEpoch)> {
        let index = usize::try_from(partition.0).ok()?;
        let partition = self.topic(topic)?.partitions.get(index)?;
        Some((partition.leader?, partition.leader_epoch))
    }

    /// Returns a copy updated with a response. Its brokers replace all known brokers, and its
    /// topics replace those of the same name.
    #[must_use]
    pub fn learn(&self, response: &MetadataResponse) -> Self {
        let mut learned = self.clone();
        learned.cluster_id = response.cluster_id.as_ref().map(ToString::to_string);
        learned.controller = known(response.controller_id);
        learned.brokers = response
            .brokers
            .iter()
            .map(|broker| {
                let address = host_and_port(&broker.host, broker.port);
                let rack = broker.rack.as_ref().map(ToString::to_string);
                (broker.node_id, Broker { node_id: broker.node_id, address, rack })
            })
            .collect();
        for topic in &response.topics {
            learned.learn_topic(topic);
        }
        learned
    }

    fn learn_topic(&mut self, response: &MetadataTopic) {
        let Some(name) = &response.name else {
            return;
        };
        let name: Arc<str> = name.as_str().into();
        let mut partitions: Vec<Partition> = response.partitions.iter().map(partition).collect();
        partitions.sort_by_key(|partition| partition.index);
        let dense = (0..).zip(&partitions).all(|(index, partition)| partition.index.0 == index);
        if !response.error_code.is_none() || !dense {
            let code = if response.error_code.is_none() {
                ErrorCode::LEADER_NOT_AVAILABLE
            } else {
                response.error_code
            };
            self.topics.remove(&name);
            self.troubles.insert(name, code);
            return;
        }
        self.troubles.remove(&name);
        let is_internal = response.is_internal;
        let topic =
            Topic { name: Arc::clone(&name), id: response.topic_id, is_internal, partitions };
        self.topics.insert(name, Arc::new(topic));
    }
}

fn partition(response: &MetadataPartition) -> Partition {
    Partition {
        index: response.partition_index,
        leader: known(response.leader_id),
        leader_epoch: response.leader_epoch,
        replicas: response.replica_nodes.clone(),
        isr: response.isr_nodes.clone(),
        offline: response.offline_replicas.clone(),
    }
}

fn known(node: NodeId) -> Option<NodeId> {
    (node.0 >= 0).then_some(node)
}

/// Formats an address for dialling, with IPv6 addresses in brackets.
pub fn host_and_port(host: &str, port: i32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

#[cfg(test)]
mod tests {
    use milena_protocol::api::metadata::MetadataBroker;

    use super::*;

    fn respond(topic: &str, code: ErrorCode, partitions: &[(i32, i32)]) -> MetadataResponse {
        let partition = |(index, leader): &(i32, i32)| MetadataPartition {
            partition_index: PartitionIndex(*index),
            leader_id: NodeId(*leader),
            ..Default::default()
        };
        MetadataResponse {
            brokers: vec![MetadataBroker {
                node_id: NodeId(7),
                host: "::1".into(),
                port: 9092,
                rack: None,
            }],
            topics: vec![MetadataTopic {
                error_code: code,
                name: Some(topic.into()),
                partitions: partitions.iter().map(partition).collect(),
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    /// Records must not go to a former leader or a deleted topic.
    #[test]
    fn newer_responses_replace_older_ones() {
        let none = ErrorCode::NONE;
        let first = Metadata::default().learn(&respond("a", none, &[(1, 7), (0, -1)]));
        assert_eq!(first.leader("a", PartitionIndex(1)).map(|leader| leader.0), Some(NodeId(7)));
        assert_eq!(first.leader("a", PartitionIndex(0)), None, "it has no leader now");
        assert_eq!(first.leader("a", PartitionIndex(2)), None, "there is no such partition");
        assert_eq!(first.brokers[&NodeId(7)].address, "[::1]:9092");
        let other = first.learn(&respond("b", none, &[(0, 7)]));
        assert!(other.topic("a").is_some() && other.topic("b").is_some());
        let gone = other.learn(&respond("a", ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, &[]));
        assert!(gone.topic("a").is_none() && gone.topic("b").is_some());
        assert_eq!(gone.troubles["a"], ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    }

    /// With gaps, a partition would be looked up under another partition's index.
    #[test]
    fn a_response_with_gaps_is_not_used() {
        let learned = Metadata::default().learn(&respond("a", ErrorCode::NONE, &[(0, 7), (2, 7)]));
        assert!(learned.topic("a").is_none());
    }
}
