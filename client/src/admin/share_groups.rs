//! The offsets of share groups.

use std::collections::BTreeMap;

use bytes::Bytes;
use milena_protocol::api::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
};
use milena_protocol::api::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponsePartition, WaitingRecords,
};
use milena_protocol::ids::Offset;

use super::ask::Admin;
use super::described_group::TopicPartition;
use crate::error::{ClientError, Refused};

/// The progress of a share group in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SharePosition {
    /// The start offset: that of the first unprocessed record.
    pub start: Offset,
    /// The number of unprocessed records, if known.
    pub lag: Option<i64>,
}

/// The position of a share group in a partition, and the records that wait there. Only Milena
/// reports waiting records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareProgress {
    /// `None` if the group has not started to consume the partition, or its state is unavailable.
    pub position: Option<SharePosition>,
    /// The records in their retry backoff.
    pub retries: Option<WaitingRecords>,
    /// The records in their delivery delay, judged by their timestamps.
    pub delayed: Option<WaitingRecords>,
    /// Whether the position is missing because of an error, such as a leader that does not respond.
    pub is_unavailable: bool,
}

impl ShareProgress {
    fn of(found: &DescribeShareGroupOffsetsResponsePartition) -> Self {
        let lag = Some(found.lag).filter(|lag| *lag >= 0);
        let start = Some(found.start_offset).filter(|start| *start >= Offset::ZERO);
        let (first, last) = (found.first_delivery_at, found.last_delivery_at);
        Self {
            position: start.map(|start| SharePosition { start, lag }),
            retries: WaitingRecords::new(
                found.retry_records,
                found.first_retry_at,
                found.last_retry_at,
            ),
            delayed: WaitingRecords::new(found.delayed_records, first, last),
            is_unavailable: !found.error_code.is_none(),
        }
    }
}

type ShareReports = BTreeMap<TopicPartition, (ShareProgress, String)>;

impl Admin {
    /// Returns a share group's progress in each partition that it has started to consume.
    ///
    /// # Errors
    /// When its coordinator does not respond.
    pub async fn share_group_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, SharePosition>, ClientError> {
        let all = self.share_group_partitions(group).await?.into_iter();
        Ok(all.filter_map(|(partition, position)| Some((partition, position?))).collect())
    }

    /// Like [`Admin::share_group_offsets`], with `None` for each partition that the group has not
    /// started to consume, or whose state is unavailable.
    ///
    /// # Errors
    /// When its coordinator does not respond.
    pub async fn share_group_partitions(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, Option<SharePosition>>, ClientError> {
        let all = self.share_group_progress(group).await?.into_iter();
        Ok(all.map(|(partition, progress)| (partition, progress.position)).collect())
    }

    /// Like [`Admin::share_group_partitions`], with the records that wait in each partition.
    ///
    /// # Errors
    /// When its coordinator does not respond.
    pub async fn share_group_progress(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, ShareProgress>, ClientError> {
        let all = self.share_group_reports(group).await?.into_iter();
        Ok(all.map(|(partition, (progress, _))| (partition, progress)).collect())
    }

    /// Like [`Admin::share_group_progress`], with each leader's report for Milena's own tools.
    #[doc(hidden)]
    pub async fn share_group_reports(&self, group: &str) -> Result<ShareReports, ClientError> {
        self.retry_on_coordinator(|| self.try_share_group_offsets(group)).await
    }

    async fn try_share_group_offsets(&self, group: &str) -> Result<ShareReports, ClientError> {
        let (_, connection) = self.client.coordinator(group).await?;
        let requested =
            DescribeShareGroupOffsetsRequestGroup { group_id: group.into(), topics: None };
        let request =
            DescribeShareGroupOffsetsRequest { groups: vec![requested], ..Default::default() };
        let response = connection.ask(&request).await?;
        let rejected = |rejected: Refused| rejected.of(format!("offsets of share group {group}"));
        let mut offsets = BTreeMap::new();
        for found in &response.groups {
            Refused::check(found.error_code, found.error_message.as_deref()).map_err(rejected)?;
            for topic in &found.topics {
                for partition in &topic.partitions {
                    let place = (topic.topic_name.to_string(), partition.partition_index);
                    let report = partition.queue_status.to_string();
                    offsets.insert(place, (ShareProgress::of(partition), report));
                }
            }
        }
        Ok(offsets)
    }

    /// Sets the start offsets of an empty share group. Creates the group if it does not exist.
    ///
    /// # Errors
    /// When the group has members, or its coordinator does not respond. Errors of individual
    /// partitions are in the result.
    pub async fn set_share_group_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<Vec<(TopicPartition, Result<(), Refused>)>, ClientError> {
        self.set_share_group_progress(group, offsets, &BTreeMap::new()).await
    }

    /// Also sets the packed ranges that are `finished` beyond the offsets, for a restored topic.
    #[doc(hidden)]
    pub async fn set_share_group_progress(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, Offset>,
        finished: &BTreeMap<TopicPartition, Bytes>,
    ) -> Result<Vec<(TopicPartition, Result<(), Refused>)>, ClientError> {
        let attempt = || self.try_set_share_group_offsets(group, offsets, finished);
        self.retry_on_coordinator(attempt).await
    }

    async fn try_set_share_group_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, Offset>,
        finished: &BTreeMap<TopicPartition, Bytes>,
    ) -> Result<Vec<(TopicPartition, Result<(), Refused>)>, ClientError> {
        let (_, connection) = self.client.coordinator(group).await?;
        let mut topics: BTreeMap<&str, Vec<AlterShareGroupOffsetsRequestPartition>> =
            BTreeMap::new();
        for (key @ (topic, partition_index), offset) in offsets {
            topics.entry(topic).or_default().push(AlterShareGroupOffsetsRequestPartition {
                partition_index: *partition_index,
                start_offset: *offset,
                finished_ranges: finished.get(key).cloned().unwrap_or_default(),
            });
        }
        let named = topics.into_iter().map(|(name, partitions)| {
            AlterShareGroupOffsetsRequestTopic { topic_name: name.into(), partitions }
        });
        let request =
            AlterShareGroupOffsetsRequest { group_id: group.into(), topics: named.collect() };
        let response = connection.ask(&request).await?;
        Refused::check(response.error_code, response.error_message.as_deref())
            .map_err(|rejected| rejected.of(format!("share group {group}")))?;
        let each = response.responses.iter().flat_map(|topic| {
            topic.partitions.iter().map(|reply| {
                let place = (topic.topic_name.to_string(), reply.partition_index);
                (place, Refused::check(reply.error_code, reply.error_message.as_deref()))
            })
        });
        Ok(each.collect())
    }
}
