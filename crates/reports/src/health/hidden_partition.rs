//! Degraded partitions of topics that a client may not describe. They are missing from its
//! metadata, so without a broker's report of them the cluster would look healthy to it.

use milena_cluster::metadata::image::PartitionImage;
use milena_protocol::ids::NodeId;
use serde::{Deserialize, Serialize};

use super::partition::PartitionHealth;

/// The replicas of an offline or under-replicated partition, without its name.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct HiddenPartition {
    pub(super) leader: Option<i32>,
    pub(super) replicas: Vec<i32>,
    pub(super) in_sync: Vec<i32>,
    pub(super) adding: Vec<i32>,
}

impl HiddenPartition {
    /// The maximum number in a report.
    pub const LIMIT: usize = 10_000;

    /// Returns `None` if the partition has a leader and all its replicas are in sync.
    pub fn if_degraded(partition: &PartitionImage) -> Option<Self> {
        let health = PartitionHealth::of(partition, 1);
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
        (!health.has_leader || health.is_under_replicated()).then(|| Self {
            leader: health.has_leader.then_some(partition.leader.0),
            replicas: ids(&partition.replicas),
            in_sync: ids(&partition.isr),
            adding: ids(&partition.adding_replicas),
        })
    }
}
