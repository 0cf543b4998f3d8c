//! Offsets of partitions by position or time, and deletion of old records.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_protocol::api::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex};
use tokio::task::JoinSet;

use super::ask::Admin;
use super::described_group::TopicPartition;
use crate::error::{BoxedFuture, ClientError, Refused};
use crate::metadata::Topic;
use crate::offsets::{FoundOffset, Isolation, OffsetSpec, missing, read, request};

/// The offset found in each partition, or the error.
pub type PartitionOffsets = BTreeMap<PartitionIndex, Result<FoundOffset, ClientError>>;

impl Admin {
    /// Looks up an offset in every partition of a topic.
    ///
    /// # Errors
    /// When the topic does not exist, or a leader does not respond.
    pub async fn list_offsets(
        &self,
        topic: &str,
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> Result<Vec<FoundOffset>, ClientError> {
        self.retry_on_leaders(async || {
            let known = self.describe_topic(topic).await?;
            Ok(self.try_list_offsets(topic, &known, spec, isolation).await)
        })
        .await
    }

    async fn try_list_offsets(
        &self,
        topic: &str,
        known: &Topic,
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> Result<Vec<FoundOffset>, ClientError> {
        let mut of_leaders: BTreeMap<NodeId, Vec<PartitionIndex>> = BTreeMap::new();
        for partition in &known.partitions {
            let leader = self.client.leader(topic, partition.index).await?;
            of_leaders.entry(leader.node_id).or_default().push(partition.index);
        }
        let mut found = BTreeMap::new();
        for (node_id, partitions) in of_leaders {
            for (index, response) in
                self.send_to_leader(node_id, topic, &partitions, spec, isolation).await
            {
                found.insert(index, response?);
            }
        }
        Ok(found.into_values().collect())
    }

    /// Looks up an offset in each of the given partitions, at the leaders that `topic` names. There
    /// are no retries and no wait for elections: a partition without a leader gets
    /// LEADER_NOT_AVAILABLE.
    pub async fn offsets_at_leaders(
        &self,
        topic: &Topic,
        partitions: &[PartitionIndex],
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> PartitionOffsets {
        self.offsets_at_leaders_boxed(topic, partitions, spec, isolation).await
    }

    fn offsets_at_leaders_boxed<'a>(
        &'a self,
        topic: &'a Topic,
        partitions: &'a [PartitionIndex],
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> BoxedFuture<'a, PartitionOffsets> {
        Box::pin(async move {
            let (of_leaders, mut found) = by_leader(topic, partitions);
            let mut requested = JoinSet::new();
            for (node_id, partitions) in of_leaders {
                let (admin, name) = (self.clone(), Arc::clone(&topic.name));
                requested.spawn(async move {
                    admin.send_to_leader(node_id, &name, &partitions, spec, isolation).await
                });
            }
            // A task that panicked returns no result.
            while let Some(Ok(responses)) = requested.join_next().await {
                found.extend(responses);
            }
            found
        })
    }

    /// Looks up one offset in each of the given partitions, which one broker leads, with a single
    /// request and without retries. The result covers all of them.
    pub async fn offsets_at_broker(
        &self,
        node_id: NodeId,
        lookups: &BTreeMap<TopicPartition, OffsetSpec>,
        isolation: Isolation,
    ) -> BTreeMap<TopicPartition, Result<FoundOffset, ClientError>> {
        self.offsets_at_broker_boxed(node_id, lookups, isolation).await
    }

    fn offsets_at_broker_boxed<'a>(
        &'a self,
        node_id: NodeId,
        lookups: &'a BTreeMap<TopicPartition, OffsetSpec>,
        isolation: Isolation,
    ) -> BoxedFuture<'a, BTreeMap<TopicPartition, Result<FoundOffset, ClientError>>> {
        Box::pin(async move {
            let request = request(
                lookups
                    .iter()
                    .map(|((topic, index), spec)| (&**topic, *index, LeaderEpoch::NONE, *spec)),
                isolation,
            );
            let response = async { self.client.broker(node_id).await?.ask(&request).await }.await;
            let mut found = BTreeMap::new();
            for topic in response.iter().flat_map(|response| &response.topics) {
                for result in &topic.partitions {
                    let partition = (topic.name.to_string(), result.partition_index);
                    found.insert(partition, read(&topic.name, result));
                }
            }
            for partition @ (topic, index) in lookups.keys() {
                if !found.contains_key(partition) {
                    let omitted = || missing().of(format!("offsets of {topic} {index}"));
                    let error = response.as_ref().err().cloned().unwrap_or_else(omitted);
                    found.insert(partition.clone(), Err(error));
                }
            }
            found
        })
    }

    async fn send_to_leader(
        &self,
        node_id: NodeId,
        topic: &str,
        partitions: &[PartitionIndex],
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> PartitionOffsets {
        let lookups = partitions.iter().map(|index| ((topic.to_owned(), *index), spec)).collect();
        let found = self.offsets_at_broker(node_id, &lookups, isolation).await;
        found.into_iter().map(|((_, index), offset)| (index, offset)).collect()
    }

    /// Deletes the records below an offset in each of the given partitions; `None` deletes all
    /// acknowledged records. Returns each new log start offset or error. As in
    /// [`Admin::offsets_at_leaders`], there is no wait for elections. If the topic has been
    /// recreated since it was described, Milena rejects the request with INCONSISTENT_TOPIC_ID.
    pub async fn delete_records_at_leaders(
        &self,
        topic: &Topic,
        before: &BTreeMap<PartitionIndex, Option<Offset>>,
    ) -> BTreeMap<PartitionIndex, Result<Offset, ClientError>> {
        let partitions: Vec<PartitionIndex> = before.keys().copied().collect();
        let (of_leaders, mut trimmed) = by_leader(topic, &partitions);
        let mut requested = JoinSet::new();
        for (node_id, partitions) in of_leaders {
            let request = DeleteRecordsRequest {
                topics: vec![DeleteRecordsTopic {
                    name: (*topic.name).into(),
                    partitions: partitions.iter().map(|index| wanted(*index, before)).collect(),
                    topic_id: topic.id,
                }],
                timeout_ms: self.timeout_ms(),
            };
            let (client, name) = (self.client.clone(), Arc::clone(&topic.name));
            requested.spawn(async move {
                let responded = async { client.broker(node_id).await?.ask(&request).await }.await;
                match responded {
                    Ok(response) => trimmed_by(&name, &partitions, &response),
                    Err(error) => error_for_each(&partitions, &error),
                }
            });
        }
        // A task that panicked returns no result.
        while let Some(Ok(responses)) = requested.join_next().await {
            trimmed.extend(responses);
        }
        trimmed
    }

    /// Deletes the records below an offset and returns the new log start offset. `None` deletes all
    /// acknowledged records.
    ///
    /// # Errors
    /// When the partition does not exist, or its leader rejects the request.
    pub async fn delete_records(
        &self,
        topic: &str,
        partition: PartitionIndex,
        before: Option<Offset>,
    ) -> Result<Offset, ClientError> {
        let wanted = wanted(partition, &BTreeMap::from([(partition, before)]));
        let (name, partitions) = (topic.into(), vec![wanted]);
        let topics = vec![DeleteRecordsTopic { name, partitions, ..Default::default() }];
        let request = DeleteRecordsRequest { topics, timeout_ms: self.timeout_ms() };
        self.retry_on_leader(topic, partition, async |leader| {
            let response = leader.connection.ask(&request).await?;
            let results = response.topics.iter().flat_map(|topic| &topic.partitions);
            let what = || format!("trimming {topic} {partition}");
            let result = results.into_iter().next().ok_or_else(|| missing().of(what()))?;
            Refused::check(result.error_code, None).map_err(|rejected| rejected.of(what()))?;
            Ok(result.low_watermark)
        })
        .await
    }
}

/// The result for each partition.
type PartitionResults<T> = BTreeMap<PartitionIndex, Result<T, ClientError>>;

/// Groups partitions by leader. Partitions without one get an error.
fn by_leader<T>(
    topic: &Topic,
    partitions: &[PartitionIndex],
) -> (BTreeMap<NodeId, Vec<PartitionIndex>>, PartitionResults<T>) {
    let mut of_leaders: BTreeMap<NodeId, Vec<PartitionIndex>> = BTreeMap::new();
    let mut rejected = BTreeMap::new();
    for index in partitions {
        let known = topic.partitions.iter().find(|partition| partition.index == *index);
        if let Some(leader) = known.and_then(|partition| partition.leader) {
            of_leaders.entry(leader).or_default().push(*index);
            continue;
        }
        let replicas = known.into_iter().flat_map(|partition| &partition.replicas);
        let replicas: Vec<String> = replicas.map(NodeId::to_string).collect();
        let message = format!("no leader; its replicas are on {}", replicas.join(", "));
        let code = ErrorCode::LEADER_NOT_AVAILABLE;
        let what = format!("partition {index} of topic {}", topic.name);
        rejected.insert(*index, Err(Refused { code, message: Some(message) }.of(what)));
    }
    (of_leaders, rejected)
}

/// Returns the same error for each partition.
fn error_for_each<T>(partitions: &[PartitionIndex], error: &ClientError) -> PartitionResults<T> {
    partitions.iter().map(|index| (*index, Err(error.clone()))).collect()
}

fn wanted(
    partition_index: PartitionIndex,
    before: &BTreeMap<PartitionIndex, Option<Offset>>,
) -> DeleteRecordsPartition {
    // −1 means the high watermark.
    let offset = before.get(&partition_index).copied().flatten().unwrap_or(Offset::NONE);
    DeleteRecordsPartition { partition_index, offset }
}

fn trimmed_by(
    topic: &str,
    partitions: &[PartitionIndex],
    response: &DeleteRecordsResponse,
) -> PartitionResults<Offset> {
    let what = |index: PartitionIndex| format!("trimming {topic} {index}");
    let pending = |index: &PartitionIndex| (*index, Err(missing().of(what(*index))));
    let mut trimmed: PartitionResults<Offset> = partitions.iter().map(pending).collect();
    for reply in response.topics.iter().flat_map(|topic| &topic.partitions) {
        let index = reply.partition_index;
        let outcome = Refused::check(reply.error_code, None);
        let outcome = outcome.map_err(|rejected| rejected.of(what(index)));
        trimmed.insert(index, outcome.map(|()| reply.low_watermark));
    }
    trimmed
}
