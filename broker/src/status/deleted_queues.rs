//! Logs the unfinished records of the queues that end with their topic or their share group.
//!
//! The count is best effort, so that a failed node cannot prevent a deletion.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use milena_cluster::metadata::image::TopicImage;
use milena_coordinators::share::coordinator::TOPIC;
use milena_coordinators::share::state::ShareStateSummary;
use milena_protocol::api::list_groups::ListGroupsRequest;
use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use tokio::time::timeout;

use super::offset_ranges::OffsetRanges;
use super::share_lag::{done_offset, lag, summaries};
use crate::broker::Broker;

const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

type DeletedStates = Vec<(TopicIdPartition, ShareStateSummary)>;

/// Returns the observer of states that are deleted, by a request or because their group expires.
/// The broker is set later, because it contains the coordinators that call the observer.
pub fn state_observer(
    broker: Arc<OnceLock<Weak<Broker>>>,
) -> Arc<impl Fn(Text, DeletedStates) -> BoxFuture<'static, ()>> {
    Arc::new(move |group: Text, states: DeletedStates| {
        let broker = broker.get().and_then(Weak::upgrade);
        async move {
            let Some(broker) = broker else { return };
            let _ = timeout(COUNT_TIMEOUT, log_states(&broker, &group, states)).await;
        }
        .boxed()
    })
}

async fn log_states(broker: &Broker, group: &Text, states: DeletedStates) {
    let image = broker.metadata.image_owned();
    let of_topics: Vec<_> = states.chunk_by(|a, b| a.0.topic_id == b.0.topic_id).collect();
    for of_topic in of_topics {
        let Some(topic) = image.topic_by_id(of_topic[0].0.topic_id) else { continue };
        let stored = of_topic.iter().map(|it| (it.0.partition, Some(it.1))).collect();
        log(group, topic.name(), count_unfinished(broker, topic, stored).await);
    }
}

/// Each queue's group, topic and number of unfinished records.
#[derive(Default)]
pub struct UnfinishedQueues(Vec<(Text, Text, i64)>);

impl UnfinishedQueues {
    /// Counts the queues of all share groups in these topics, before the deletion removes the logs.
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

    /// Logs the queues of a deleted topic.
    pub fn log(&self, deleted: &Text) {
        for (group, topic, records) in self.0.iter().filter(|it| it.1 == *deleted) {
            log(group, topic, *records);
        }
    }

    async fn count(&mut self, broker: &Broker, group: &Text, topic_id: Uuid) {
        let image = broker.metadata.image_owned();
        let Some(topic) = image.topic_by_id(topic_id) else { return };
        let partitions: Vec<_> = topic.partitions().map(|(index, _)| index).collect();
        let stored = summaries(broker, group, topic, &partitions).await;
        let stored = partitions.into_iter().zip(stored).collect();
        let records = count_unfinished(broker, topic, stored).await;
        self.0.push((group.clone(), topic.name().clone(), records));
    }
}

async fn count_unfinished(
    broker: &Broker,
    topic: &TopicImage,
    stored: Vec<(PartitionIndex, Option<ShareStateSummary>)>,
) -> i64 {
    let (mut started, mut positions) = (Vec::new(), Vec::new());
    for (index, stored) in stored {
        if let Some(done) = stored.and_then(done_offset) {
            started.push((topic.name().to_string(), index));
            positions.push(done);
        }
    }
    let ranges = OffsetRanges::at_leaders(broker, started.clone(), RESPONSE_TIMEOUT).await;
    let lags = started.iter().zip(positions);
    lags.filter_map(|(at, done)| Some(lag(done, *ranges.get(at)?))).sum()
}

fn log(group: &Text, topic: &Text, records: i64) {
    if records > 0 {
        warn!(%group, %topic, %records, "a queue was deleted with unfinished records");
    }
}
