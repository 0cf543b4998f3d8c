//! Compares what a `read_committed` consumer gets from a cluster and from its mirror or restore.

use std::collections::BTreeMap;

use milena_client::admin::{Admin, OffsetSpec};
use milena_client::client::Client;
use milena_client::consumer::Isolation::{self, ReadCommitted};
use milena_protocol::api::fetch::{FetchPartition, FetchPartitionResponse};
use milena_protocol::ids::{Offset, PartitionIndex};

use super::progress::Counter;
use crate::cluster::access::ClusterAccess;
use crate::operator::{Failure, committed_batches, fetch_request, first_difference, succeeded};
use crate::topic_names::TOPIC;

pub struct Comparison {
    pub original: Admin,
    pub copy: Admin,
    /// The offset up to which each partition has been compared.
    positions: BTreeMap<(String, i32), i64>,
    pub equal_records: Counter,
    /// The first difference of each partition.
    pub differences: Vec<String>,
}

pub fn admin_of(access: &ClusterAccess) -> Admin {
    Admin::new(Client::unconnected_over(access.client_options(), access.transport()))
}

/// Lists the workloads' lasting topics that are not compacted and have these settings.
pub async fn list_topics(admin: &Admin, settings: &[(&str, &str)]) -> Result<Vec<String>, Failure> {
    let topics = admin.list_topics().await?;
    let mut names = Vec::from_iter(topics.iter().map(|topic| &*topic.name));
    names.retain(|name| name.starts_with(TOPIC));
    for (key, wanted) in settings.iter().chain(&[("cleanup.policy", "delete")]) {
        let values = admin.topics_setting(&names, key).await?;
        names.retain(|name| values.get(*name).is_some_and(|value| value == wanted));
    }
    Ok(names.into_iter().map(String::from).collect())
}

/// Sends one fetch to the leader.
pub async fn fetch(
    client: &Client,
    topic: &str,
    partition: PartitionIndex,
    offset: i64,
    isolation: Isolation,
) -> Result<FetchPartitionResponse, Failure> {
    let attempt = async {
        let topic_id = client.topic(topic, false).await?.id;
        let leader = client.leader(topic, partition).await?;
        let wanted = FetchPartition {
            partition,
            fetch_offset: Offset(offset),
            current_leader_epoch: leader.epoch,
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        };
        let request = fetch_request((topic, topic_id), vec![wanted], isolation, 200);
        let topics = leader.connection.ask(&request).await?.responses.into_iter();
        let response = topics.flat_map(|it| it.partitions).next().ok_or("no partition")?;
        succeeded("Fetch", response.error_code).map(|()| response)
    };
    attempt.await.inspect_err(|_| client.forget(&[topic]))
}

impl Comparison {
    pub fn new(original: &ClusterAccess, copy: &ClusterAccess) -> Self {
        let (positions, equal_records, differences) = Default::default();
        let (original, copy) = (admin_of(original), admin_of(copy));
        Self { original, copy, positions, equal_records, differences }
    }

    /// Compares the records that are new since the last call, in the topics with these settings.
    ///
    /// # Errors
    /// When a cluster does not respond, or the copy lacks records. The next call continues there.
    pub async fn catch_up(&mut self, settings: &[(&str, &str)]) -> Result<(), Failure> {
        for topic in list_topics(&self.original, settings).await? {
            let list = |spec| self.original.list_offsets(&topic, spec, ReadCommitted);
            let (starts, ends) =
                (list(OffsetSpec::Earliest).await?, list(OffsetSpec::Latest).await?);
            for (index, (start, end)) in (0..).zip(starts.iter().zip(&ends)) {
                let key = (topic.clone(), index);
                let mut offset = start.offset.0.max(self.positions.get(&key).copied().unwrap_or(0));
                while offset < end.offset.0 {
                    let next = self.compare(&topic, PartitionIndex(index), offset).await;
                    offset = next.map_err(|it| format!("{topic}-{index} at {offset}: {it}"))?;
                    self.positions.insert(key.clone(), offset);
                }
            }
        }
        Ok(())
    }

    /// Compares one fetch from each cluster, and returns the next offset.
    async fn compare(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        offset: i64,
    ) -> Result<i64, Failure> {
        let read = async |admin: &Admin, name: &str| {
            let response = fetch(admin.client(), topic, partition, offset, ReadCommitted).await;
            response.map_err(|error| format!("{name}: {error}"))
        };
        let original = read(&self.original, "the original").await?;
        let copy = read(&self.copy, "the copy").await?;
        let (original, copy) = (committed_batches(&original)?, committed_batches(&copy)?);
        if let Some(offset) = first_difference(&original, &copy) {
            self.differences.push(format!("{topic}-{partition} differs at offset {offset}"));
            return Ok(i64::MAX);
        }
        let shared = &original[..original.len().min(copy.len())];
        let visible = shared.iter().filter(|(_, is_visible)| *is_visible);
        self.equal_records.add(visible.map(|(batch, _)| batch.record_count() as u64).sum());
        Ok(shared.last().ok_or("a cluster returns no records")?.0.next_offset().0)
    }
}
