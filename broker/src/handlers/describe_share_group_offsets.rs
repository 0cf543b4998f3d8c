//! DescribeShareGroupOffsets (90), versions 0–1: the offsets of share groups (KIP-932).
//!
//! The offsets come from the share coordinators. Version 1 adds the lag, which requires querying
//! the partition leaders for their end offsets. A partition without an offset has −1 and no error.

pub mod end_offsets;

use std::sync::Arc;

use futures_util::future::join_all;
use milena_cluster::group::{GroupRequest, SharePartitions};
use milena_cluster::request_limits::check_partitions;
use milena_cluster::share::state::{SharePartitionKey, ShareStateSummary};
use milena_protocol::api::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsRequestTopic, DescribeShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Uuid};

use crate::broker::{Broker, groups, resolve};
use crate::request::RequestContext;
use crate::request::duplicates::NamedOffsets;
use crate::security::AclOperation;

/// The first version with the lag.
const HAS_LAG: i16 = 1;
/// The maximum number of concurrent state reads.
const MAX_CONCURRENT: usize = 1000;

/// Describes the offsets of groups.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let mut groups = Vec::with_capacity(request.groups.len());
    let mut named = NamedOffsets::default();
    for mut asked in request.groups {
        if asked.topics.is_none() && !named.add_whole_group(&asked.group_id) {
            continue;
        }
        let partitions = named.of_group(&asked.group_id);
        for topic in asked.topics.iter_mut().flatten() {
            partitions.retain_new(&topic.topic_name, Uuid::ZERO, &mut topic.partitions);
        }
        let group_id = asked.group_id.clone();
        let described = describe(&broker, &context, asked).await;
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
    asked: DescribeShareGroupOffsetsRequestGroup,
) -> Result<DescribeShareGroupOffsetsResponseGroup, ErrorCode> {
    let DescribeShareGroupOffsetsRequestGroup { group_id, topics } = asked;
    groups::check_share_protocol(broker)?;
    groups::check(broker, context, AclOperation::Describe, &group_id)?;
    let asked = match topics {
        Some(topics) => topics,
        None => known_topics(broker, context, &group_id).await?,
    };
    let sizes = asked.iter().map(|topic| (topic.topic_name.len(), topic.partitions.len()));
    check_partitions(&group_id, sizes).map_err(|_| ErrorCode::INVALID_REQUEST)?;
    let mut topics = Vec::with_capacity(asked.len());
    for topic in asked {
        topics.push(describe_topic(broker, context, &group_id, topic).await);
    }
    Ok(DescribeShareGroupOffsetsResponseGroup { group_id, topics, ..Default::default() })
}

/// The partitions that have an offset, of topics that the client may describe.
async fn known_topics(
    broker: &Broker,
    context: &RequestContext,
    group: &Text,
) -> Result<Vec<DescribeShareGroupOffsetsRequestTopic>, ErrorCode> {
    let asked = GroupRequest::SharePartitions(group.clone());
    let known: SharePartitions = groups::call_group_coordinator(broker, group, asked).await?;
    let image = broker.metadata.image_owned();
    let named = |(id, partitions)| {
        let topic_name = image.topic_by_id(id)?.name().clone();
        let is_visible = resolve::is_visible(broker, context, &topic_name);
        is_visible.then_some(DescribeShareGroupOffsetsRequestTopic { topic_name, partitions })
    };
    Ok(known.0.into_iter().filter_map(named).collect())
}

async fn describe_topic(
    broker: &Broker,
    context: &RequestContext,
    group: &Text,
    asked: DescribeShareGroupOffsetsRequestTopic,
) -> DescribeShareGroupOffsetsResponseTopic {
    let DescribeShareGroupOffsetsRequestTopic { topic_name, partitions } = asked;
    if let Err(code) = resolve::check(broker, context, AclOperation::Describe, &topic_name) {
        let refused = |partition_index| DescribeShareGroupOffsetsResponsePartition {
            error_code: code,
            error_message: code.text().map(Text::from_static),
            ..without_offset(partition_index)
        };
        let partitions = partitions.into_iter().map(refused).collect();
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
    let mut summaries = Vec::with_capacity(partitions.len());
    for some in partitions.chunks(MAX_CONCURRENT) {
        let read = some.iter().map(|index| async {
            let partition = topic.partition(*index)?;
            let key = SharePartitionKey { group: group.clone(), topic_id, partition: *index };
            broker.share.states.summary(&key, partition.leader_epoch).await.ok()
        });
        summaries.extend(join_all(read).await);
    }
    let is_started = |summary: &Option<ShareStateSummary>| summary.and_then(done_offset).is_some();
    let started = partitions.iter().zip(&summaries).filter(|(_, summary)| is_started(summary));
    let started = started.map(|(index, _)| *index).filter(|_| context.version >= HAS_LAG);
    let ends = end_offsets::of_partitions(broker, topic, started.collect()).await;
    let each = partitions.iter().zip(summaries);
    let partitions = each.map(|(index, summary)| match summary {
        Some(summary) => with_offset(*index, summary, ends.get(index).copied()),
        None => without_offset(*index),
    });
    let partitions = partitions.collect();
    DescribeShareGroupOffsetsResponseTopic { topic_name, topic_id, partitions }
}

fn without_offset(partition_index: PartitionIndex) -> DescribeShareGroupOffsetsResponsePartition {
    DescribeShareGroupOffsetsResponsePartition {
        partition_index,
        start_offset: Offset::NONE,
        ..Default::default()
    }
}

fn with_offset(
    partition_index: PartitionIndex,
    summary: ShareStateSummary,
    end: Option<Result<Offset, ErrorCode>>,
) -> DescribeShareGroupOffsetsResponsePartition {
    if let Some(Err(code)) = end {
        return DescribeShareGroupOffsetsResponsePartition {
            error_code: code,
            error_message: code.text().map(Text::from_static),
            ..without_offset(partition_index)
        };
    }
    let end = end.and_then(Result::ok);
    // A leader that has just changed may not know yet how much is acknowledged.
    let lag = end.zip(done_offset(summary)).map(|(end, done)| end.0.saturating_sub(done.0).max(0));
    DescribeShareGroupOffsetsResponsePartition {
        partition_index,
        start_offset: summary.start.unwrap_or(Offset::NONE),
        leader_epoch: summary.leader_epoch,
        lag: lag.unwrap_or(-1),
        ..Default::default()
    }
}

/// Returns the offset that the group would have reached if its completed records had no gaps, if
/// known.
fn done_offset(summary: ShareStateSummary) -> Option<Offset> {
    let (start, count) = summary.start.zip(summary.delivery_complete_count)?;
    Some(start.plus(i64::from(count)))
}
