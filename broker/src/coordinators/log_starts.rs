//! Finds out where the logs start in which a group commits. A consumer that retention has overtaken
//! resets its position, and its commit is the last moment at which the gap can be seen.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use milena_cluster::metadata::image::MetadataImage;
use milena_coordinators::group::LogStarts;
use milena_protocol::api::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use milena_protocol::ids::{LeaderEpoch, NodeId, Timestamp};
use milena_protocol::partition::TopicIdPartition;

use super::epoch_ends::EpochEnds;

const EARLIEST: Timestamp = Timestamp(-2);
const VERSION: i16 = 7;
/// The replica id with which ClusterAction is sufficient. Nodes need no permission on topics.
const DEBUGGING_REPLICA: NodeId = NodeId(-2);

impl EpochEnds {
    /// Returns the starts from local replicas, or else from the leaders that respond.
    pub async fn log_starts(&self, partitions: Vec<TopicIdPartition>) -> LogStarts {
        let (image, mut starts) = (self.resources.metadata.image_owned(), LogStarts::new());
        let mut remote: BTreeMap<NodeId, Vec<TopicIdPartition>> = BTreeMap::new();
        for key in partitions {
            let Some(found) = image.partition(key.topic_id, key.partition) else { continue };
            let (leader, is_in_sync) = (found.leader, found.isr.contains(&self.node));
            if let Some(replica) = self.resources.replicas.find(key).filter(|_| is_in_sync) {
                starts.insert(key, replica.reader().offsets().log_start_offset);
            } else if ![NodeId::NONE, self.node].contains(&leader) && !self.silent.contains(leader)
            {
                remote.entry(leader).or_default().push(key);
            }
        }
        let mut requests = Vec::new();
        for (leader, keys) in &remote {
            requests.push(self.silent.wait(*leader, self.request_starts(&image, *leader, keys)));
        }
        starts.extend(join_all(requests).await.into_iter().flatten().flatten());
        starts
    }

    async fn request_starts(
        &self,
        image: &MetadataImage,
        leader: NodeId,
        keys: &[TopicIdPartition],
    ) -> Option<LogStarts> {
        let mut request =
            ListOffsetsRequest { replica_id: DEBUGGING_REPLICA, ..Default::default() };
        for of_topic in keys.chunk_by(|a, b| a.topic_id == b.topic_id) {
            let name = image.topic_by_id(of_topic.first()?.topic_id)?.name().clone();
            let partitions = of_topic.iter().map(|key| ListOffsetsPartition {
                partition_index: key.partition,
                current_leader_epoch: LeaderEpoch::NONE,
                timestamp: EARLIEST,
            });
            request.topics.push(ListOffsetsTopic { name, partitions: partitions.collect() });
        }
        let mut starts = LogStarts::new();
        for topic in self.leaders.send(leader, &request, VERSION).await?.topics {
            let Some(id) = image.topic(&topic.name).map(|it| it.id()) else { continue };
            for found in topic.partitions.iter().filter(|it| it.error_code.is_none()) {
                starts.insert(TopicIdPartition::new(id, found.partition_index), found.offset);
            }
        }
        Some(starts)
    }
}
