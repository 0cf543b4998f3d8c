//! The committed offsets of groups.

use std::collections::BTreeMap;

use milena_protocol::api::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milena_protocol::api::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use milena_protocol::api::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};
use milena_protocol::ids::{Offset, PartitionIndex};

use super::ask::Admin;
use super::described_group::TopicPartition;
use crate::error::{ClientError, Refused};

/// The highest version that identifies topics by name; later ones use topic ids.
const LAST_VERSION_WITH_NAMES: i16 = 9;

impl Admin {
    /// Returns the group's committed offset in each partition.
    ///
    /// # Errors
    /// When its coordinator does not respond.
    pub async fn group_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
        self.retry_on_coordinator(|| self.try_group_offsets(group)).await
    }

    async fn try_group_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
        let (_, connection) = self.client.coordinator(group).await?;
        let version = connection.version_of::<OffsetFetchRequest>()?.min(LAST_VERSION_WITH_NAMES);
        let request = if version >= 8 {
            let asked = OffsetFetchRequestGroup { group_id: group.into(), ..Default::default() };
            OffsetFetchRequest { groups: vec![asked], ..Default::default() }
        } else {
            OffsetFetchRequest { group_id: group.into(), ..Default::default() }
        };
        let response = connection.submit(&request, version)?.wait().await?;
        let refused = |refused: Refused| refused.of(format!("offsets of group {group}"));
        Refused::check(response.error_code, None).map_err(refused)?;
        let mut offsets = BTreeMap::new();
        for topic in &response.topics {
            for found in &topic.partitions {
                Refused::check(found.error_code, None).map_err(refused)?;
                let place = (topic.name.to_string(), found.partition_index);
                offsets.insert(place, found.committed_offset);
            }
        }
        for answer in &response.groups {
            Refused::check(answer.error_code, None).map_err(refused)?;
            for topic in &answer.topics {
                for found in &topic.partitions {
                    Refused::check(found.error_code, None).map_err(refused)?;
                    let place = (topic.name.to_string(), found.partition_index);
                    offsets.insert(place, found.committed_offset);
                }
            }
        }
        offsets.retain(|_, offset| *offset != Offset::NONE);
        Ok(offsets)
    }

    /// Sets the committed offsets of a group without members.
    ///
    /// # Errors
    /// When its coordinator does not respond. Errors of individual partitions are in the result,
    /// such as UNKNOWN_MEMBER_ID if the group has members.
    pub async fn set_group_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<Vec<(TopicPartition, Result<(), Refused>)>, ClientError> {
        let (_, connection) = self.client.coordinator(group).await?;
        let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
        for ((topic, partition_index), offset) in offsets {
            topics.entry(topic).or_default().push(OffsetCommitRequestPartition {
                partition_index: *partition_index,
                committed_offset: *offset,
                ..Default::default()
            });
        }
        let named = topics.into_iter().map(|(name, partitions)| OffsetCommitRequestTopic {
            name: name.into(),
            partitions,
            ..Default::default()
        });
        let request = OffsetCommitRequest {
            group_id: group.into(),
            topics: named.collect(),
            ..Default::default()
        };
        let version = connection.version_of::<OffsetCommitRequest>()?.min(LAST_VERSION_WITH_NAMES);
        let response = connection.submit(&request, version)?.wait().await?;
        let each = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|answer| {
                let place = (topic.name.to_string(), answer.partition_index);
                (place, Refused::check(answer.error_code, None))
            })
        });
        Ok(each.collect())
    }

    /// Deletes a group's committed offsets in partitions of a topic.
    ///
    /// # Errors
    /// When the group does not exist, a member subscribes to the topic, or the coordinator does not
    /// respond.
    pub async fn delete_group_offsets(
        &self,
        group: &str,
        topic: &str,
        partitions: &[PartitionIndex],
    ) -> Result<(), ClientError> {
        let partitions = partitions
            .iter()
            .map(|&partition_index| OffsetDeleteRequestPartition { partition_index })
            .collect();
        let request = OffsetDeleteRequest {
            group_id: group.into(),
            topics: vec![OffsetDeleteRequestTopic { name: topic.into(), partitions }],
        };
        self.retry_on_coordinator(|| self.try_delete_group_offsets(&request)).await
    }

    async fn try_delete_group_offsets(
        &self,
        request: &OffsetDeleteRequest,
    ) -> Result<(), ClientError> {
        let (_, connection) = self.client.coordinator(&request.group_id).await?;
        let response = connection.ask(request).await?;
        let results = response.topics.iter().flat_map(|topic| &topic.partitions);
        std::iter::once(response.error_code)
            .chain(results.map(|result| result.error_code))
            .try_for_each(|code| Refused::check(code, None))
            .map_err(|refused| refused.of(format!("offsets of group {}", request.group_id)))
    }
}
