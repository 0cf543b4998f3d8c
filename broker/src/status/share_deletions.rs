//! Finds the records that are deleted or lost while their share group has no workers.
//!
//! Only the group's coordinator knows its partitions, and only their leaders count and store a
//! deletion. So the coordinator queries a leader that should load the group's state, or
//! report its stored losses.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::metadata::image::TopicImage;
use milena_coordinators::group::{GroupRequest, Reply, SharePartitions};
use milena_coordinators::losses::is_recent;
use milena_coordinators::share::coordinator::TOPIC;
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::codec::Text;
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_reports::queue::QueueQuery;
use milena_reports::status::query_over;
use tokio::time::timeout;

use super::offset_ranges::OffsetRanges;
use super::share_lag::summaries;
use crate::broker::Broker;
use crate::request_steps::groups;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The time limit for all groups.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Checks the share groups that this broker coordinates. The next call repeats what fails.
pub(super) async fn find_deletions(broker: &Broker) {
    if broker.metadata.image().topic(TOPIC).is_none() {
        return;
    }
    let search = async {
        for shard in broker.coordinators.groups.loaded() {
            let request = GroupRequest::List { states: Vec::new(), types: vec!["share".into()] };
            let Ok(Reply::List(listed)) = shard.call(request).await else { continue };
            for group in listed {
                check_group(broker, &group.group_id).await;
            }
        }
    };
    let _ = timeout(SEARCH_TIMEOUT, search).await;
}

async fn check_group(broker: &Broker, group: &Text) {
    let request = GroupRequest::SharePartitions(group.clone());
    let known = groups::call_group_coordinator::<SharePartitions>(broker, group, request).await;
    let image = broker.metadata.image_owned();
    for (topic_id, partitions) in known.unwrap_or_default().0 {
        let Some(topic) = image.topic_by_id(topic_id) else { continue };
        let name = topic.name().as_str();
        for leader in leaders_to_query(broker, group, topic, partitions).await {
            if leader == broker.node_id {
                count_deletions(broker, name, group).await;
            } else if let Some(connection) = broker.peers.questions.connection(leader).await {
                let query = QueueQuery(format!("{name} {group}"));
                let _ = timeout(RESPONSE_TIMEOUT, query_over(&connection, leader, &query)).await;
            }
        }
    }
}

async fn leaders_to_query(
    broker: &Broker,
    group: &Text,
    topic: &TopicImage,
    partitions: Vec<PartitionIndex>,
) -> BTreeSet<NodeId> {
    let named = |index: &PartitionIndex| (topic.name().to_string(), *index);
    let all = partitions.iter().map(named).collect();
    let ranges = OffsetRanges::of(broker, all, RESPONSE_TIMEOUT).await;
    let stored = summaries(broker, group, topic, &partitions).await;
    let leaders = partitions.iter().zip(stored).filter_map(|(index, stored)| {
        let (found, range) = (topic.partition(*index)?, ranges.get(&named(index))?);
        let (log, stored) = (range.first..range.end, stored?);
        let is_due = stored.needs_load(found.leader_epoch, log, &broker.metadata.image())
            || is_recent(stored.last_loss_at, broker.clock.now());
        is_due.then_some(found.leader)
    });
    leaders.collect()
}

/// Lets a group's share partitions on this broker count the records that were deleted.
pub async fn count_deletions(broker: &Broker, topic: &str, group: &str) {
    let image = broker.metadata.image_owned();
    let Some(topic) = image.topic(topic) else { return };
    let mut counts = Vec::new();
    for (partition, _) in topic.partitions() {
        let Ok(led) = broker.replicas.leading(&topic.id(), partition) else { continue };
        let key = SharePartitionKey { group: group.into(), topic_id: topic.id(), partition };
        counts.push(broker.share.partitions.count_deletions(key, led));
    }
    let _ = timeout(RESPONSE_TIMEOUT, join_all(counts)).await;
}
