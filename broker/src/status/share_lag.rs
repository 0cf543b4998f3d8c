//! The lag of a share group: the records that it has yet to process, except scheduled ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::configs::queues::{has_key_order, schedule_limit};
use milena_cluster::metadata::image::TopicImage;
use milena_coordinators::share::state::{SharePartitionKey, ShareStateSummary};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Offset, PartitionIndex};
use milena_reports::lag::OffsetRange;
use milena_reports::lag::PartitionLag;
use milena_reports::queue::{QueueQuery, QueueStatus};
use milena_reports::status::query_over;
use tokio::time::timeout;

use super::marker_lag::clear_marker_lags;
use super::offset_ranges::OffsetRanges;
use crate::broker::Broker;

/// The maximum number of concurrent state reads.
const MAX_CONCURRENT: usize = 1000;
/// How long to wait for the offsets from a partition's leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for a leader's report on blocked and scheduled records.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(2);
/// The time limit for finding out which lags are only transaction markers.
const MARKER_TIMEOUT: Duration = Duration::from_secs(1);

/// Reads a group's state in each partition from the share coordinators; `None` where that fails.
pub async fn summaries(
    broker: &Broker,
    group: &Text,
    topic: &TopicImage,
    partitions: &[PartitionIndex],
) -> Vec<Option<ShareStateSummary>> {
    let mut summaries = Vec::with_capacity(partitions.len());
    for chunk in partitions.chunks(MAX_CONCURRENT) {
        let mut reads = Vec::with_capacity(chunk.len());
        for &partition in chunk {
            reads.push(async move {
                let epoch = topic.partition(partition)?.leader_epoch;
                let key =
                    SharePartitionKey { group: group.clone(), topic_id: topic.id(), partition };
                broker.share.states.summary(&key, epoch).await.ok()
            });
        }
        summaries.extend(join_all(reads).await);
    }
    summaries
}

/// Requests the blocked and scheduled records from a topic's leaders, by partition. Sends nothing
/// without key order or delivery times.
pub async fn queues(
    broker: &Broker,
    group: &str,
    topic: &TopicImage,
) -> BTreeMap<i32, QueueStatus> {
    let image = broker.metadata.image_owned();
    if !has_key_order(&image, group) && schedule_limit(&image, topic.name()).is_none() {
        return BTreeMap::new();
    }
    let query = &QueueQuery(format!("{} {group}", topic.name()));
    let leaders: BTreeSet<NodeId> = topic.partitions().map(|(_, it)| it.leader).collect();
    let mut requests = Vec::new();
    for leader in leaders.into_iter().filter(|leader| *leader != NodeId::NONE) {
        requests.push(timeout(QUEUE_TIMEOUT, async move {
            let mut reports = if leader == broker.node_id {
                broker.share.queue_reports(topic.name(), group).await
            } else {
                let connection = broker.peers.questions.connection(leader).await?;
                query_over(&connection, leader, query).await.ok()??
            };
            // A former leader still reports its removals.
            reports.retain(|it| {
                topic.partition(PartitionIndex(it.partition)).is_some_and(|it| it.leader == leader)
            });
            Some(reports)
        }));
    }
    let reports = join_all(requests).await.into_iter().flatten().flatten().flatten();
    reports.map(|report| (report.partition, report.status)).collect()
}

/// Returns the lag in each partition: `None` if the group has no position in it, and an error if
/// its leader does not respond.
pub async fn lags(
    broker: &Broker,
    topic: &TopicImage,
    partitions: &[PartitionIndex],
    summaries: &[Option<ShareStateSummary>],
    queues: &BTreeMap<i32, QueueStatus>,
) -> Vec<Result<Option<i64>, ErrorCode>> {
    let mut positions = Vec::with_capacity(partitions.len());
    for (index, summary) in partitions.iter().zip(summaries) {
        positions
            .push(summary.and_then(done_offset).map(|it| ((topic.name().to_string(), *index), it)));
    }
    let started = positions.iter().flatten().map(|(partition, _)| partition.clone()).collect();
    let ranges = OffsetRanges::at_leaders(broker, started, LEADER_TIMEOUT).await;
    // These begin at the start offset, because any record after that may be incomplete.
    let mut unread = Vec::with_capacity(partitions.len());
    for (index, summary) in partitions.iter().zip(summaries) {
        let start = summary.and_then(|summary| summary.start);
        let mut lag = PartitionLag::new((topic.name().to_string(), *index), start);
        if let Some(range) = ranges.get(&lag.partition) {
            lag.set_range(*range);
        }
        unread.push(lag);
    }
    clear_marker_lags(broker, &mut unread, MARKER_TIMEOUT).await;
    let lags = positions.into_iter().zip(unread).map(|(position, unread)| {
        let Some((partition, done)) = position else { return Ok(None) };
        let range = ranges.get(&partition).ok_or(ErrorCode::LEADER_NOT_AVAILABLE)?;
        let scheduled = queues.get(&partition.1.0).map_or(0, |queue| queue.scheduled);
        Ok(Some(if unread.offsets() == Some(0) {
            0
        } else {
            (lag(done, *range) - scheduled).max(0)
        }))
    });
    lags.collect()
}

/// Returns the offset that the group would have reached if its completed records had no gaps.
pub(super) fn done_offset(summary: ShareStateSummary) -> Option<Offset> {
    let (start, count) = summary.start.zip(summary.delivery_complete_count)?;
    Some(start.plus(i64::from(count)))
}

/// The stored state moves past deleted records only when a member fetches, so they are subtracted
/// here. A new leader may not know the end offset yet, which must not make the lag negative.
pub(super) fn lag(done: Offset, range: OffsetRange) -> i64 {
    range.end.0.saturating_sub(done.max(range.first).0).max(0)
}
