//! Registers source partitions with the coordinator of [`SCHEDULE_GROUP`].
//!
//! A state may be used only while the group lists its partition. Any other is left from before the
//! topic was deleted and restored, and would finish new records.

use std::collections::BTreeSet;

use milena_client::error::{ClientError, Refused};
use milena_cluster::configs::queues::SCHEDULE_GROUP;
use milena_protocol::api::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use milena_protocol::api::share_group_heartbeat::ShareGroupHeartbeatRequest;
use milena_protocol::codec::Text;
use milena_protocol::ids::NodeId;
use milena_protocol::partition::TopicIdPartition;
use milena_replication::peers::BrokerConnector;
use tokio::sync::Mutex;
use tokio::time::Instant;

pub(super) struct ScheduleGroup {
    pub(super) member: Text,
    network: BrokerConnector,
    /// Shared by the tasks that start together.
    listing: Mutex<Listing>,
}

#[derive(Default)]
struct Listing {
    requested_at: Option<Instant>,
    partitions: BTreeSet<TopicIdPartition>,
    /// The topics that were subscribed to since then.
    subscribed: BTreeSet<Text>,
}

impl ScheduleGroup {
    pub(super) fn new(node: NodeId, network: BrokerConnector) -> Self {
        Self { member: format!("broker-{node}").into(), network, listing: Mutex::default() }
    }

    /// Returns whether the group lists the partition. If not, requests that.
    pub(super) async fn register(
        &self,
        topic: &Text,
        partition: TopicIdPartition,
    ) -> Result<bool, ClientError> {
        let called_at = Instant::now();
        let mut listing = self.listing.lock().await;
        if listing.requested_at < Some(called_at) {
            *listing = self.list().await?;
        }
        let is_listed = listing.partitions.contains(&partition);
        if !is_listed && listing.subscribed.insert(topic.clone()) {
            self.subscribe(topic).await?;
        }
        Ok(is_listed)
    }

    /// Ignores the errors of single partitions, which must not stop the others.
    async fn list(&self) -> Result<Listing, ClientError> {
        let client = self.network.client().await?;
        let (_, coordinator) = client.coordinator(SCHEDULE_GROUP).await?;
        let group_id = Text::from_static(SCHEDULE_GROUP);
        let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id, topics: None }];
        // In this form, the response waits for no partition leader.
        let request = DescribeShareGroupOffsetsRequest { groups, max_ranges_bytes: 1 };
        let mut listing = Listing { requested_at: Some(Instant::now()), ..Listing::default() };
        let response = coordinator.ask(&request).await?;
        for topic in response.groups.iter().flat_map(|group| &group.topics) {
            let indexes = topic.partitions.iter().map(|it| it.partition_index);
            listing.partitions.extend(indexes.map(|it| TopicIdPartition::new(topic.topic_id, it)));
        }
        Ok(listing)
    }

    /// Joins and leaves the group, for which its coordinator creates the topic's missing states.
    async fn subscribe(&self, topic: &Text) -> Result<(), ClientError> {
        let client = self.network.client().await?;
        let (_, coordinator) = client.coordinator(SCHEDULE_GROUP).await?;
        for (member_epoch, subscribed_topic_names) in [(0, Some(vec![topic.clone()])), (-1, None)] {
            let request = ShareGroupHeartbeatRequest {
                group_id: Text::from_static(SCHEDULE_GROUP),
                member_id: self.member.clone(),
                member_epoch,
                subscribed_topic_names,
                rack_id: None,
            };
            let response = coordinator.ask(&request).await?;
            Refused::check(response.error_code, response.error_message.as_deref())
                .map_err(|rejected| rejected.of(format!("group {SCHEDULE_GROUP}")))?;
        }
        Ok(())
    }
}
