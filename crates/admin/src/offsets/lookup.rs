//! Offsets of partitions, from their leaders. Each leader gets one request, and a partition without
//! a leader does not hold up the others.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use milena_client::admin::{Admin, OffsetSpec, TopicPartition};
use milena_client::client::Topics;
use milena_client::consumer::Isolation;
use milena_client::metadata::Metadata;
use milena_client::{ClientError, Refused};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Offset};
use milena_reports::format::node_ids::join_ids;
use milena_reports::lag::OffsetRange;
use tokio::time::{Instant, sleep};

use crate::brokers::{FAILOVER_TIMEOUT, RETRY_INTERVAL};

/// A value for each partition, or why it is unknown.
pub type PerPartition<T> = BTreeMap<TopicPartition, Result<T, ClientError>>;

type Lookups = BTreeMap<TopicPartition, OffsetSpec>;

/// Looks up the first and the end offset of partitions.
pub async fn offset_ranges(
    admin: &Admin,
    partitions: &[TopicPartition],
    isolation: Isolation,
) -> Result<PerPartition<OffsetRange>, ClientError> {
    // The first offset is looked up before the end offset, so that it never exceeds the end.
    let firsts = find_offsets(admin, lookups(partitions, OffsetSpec::Earliest), isolation).await?;
    let mut pending = lookups(partitions, OffsetSpec::Latest);
    pending.retain(|partition, _| firsts.get(partition).is_some_and(Result::is_ok));
    let mut ends = find_offsets(admin, pending, isolation).await?;
    let ranges = firsts.into_iter().map(|(partition, first)| {
        let end = ends.remove(&partition).unwrap_or_else(|| first.clone());
        (partition, first.and_then(|first| Ok(OffsetRange { first, end: end? })))
    });
    Ok(ranges.collect())
}

/// Looks up one offset in each partition, and retries those whose leader is changing. The result
/// covers all of them.
pub(super) async fn find_offsets(
    admin: &Admin,
    mut pending: Lookups,
    isolation: Isolation,
) -> Result<PerPartition<Offset>, ClientError> {
    let started_at = Instant::now();
    let mut found = PerPartition::new();
    while !pending.is_empty() {
        let topics: BTreeSet<&str> = pending.keys().map(|(topic, _)| topic.as_str()).collect();
        let topics = Vec::from_iter(topics);
        let metadata = admin.client().refresh(Topics::Named(&topics), false).await?;
        let mut by_leader: BTreeMap<NodeId, Lookups> = BTreeMap::new();
        for (partition, spec) in std::mem::take(&mut pending) {
            match leader_of(&metadata, &partition) {
                Ok(leader) => by_leader.entry(leader).or_default().extend([(partition, spec)]),
                Err(error) => found.extend([(partition, Err(error))]),
            }
        }
        let mut queries = Vec::new();
        for (leader, lookups) in &by_leader {
            queries.push(admin.offsets_at_broker(*leader, lookups, isolation));
        }
        let results = join_all(queries).await;
        let may_retry = started_at.elapsed() < FAILOVER_TIMEOUT;
        for (mut lookups, results) in by_leader.into_values().zip(results) {
            for (partition, result) in results {
                if may_retry && result.as_ref().is_err_and(ClientError::is_retriable) {
                    pending.extend(lookups.remove_entry(&partition));
                }
                found.insert(partition, result.map(|found| found.offset));
            }
        }
        if !pending.is_empty() {
            sleep(RETRY_INTERVAL).await;
        }
    }
    Ok(found)
}

fn lookups(partitions: &[TopicPartition], spec: OffsetSpec) -> Lookups {
    partitions.iter().map(|partition| (partition.clone(), spec)).collect()
}

fn leader_of(metadata: &Metadata, (name, index): &TopicPartition) -> Result<NodeId, ClientError> {
    let Some(topic) = metadata.topic(name) else {
        let code = metadata.troubles.get(name.as_str()).copied();
        let code = code.unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        return Err(Refused { code, message: None }.of(format!("topic {name}")));
    };
    let Some(partition) = usize::try_from(index.0).ok().and_then(|at| topic.partitions.get(at))
    else {
        let (topic, count) = (name.clone(), topic.partitions.len());
        return Err(ClientError::NoSuchPartition { topic, partition: *index, count });
    };
    partition.leader.ok_or_else(|| {
        let replicas = join_ids(&partition.replicas);
        let message = Some(format!("{name}-{index} has no leader; its replicas are on {replicas}"));
        Refused { code: ErrorCode::LEADER_NOT_AVAILABLE, message }.of("offsets")
    })
}
