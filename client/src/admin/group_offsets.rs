//! The committed offsets of groups.

use std::collections::BTreeMap;

use milena_protocol::api::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use milena_protocol::ids::{Offset, PartitionIndex, Uuid};

use super::ask::Admin;
use super::described_group::TopicPartition;
use crate::error::{ClientError, Refused};
use crate::group::{CommittedOffset, Offsets, commit_request, send_commit, try_fetch};
use crate::metadata::Topic;

impl Admin {
    /// Returns the group's committed offset in each partition.
    ///
    /// # Errors
    /// When its coordinator does not respond.
    pub async fn group_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
        let found =
            self.retry_on_coordinator(|| try_fetch(&self.client, group, None, false)).await?;
        let found = found.into_iter();
        Ok(found.map(|((topic, index), it)| ((topic.to_string(), index), it.offset)).collect())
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
        let offsets: Offsets = offsets
            .iter()
            .map(|((topic, index), offset)| {
                ((topic.as_str().into(), *index), CommittedOffset::at(*offset))
            })
            .collect();
        let mut request = commit_request(group, &offsets);
        request.is_reset = true;
        let response = send_commit(&connection, &request).await?;
        let each = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|reply| {
                let place = (topic.name.to_string(), reply.partition_index);
                (place, Refused::check(reply.error_code, None))
            })
        });
        Ok(each.collect())
    }

    /// As [`Admin::set_group_offsets`], in one described topic. If it has been recreated since, a
    /// coordinator with version 10 of OffsetCommit rejects its partitions with UNKNOWN_TOPIC_ID.
    ///
    /// # Errors
    /// As [`Admin::set_group_offsets`].
    pub async fn reset_group_offsets(
        &self,
        group: &str,
        topic: &Topic,
        offsets: &BTreeMap<PartitionIndex, Offset>,
    ) -> Result<Vec<(TopicPartition, Result<(), Refused>)>, ClientError> {
        let (_, connection) = self.client.coordinator(group).await?;
        let offsets: Offsets = offsets
            .iter()
            .map(|(index, offset)| ((topic.name.clone(), *index), CommittedOffset::at(*offset)))
            .collect();
        let mut request = commit_request(group, &offsets);
        request.is_reset = true;
        request.topics.iter_mut().for_each(|it| it.topic_id = topic.id);
        let response = match topic.id {
            Uuid::ZERO => send_commit(&connection, &request).await?,
            _ => connection.ask(&request).await?,
        };
        let each = response.topics.iter().flat_map(|it| &it.partitions).map(|reply| {
            let partition = (topic.name.to_string(), reply.partition_index);
            (partition, Refused::check(reply.error_code, None))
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
            .map_err(|rejected| rejected.of(format!("offsets of group {}", request.group_id)))
    }
}
