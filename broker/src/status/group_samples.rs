//! Samples the total lag of the groups that this broker coordinates.
//!
//! Unlike a scrape, a sample covers every committed offset of a group. It reads a log only where a
//! lag may be nothing but transaction markers, and holds a bounded number of offsets at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use milena_client::admin::TopicPartition;
use milena_cluster::metadata::image::MetadataImage;
use milena_coordinators::group::{
    GroupProgress, GroupProgressPage, GroupRequest, Reply, SharePartitions,
};
use milena_protocol::codec::Text;
use milena_protocol::ids::Offset;
use milena_reports::lag::PartitionLag;
use milena_runtime::system::tasks;
use milena_runtime::telemetry::history::{GroupSample, MAX_GROUPS};
use tokio::time::timeout;

use super::group_scrape::committed;
use super::marker_lag::clear_marker_lags;
use super::offset_ranges::OffsetRanges;
use super::share_lag;
use crate::broker::Broker;
use crate::request_steps::groups;

/// Rows per request to a coordinator.
const PAGE_ROWS: usize = 500;
/// The number of committed offsets whose lag is looked up together.
const BATCH_ROWS: usize = 5_000;
/// How long to wait for coordinators to load, and for each leader.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The time limit for all consumer groups, and again for all share groups.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Sampling {
    groups: BTreeMap<Text, GroupSample>,
    /// Committed offsets whose lag has not been added yet, each with its group.
    batch: Vec<(Text, TopicPartition, Offset)>,
    /// The groups without committed offsets, which include all share groups.
    without_offsets: Vec<Text>,
}

/// Returns a sample of up to [`MAX_GROUPS`] groups, or `None` if a coordinator does not respond.
pub(super) async fn sample_groups(broker: &Arc<Broker>) -> Option<BTreeMap<Text, GroupSample>> {
    let mut sampling = Sampling::default();
    // A node that no consumer has used does not load its coordinators just for this.
    if broker.coordinators.groups.loaded().is_empty() {
        return Some(sampling.groups);
    }
    // Loading continues after the timeout, so that the next sample finds the coordinators loaded.
    let loader = Arc::clone(broker);
    let loading = tasks::spawn(async move { loader.coordinators.groups.all().await.missing });
    let _ = timeout(RESPONSE_TIMEOUT, loading).await;
    timeout(SAMPLE_TIMEOUT, sampling.add_committed_offsets(broker)).await.ok()??;
    // Share groups that are not reached in time keep an unknown lag.
    let _ = timeout(SAMPLE_TIMEOUT, sampling.add_share_groups(broker)).await;
    Some(sampling.groups)
}

impl Sampling {
    async fn add_committed_offsets(&mut self, broker: &Broker) -> Option<()> {
        for shard in broker.coordinators.groups.loaded() {
            let mut last_row = None;
            loop {
                let request = GroupRequest::Progress { behind: last_row, max_rows: PAGE_ROWS };
                let Reply::Progress(GroupProgressPage { rows, left }) =
                    shard.call(request).await.ok()?
                else {
                    return None;
                };
                last_row = rows.last().cloned();
                self.add_rows(&broker.metadata.image_owned(), rows);
                if self.batch.len() >= BATCH_ROWS {
                    self.add_lags(broker).await;
                }
                if left == 0 || last_row.is_none() {
                    break;
                }
                tasks::yield_now().await;
            }
        }
        self.add_lags(broker).await;
        Some(())
    }

    fn add_rows(&mut self, image: &MetadataImage, rows: Vec<GroupProgress>) {
        for row in rows {
            if self.groups.len() >= MAX_GROUPS && !self.groups.contains_key(&row.group) {
                continue;
            }
            // Without a commit, only an upper bound of the lag is known.
            let has_committed = row.committed.as_ref().is_some_and(|it| it.offset.0 >= 0);
            let lag = has_committed.then_some(0);
            let sample = GroupSample { generation: row.generation, lag, topics: BTreeSet::new() };
            self.groups.entry(row.group.clone()).or_insert(sample);
            match row.committed.as_ref().map(committed) {
                Some(it) if has_committed && it.is_there(image) => {
                    self.batch.push((row.group, (it.topic.to_string(), it.partition), it.offset));
                }
                Some(_) => {}
                None => self.without_offsets.push(row.group),
            }
        }
    }

    /// Adds the lag of the batch. A partial sum would look like progress, so a group with a
    /// partition whose leader does not respond has no lag.
    async fn add_lags(&mut self, broker: &Broker) {
        let partitions = self.batch.iter().map(|(_, partition, _)| partition.clone()).collect();
        let ranges = OffsetRanges::of(broker, partitions, RESPONSE_TIMEOUT).await;
        let mut lags = Vec::with_capacity(self.batch.len());
        for (_, partition, offset) in &self.batch {
            let mut lag = PartitionLag::new(partition.clone(), Some(*offset));
            if let Some(range) = ranges.get(partition) {
                lag.set_range(*range);
            }
            lags.push(lag);
        }
        clear_marker_lags(broker, &mut lags, RESPONSE_TIMEOUT).await;
        for ((group, partition, _), lag) in self.batch.drain(..).zip(lags) {
            let Some(sample) = self.groups.get_mut(&group) else { continue };
            // The lag is unknown at first if the group's first partition has no commit.
            let so_far = if sample.topics.is_empty() { Some(0) } else { sample.lag };
            sample.topics.insert(partition.0);
            sample.lag = so_far.zip(lag.offsets()).map(|(sum, lag)| sum.saturating_add(lag));
        }
    }

    async fn add_share_groups(&mut self, broker: &Broker) {
        for group in std::mem::take(&mut self.without_offsets) {
            let Some(sample) = self.groups.get_mut(&group) else { continue };
            sample.lag = share_group_lag(broker, &group, &mut sample.topics).await;
        }
    }
}

/// Returns the total lag of a share group; `None` if it is unknown, or this is no share group.
/// Adds the topics that it counts to `topics`.
async fn share_group_lag(
    broker: &Broker,
    group: &Text,
    topics: &mut BTreeSet<String>,
) -> Option<i64> {
    let request = GroupRequest::SharePartitions(group.clone());
    let known: SharePartitions =
        groups::call_group_coordinator(broker, group, request).await.ok()?;
    let image = broker.metadata.image_owned();
    let mut total = None;
    for (topic_id, partitions) in known.0 {
        let Some(topic) = image.topic_by_id(topic_id) else { continue };
        topics.insert(topic.name().to_string());
        let summaries = share_lag::summaries(broker, group, topic, &partitions).await;
        if summaries.iter().any(Option::is_none) {
            return None;
        }
        let queues = share_lag::queues(broker, group, topic).await;
        for lag in share_lag::lags(broker, topic, &partitions, &summaries, &queues).await {
            total = lag.ok()?.map(|lag| lag.saturating_add(total.unwrap_or(0))).or(total);
        }
    }
    total
}

#[cfg(test)]
mod tests {
    use milena_cluster::metadata::delta::MetadataDelta;
    use milena_coordinators::group::CommittedPosition;
    use milena_protocol::ids::{LeaderEpoch, NodeId, PartitionIndex, Uuid};
    use milena_protocol::metadata_record::{PartitionRecord, TopicRecord};

    use super::*;

    #[test]
    fn a_partition_without_a_commit_is_not_sampled() {
        let (topic_id, partition) = (Uuid::from_u128(7), PartitionIndex(0));
        let mut delta = MetadataDelta::new(&MetadataImage::default());
        let topic = TopicRecord { name: "t".into(), topic_id };
        delta.replay(Offset(0), LeaderEpoch(1), &topic.into()).unwrap();
        let record = PartitionRecord {
            partition_id: partition,
            topic_id,
            replicas: vec![NodeId(1)],
            directories: vec![Uuid::ZERO],
            isr: vec![NodeId(1)],
            leader: NodeId(1),
            ..Default::default()
        };
        delta.replay(Offset(1), LeaderEpoch(1), &record.into()).unwrap();
        for (offset, lookups, lag) in [(Offset(-1), 0, None), (Offset(0), 1, Some(0))] {
            let committed =
                Some(CommittedPosition { topic: "t".into(), topic_id, partition, offset });
            let row = GroupProgress { group: "g".into(), members: 1, generation: 1, committed };
            let mut sampling = Sampling::default();
            sampling.add_rows(delta.image(), vec![row]);
            assert_eq!(sampling.batch.len(), lookups);
            assert_eq!(sampling.groups.values().next().unwrap().lag, lag);
        }
    }
}
