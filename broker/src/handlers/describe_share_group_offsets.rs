//! DescribeShareGroupOffsets (90), versions 0–1: the offsets of share groups (KIP-932).
//!
//! The offsets come from the share coordinators. Version 1 adds the lag, which requires querying
//! the partition leaders for their offsets. A partition without an offset has −1 and no error.
//! Tagged fields report the records that wait for a time or for their key.
//! A link requests the finished ranges instead.

use std::sync::Arc;

use futures_util::future::join_all;
use milena_cluster::configs::queues::{SCHEDULE_GROUP, has_key_order};
use milena_cluster::request_limits::check_partitions;
use milena_coordinators::group::{GroupRequest, SharePartitions};
use milena_coordinators::share::state::{SharePartitionKey, ShareStateSummary};
use milena_protocol::api::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsRequestTopic, DescribeShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic, WaitingRecords,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Uuid};
use milena_reports::queue::QueueStatus;
use milena_runtime::request::RequestContext;
use milena_runtime::request::duplicates::NamedOffsets;
use milena_runtime::security::AclOperation;

use crate::broker::Broker;
use crate::handlers::share_delay;
use crate::request_steps::{groups, resolve};
use crate::status::share_lag;

/// The first version with the lag.
const HAS_LAG: i16 = 1;
/// Larger finished ranges need a request for their partition alone, which bounds the response.
const MAX_LISTED_RANGES_BYTES: i32 = 4096;
const READ_TOGETHER: usize = 1000;

pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let mut groups = Vec::with_capacity(request.groups.len());
    let is_single = matches!(&request.groups[..], [group]
        if matches!(group.topics.as_deref(), Some([topic]) if topic.partitions.len() == 1));
    let limit = if is_single { i32::MAX } else { MAX_LISTED_RANGES_BYTES };
    let max_ranges_bytes = request.max_ranges_bytes.clamp(0, limit);
    let mut named = NamedOffsets::default();
    for mut requested in request.groups {
        if requested.topics.is_none() && !named.add_whole_group(&requested.group_id) {
            continue;
        }
        let partitions = named.of_group(&requested.group_id);
        for topic in requested.topics.iter_mut().flatten() {
            partitions.retain_new(&topic.topic_name, Uuid::ZERO, &mut topic.partitions);
        }
        let group_id = requested.group_id.clone();
        let described = describe(&broker, &context, requested, max_ranges_bytes).await;
        groups.push(described.unwrap_or_else(|error_code| {
            DescribeShareGroupOffsetsResponseGroup {
                group_id,
                error_code,
                error_message: error_code.text().map(Text::from_static),
                ..Default::default()
            }
        }));
    }
    DescribeShareGroupOffsetsResponse { groups, ..Default::default() }
}

async fn describe(
    broker: &Arc<Broker>,
    context: &RequestContext,
    requested: DescribeShareGroupOffsetsRequestGroup,
    max_ranges_bytes: i32,
) -> Result<DescribeShareGroupOffsetsResponseGroup, ErrorCode> {
    let DescribeShareGroupOffsetsRequestGroup { group_id, topics } = requested;
    groups::check_share_protocol(broker)?;
    // Which records were copied to a topic's target is a part of that topic.
    if max_ranges_bytes == 0 || group_id != SCHEDULE_GROUP {
        groups::check(broker, context, AclOperation::Describe, &group_id)?;
    }
    let (requested, has_hidden_topics) = match topics {
        Some(topics) => (topics, false),
        None => {
            let mut topics = known_topics(broker, &group_id).await?;
            let count = topics.len();
            topics.retain(|topic| resolve::is_visible(broker, context, &topic.topic_name));
            let has_hidden_topics = topics.len() < count;
            (topics, has_hidden_topics)
        }
    };
    let sizes = requested.iter().map(|topic| (topic.topic_name.len(), topic.partitions.len()));
    check_partitions(&group_id, sizes).map_err(|_| ErrorCode::INVALID_REQUEST)?;
    let mut topics = Vec::with_capacity(requested.len());
    for topic in requested {
        topics.push(describe_topic(broker, context, &group_id, topic, max_ranges_bytes).await);
    }
    Ok(DescribeShareGroupOffsetsResponseGroup {
        group_id,
        topics,
        has_hidden_topics,
        ..Default::default()
    })
}

/// The partitions that have an offset.
async fn known_topics(
    broker: &Broker,
    group: &Text,
) -> Result<Vec<DescribeShareGroupOffsetsRequestTopic>, ErrorCode> {
    let requested = GroupRequest::SharePartitions(group.clone());
    let known: SharePartitions = groups::call_group_coordinator(broker, group, requested).await?;
    let image = broker.metadata.image_owned();
    let named = |(id, partitions)| {
        let topic_name = image.topic_by_id(id)?.name().clone();
        Some(DescribeShareGroupOffsetsRequestTopic { topic_name, partitions })
    };
    Ok(known.0.into_iter().filter_map(named).collect())
}

async fn describe_topic(
    broker: &Broker,
    context: &RequestContext,
    group: &Text,
    requested: DescribeShareGroupOffsetsRequestTopic,
    max_ranges_bytes: i32,
) -> DescribeShareGroupOffsetsResponseTopic {
    let DescribeShareGroupOffsetsRequestTopic { topic_name, partitions } = requested;
    if let Err(code) = resolve::check(broker, context, AclOperation::Describe, &topic_name) {
        let rejected = |partition_index| DescribeShareGroupOffsetsResponsePartition {
            error_code: code,
            error_message: code.text().map(Text::from_static),
            ..without_offset(partition_index)
        };
        let partitions = partitions.into_iter().map(rejected).collect();
        return DescribeShareGroupOffsetsResponseTopic {
            topic_name,
            topic_id: Uuid::ZERO,
            partitions,
        };
    }
    let image = broker.metadata.image_owned();
    let Some(topic) = image.topic(&topic_name) else {
        let partitions = partitions.into_iter().map(without_offset).collect();
        return DescribeShareGroupOffsetsResponseTopic {
            topic_name,
            topic_id: Uuid::ZERO,
            partitions,
        };
    };
    let topic_id = topic.id();
    if max_ranges_bytes > 0 {
        let mut described = Vec::new();
        for partitions in partitions.chunks(READ_TOGETHER) {
            let mut reads = Vec::new();
            for &partition in partitions {
                let key = SharePartitionKey { group: group.clone(), topic_id, partition };
                reads.push(with_finished(broker, key, max_ranges_bytes));
            }
            described.extend(join_all(reads).await);
        }
        return DescribeShareGroupOffsetsResponseTopic {
            topic_name,
            topic_id,
            partitions: described,
        };
    }
    let summaries = share_lag::summaries(broker, group, topic, &partitions).await;
    let queues = share_lag::queues(broker, group, topic).await;
    let lags = if context.version >= HAS_LAG {
        share_lag::lags(broker, topic, &partitions, &summaries, &queues).await
    } else {
        vec![Ok(None); partitions.len()]
    };
    let settings = broker.share.partitions.context().settings(group);
    let starts = partitions.iter().zip(&summaries);
    let starts: Vec<_> = starts.filter_map(|(index, it)| Some((*index, (*it)?.start?))).collect();
    let delayed = share_delay::delayed_records(broker, topic, &starts, settings.delay).await;
    let described = partitions.into_iter().zip(summaries).zip(lags);
    let partitions = described.map(|((index, summary), lag)| match summary {
        Some(summary) => {
            let delayed = delayed.get(&index).copied();
            let mut described = with_offset(index, summary, lag);
            let queue = queues.get(&index.0).and_then(QueueStatus::to_json);
            described.queue_status = queue.unwrap_or_default().into();
            with_waiting(described, summary.retries, delayed)
        }
        // Otherwise the group would seem to have no jobs here.
        None if topic.partition(index).is_some() => DescribeShareGroupOffsetsResponsePartition {
            error_code: ErrorCode::COORDINATOR_NOT_AVAILABLE,
            ..without_offset(index)
        },
        None => without_offset(index),
    });
    let partitions = partitions.collect();
    DescribeShareGroupOffsetsResponseTopic { topic_name, topic_id, partitions }
}

async fn with_finished(
    broker: &Broker,
    key: SharePartitionKey,
    max_bytes: i32,
) -> DescribeShareGroupOffsetsResponsePartition {
    let mut partition = without_offset(key.partition);
    partition.has_key_order = has_key_order(&broker.metadata.image(), &key.group);
    match broker.share.states.read_finished(&key, max_bytes).await {
        Ok(state) => {
            partition.start_offset = state.start.unwrap_or(Offset::NONE);
            partition.finished_digest = state.finished.as_ref().map_or(-1, |it| it.digest);
            partition.finished_ranges = state.finished.unwrap_or_default().packed;
        }
        Err(code) => partition.error_code = code,
    }
    partition
}

fn without_offset(partition_index: PartitionIndex) -> DescribeShareGroupOffsetsResponsePartition {
    DescribeShareGroupOffsetsResponsePartition {
        partition_index,
        start_offset: Offset::NONE,
        ..Default::default()
    }
}

fn with_waiting(
    partition: DescribeShareGroupOffsetsResponsePartition,
    retries: Option<WaitingRecords>,
    delayed: Option<WaitingRecords>,
) -> DescribeShareGroupOffsetsResponsePartition {
    // Records that were delivered before the delay was set or raised have young timestamps too.
    let retry_records = retries.map_or(0, |retries| retries.records);
    let undelivered = if partition.lag < 0 { i64::MAX } else { partition.lag - retry_records };
    let delayed = delayed.and_then(|it| {
        WaitingRecords::new(it.records.min(undelivered), it.first_due_at, it.last_due_at)
    });
    let [retries, delayed] = [retries, delayed].map(|it| it.unwrap_or(WaitingRecords::ABSENT));
    DescribeShareGroupOffsetsResponsePartition {
        retry_records: retries.records,
        first_retry_at: retries.first_due_at,
        last_retry_at: retries.last_due_at,
        delayed_records: delayed.records,
        first_delivery_at: delayed.first_due_at,
        last_delivery_at: delayed.last_due_at,
        ..partition
    }
}

fn with_offset(
    partition_index: PartitionIndex,
    summary: ShareStateSummary,
    lag: Result<Option<i64>, ErrorCode>,
) -> DescribeShareGroupOffsetsResponsePartition {
    if let Err(code) = lag {
        return DescribeShareGroupOffsetsResponsePartition {
            error_code: code,
            error_message: code.text().map(Text::from_static),
            ..without_offset(partition_index)
        };
    }
    DescribeShareGroupOffsetsResponsePartition {
        partition_index,
        start_offset: summary.start.unwrap_or(Offset::NONE),
        leader_epoch: summary.leader_epoch,
        lag: lag.ok().flatten().unwrap_or(-1),
        ..Default::default()
    }
}
