//! Records that replicas have lost, and partitions that are unavailable because of it.

use std::collections::BTreeMap;

use milena_protocol::ids::NodeId;
use serde::{Deserialize, Serialize};

use super::catalog::{LOST_RECORDS, WAITING_FOR_REPLICAS};
use super::finding::{AffectedItems, Finding};

/// A node's report on its own replicas, by partition name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicaLosses {
    /// Losses that no operator has acknowledged, with their offsets and the report's path.
    pub lost: BTreeMap<String, String>,
    /// Partitions that wait for the logs of these brokers before any replica leads.
    pub waiting: BTreeMap<String, Vec<i32>>,
    /// The number of replicas that may lack records and have not caught up.
    pub incomplete: usize,
}

/// The losses of all nodes. An entry is `None` if the caller is not authorized to see the topic.
#[derive(Debug, Default)]
pub(super) struct ClusterLosses {
    lost: Vec<Option<String>>,
    waiting: Vec<Option<String>>,
}

impl ClusterLosses {
    pub(super) fn add(
        &mut self,
        node: NodeId,
        losses: &ReplicaLosses,
        may_know_topic: impl Fn(&str) -> bool,
    ) {
        let describe = |partition: &str, what: &str| {
            let topic = partition.rsplit_once('-').map_or(partition, |(topic, _)| topic);
            may_know_topic(topic).then(|| format!("{partition} on node {node}: {what}"))
        };
        self.lost.extend(losses.lost.iter().map(|(name, loss)| describe(name, loss)));
        self.waiting.extend(losses.waiting.iter().map(|(name, brokers)| {
            let brokers: Vec<String> = brokers.iter().map(ToString::to_string).collect();
            describe(name, &format!("waits for broker {}", brokers.join(", ")))
        }));
    }

    pub(super) fn findings(self) -> [Finding; 2] {
        [
            AffectedItems::from_iter(self.lost).into_finding(&LOST_RECORDS),
            AffectedItems::from_iter(self.waiting).into_finding(&WAITING_FOR_REPLICAS),
        ]
    }
}
