//! Collects the backlogs of the share groups that this broker coordinates, for a scrape.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use milena_cluster::metadata::image::TopicImage;
use milena_coordinators::group::{GroupRequest, SharePartitions};
use milena_coordinators::share::letter_route::dead_letter_topic;
use milena_protocol::ids::NodeId;
use milena_reports::queue::{BacklogQuery, PartitionBacklog};
use milena_reports::status::query_over;
use milena_runtime::telemetry::scrape::state::{GroupState, GroupsState, QueueState};
use tokio::time::{Instant, timeout_at};

use super::offset_ranges::OffsetRanges;
use super::share_backlog::backlogs;
use crate::broker::Broker;
use crate::request_steps::groups::call_group_coordinator;

/// The time limit for a group, and the time after which no further one is begun.
const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_CONCURRENT: usize = 32;

/// Adds the queues to the groups, and counts what it leaves out.
pub(super) async fn add_queues(broker: &Broker, state: &mut GroupsState) {
    if broker.metadata.image().topic(broker.share.coordinators.topic()).is_none() {
        return;
    }
    let (began_at, mut pending) = (Instant::now(), Vec::new());
    // A share group has no committed offsets.
    for group in state.groups.iter_mut().filter(|it| it.partitions.is_empty()) {
        pending.push(add_to_group(broker, group, began_at));
    }
    let left_out: Vec<_> = stream::iter(pending).buffer_unordered(MAX_CONCURRENT).collect().await;
    state.rows_left_out += left_out.into_iter().sum::<usize>();
    let all = state.groups.iter().flat_map(|it| &it.queues).flat_map(|it| &it.partitions);
    state.ages_left_out += all.filter(|it| it.oldest_due_ms.is_none()).count();
}

/// Returns the number of rows that it has left out.
async fn add_to_group(broker: &Broker, state: &mut GroupState, began_at: Instant) -> usize {
    let (group, deadline) = (state.group.as_str(), Instant::now() + TIMEOUT);
    if began_at.elapsed() >= TIMEOUT {
        return 1;
    }
    let request = GroupRequest::SharePartitions(group.into());
    let known = call_group_coordinator::<SharePartitions>(broker, group, request);
    let Ok(known) = timeout_at(deadline, known).await else { return 1 };
    let (image, mut queries, mut expected) = (broker.metadata.image_owned(), Vec::new(), 0);
    for (id, _) in known.unwrap_or_default().0 {
        let Some(topic) = image.topic_by_id(id) else { continue };
        expected += topic.partitions().len();
        queries.push(query_leaders(broker, topic, group, deadline));
    }
    let letters = dead_letter_topic(&broker.resolver(&image), group);
    let letters = letters.and_then(|name| image.topic(&name)).map(|topic| &**topic);
    (state.queues, state.dead_letters) =
        tokio::join!(join_all(queries), count_records(broker, letters));
    expected.saturating_sub(state.queues.iter().map(|it| it.partitions.len()).sum())
}

async fn query_leaders(
    broker: &Broker,
    topic: &TopicImage,
    group: &str,
    deadline: Instant,
) -> QueueState {
    let query = &BacklogQuery(format!("{} {group}", topic.name()));
    let leaders: BTreeSet<NodeId> = topic.partitions().map(|(_, it)| it.leader).collect();
    let mut requests = Vec::new();
    for leader in leaders.into_iter().filter(|leader| *leader != NodeId::NONE) {
        requests.push(timeout_at(deadline, async move {
            if leader == broker.node_id {
                return Some(backlogs(broker, topic.name(), group).await);
            }
            let connection = broker.peers.questions.connection(leader).await?;
            query_over(&connection, leader, query).await.ok()?
        }));
    }
    let found = join_all(requests).await.into_iter().flatten().flatten().flatten();
    // Two brokers may report a partition while its leader changes.
    let found: BTreeMap<i32, PartitionBacklog> = found.map(|it| (it.partition, it)).collect();
    QueueState { topic: topic.name().to_string(), partitions: found.into_values().collect() }
}

/// Returns `None` unless every partition is counted, because a lower sum would then rise again.
async fn count_records(broker: &Broker, topic: Option<&TopicImage>) -> Option<(String, i64)> {
    let (name, count) = (topic?.name().to_string(), topic?.partitions().len());
    let partitions = topic?.partitions().map(|(index, _)| (name.clone(), index)).collect();
    let ranges = OffsetRanges::at_leaders(broker, partitions, TIMEOUT).await;
    (ranges.len() == count).then(|| (name, ranges.values().map(|it| it.end.0 - it.first.0).sum()))
}
