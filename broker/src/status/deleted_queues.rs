//! Logs the unfinished records of the queues that end with their topic or their share group.
//!
//! They are counted before the deletion, which removes the log or the state. The count is best
//! effort, so that a failed node cannot prevent a deletion.

use std::time::Duration;

use futures_util::future::join_all;
use milena_coordinators::group::{GroupRequest, SharePartitions};
use milena_coordinators::share::coordinator::TOPIC;
use milena_protocol::api::list_groups::ListGroupsRequest;
use milena_protocol::codec::Text;
use milena_protocol::ids::Uuid;
use tokio::time::timeout;

use super::offset_ranges::OffsetRanges;
use super::share_lag::{done_offset, lag, summaries};
use crate::broker::Broker;
use crate::request_steps::groups::call_group_coordinator;

const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

/// Each queue's group, topic and number of unfinished records.
#[derive(Default)]
pub struct UnfinishedQueues(Vec<(Text, Text, i64)>);

impl UnfinishedQueues {
    /// Counts the queues of a group that this broker coordinates.
    pub async fn of_group(broker: &Broker, group: &Text) -> Self {
        let mut found = Self::default();
        let count = async {
            let request = GroupRequest::SharePartitions(group.clone());
            let known = call_group_coordinator::<SharePartitions>(broker, group, request).await;
            for (topic_id, _) in known.unwrap_or_default().0 {
                found.count(broker, group, topic_id).await;
            }
        };
        let _ = timeout(COUNT_TIMEOUT, count).await;
        found
    }

    /// Counts the queues of all share groups in these topics.
    pub async fn of_topics(broker: &Broker, topics: &[Uuid]) -> Self {
        let (image, mut found) = (broker.metadata.image_owned(), Self::default());
        if topics.is_empty() || image.topic(TOPIC).is_none() {
            return found;
        }
        let request =
            ListGroupsRequest { types_filter: vec!["share".into()], ..Default::default() };
        let mut lists = Vec::new();
        for node in image.brokers().filter(|it| !it.fenced) {
            lists
                .push(timeout(RESPONSE_TIMEOUT, broker.peers.questions.send(node.id, &request, 5)));
        }
        let count = async {
            for list in join_all(lists).await {
                for group in list.ok().flatten().unwrap_or_default().groups {
                    for topic_id in topics {
                        found.count(broker, &group.group_id, *topic_id).await;
                    }
                }
            }
        };
        let _ = timeout(COUNT_TIMEOUT, count).await;
        found
    }

    /// Logs the queues of a deleted topic, or all of a deleted group.
    pub fn log(&self, deleted_topic: Option<&Text>) {
        for (group, topic, records) in &self.0 {
            if deleted_topic.is_none_or(|deleted| deleted == topic) {
                warn!(%group, %topic, %records, "a queue was deleted with unfinished records");
            }
        }
    }

    async fn count(&mut self, broker: &Broker, group: &Text, topic_id: Uuid) {
        let image = broker.metadata.image_owned();
        let Some(topic) = image.topic_by_id(topic_id) else { return };
        let partitions: Vec<_> = topic.partitions().map(|(index, _)| index).collect();
        let stored = summaries(broker, group, topic, &partitions).await;
        let (mut started, mut positions) = (Vec::new(), Vec::new());
        for (index, stored) in partitions.into_iter().zip(stored) {
            if let Some(done) = stored.and_then(done_offset) {
                started.push((topic.name().to_string(), index));
                positions.push(done);
            }
        }
        let ranges = OffsetRanges::at_leaders(broker, started.clone(), RESPONSE_TIMEOUT).await;
        let lags = started.iter().zip(positions);
        let records: i64 = lags.filter_map(|(at, done)| Some(lag(done, *ranges.get(at)?))).sum();
        if records > 0 {
            self.0.push((group.clone(), topic.name().clone(), records));
        }
    }
}
