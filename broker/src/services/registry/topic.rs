//! Where the topic `_schemas` is, and its creation.

use std::time::Duration;

use milena_cluster::configs::TopicTiering;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::{LeaderEpoch, NodeId, PartitionIndex, Uuid};
use milena_protocol::record::Compression;
use milena_schemas::topic::TOPIC;

use super::service::SchemaRegistry;
use crate::coordinators::InternalTopic;

pub(super) const PARTITION: PartitionIndex = PartitionIndex(0);
pub(super) const NO_LEADER: &str = "the topic has no leader";
/// How long a new topic may take to appear in this node's metadata.
const CREATION_TIMEOUT: Duration = Duration::from_secs(2);

/// What the metadata says about the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Placement {
    pub topic_id: Uuid,
    /// `None` also if it is fenced.
    pub leader: Option<NodeId>,
    pub epoch: LeaderEpoch,
}

impl Placement {
    /// Returns `None` if there is no topic.
    pub fn of(image: &MetadataImage) -> Option<Self> {
        let topic = image.topic(TOPIC)?;
        let partition = topic.partition(PARTITION)?;
        let leader = Some(partition.leader).filter(|leader| image.is_live(*leader));
        Some(Self { topic_id: topic.id(), leader, epoch: partition.leader_epoch })
    }
}

/// Returns why nothing may be written, if the topic has further partitions.
pub(super) fn excess_partitions(image: &MetadataImage) -> Option<String> {
    let count = image.topic(TOPIC).map(|topic| topic.partition_count()).filter(|it| *it > 1)?;
    Some(format!(
        "{TOPIC} has {count} partitions and only the first is read, so ids could be assigned \
         twice; copy its records to a new topic {TOPIC} with one partition"
    ))
}

impl SchemaRegistry {
    pub(super) fn placement(&self) -> Option<Placement> {
        Placement::of(&self.resources.metadata.image())
    }

    /// Awaits work that is pointless once the topic has another placement; `None` if it has.
    pub(super) async fn while_placed<T>(
        &self,
        placement: Option<Placement>,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            () = self.resources.metadata.until(|image| Placement::of(image) != placement) => None,
        }
    }

    pub(super) async fn create_topic(&self) -> Result<(), String> {
        let mut configs = vec![
            ("cleanup.policy", "compact"),
            ("flush.messages", "1"),
            ("min.insync.replicas", "2"),
            ("retention.bytes", "-1"),
            ("retention.ms", "-1"),
            ("unclean.leader.election.enable", "false"),
        ];
        if TopicTiering::has_bucket(&self.resources.metadata.image()) {
            // The records also stay on the disks, so that a start does not depend on the bucket.
            configs.extend([("remote.storage.enable", "true"), ("local.retention.ms", "-1")]);
        }
        let topic = InternalTopic {
            name: TOPIC,
            partitions: 1,
            replication_factor: self.replication_factor,
            configs: configs.into_iter().map(|(key, value)| (key, value.to_owned())).collect(),
            compression: Compression::None,
            commit_timeout: CREATION_TIMEOUT,
        };
        let created = topic.ensure(&self.resources).await;
        created.map(drop).map_err(|_| "the controller has not created the topic".to_owned())
    }
}
