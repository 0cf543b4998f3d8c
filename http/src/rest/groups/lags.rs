//! Consumer lag resources.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Json;
use axum::extract::Query;
use milena_admin::groups::SHARE;
use milena_admin::groups::blockers;
use milena_admin::groups::lag::{self, LagTotal};
use milena_broker::access::{AclOperation, AclResource};
use milena_broker::api::Broker;
use milena_broker::monitoring::{
    OffsetRanges, clear_marker_lags, local_range, query_status, read_age,
};
use milena_client::admin::{Admin, DescribedGroup, GroupMember, TopicPartition};
use milena_client::consumer::Isolation;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;
use milena_reports::lag::{OvertakenPartition, OvertakesQuery, PartitionLag};
use milena_runtime::system::blocking;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use utoipa::{IntoParams, ToSchema};

use super::description::readers;
use crate::context::error::Failure;
use crate::context::isolation::Level;
use crate::context::path::{ClusterRequest, GroupPartitionPath, GroupPath};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{
    List, Relationship, ResourceMetadata, check_repeated_ids, encode_path_segment,
};

/// How long the coordinator may take to count the records that were deleted unread.
const OVERTAKES_TIMEOUT: Duration = Duration::from_millis(500);
/// Limits how many groups have their lag measured at the same time, since each partition needs a
/// batch of its log in memory.
static MEASURE_PERMITS: Semaphore = Semaphore::const_new(4);
/// The timeout for the offsets of partitions without a local replica.
const LEADER_TIMEOUT: Duration = Duration::from_millis(1500);
/// The timeout for the ages in those partitions.
const AGE_TIMEOUT: Duration = Duration::from_millis(500);
/// After this long, a page starts no more fetches for ages.
const PAGE_AGE_BUDGET: Duration = Duration::from_millis(30);

/// The lag of a group in a partition.
#[derive(Serialize, ToSchema)]
pub struct ConsumerLag {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    consumer_group_id: String,
    topic_name: String,
    partition_id: i32,
    /// The member that reads the partition; empty if there is none.
    consumer_id: String,
    /// The member's instance id, if it is static.
    instance_id: Option<String>,
    /// The member's client id; empty if no member reads the partition.
    client_id: String,
    /// The committed offset: the next record to read. Without one it is -1, and the lag counts
    /// from the start of the log.
    current_offset: i64,
    /// The end offset of the records that the group may read.
    log_end_offset: i64,
    /// The number of offsets left to read. Does not count deleted records.
    lag: i64,
    /// The age of the oldest record left to read, in seconds by its timestamp. 0 if none is left;
    /// null if it has no timestamp, or if this node has no replica of the partition and the caller
    /// may not read the topic.
    lag_seconds: Option<f64>,
}

/// The lag of a group over all its partitions.
#[derive(Serialize, ToSchema)]
pub struct ConsumerGroupLagSummary {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    consumer_group_id: String,
    /// The member that reads the partition with the largest lag; empty if there is none.
    max_lag_consumer_id: String,
    /// That member's instance id, if it is static.
    max_lag_instance_id: Option<String>,
    /// That member's client id.
    max_lag_client_id: String,
    max_lag_topic_name: String,
    max_lag_partition_id: i32,
    /// The largest lag of a single partition.
    max_lag: i64,
    /// The sum of all lags.
    total_lag: i64,
    /// Present if the sum counts all records of assigned partitions without a committed offset.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    lag_is_upper_bound: bool,
    /// Present if the sum omits partitions with neither a consumer nor a committed offset.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    lag_is_partial: bool,
    /// Present if records were deleted before the group had consumed them: their number.
    #[serde(skip_serializing_if = "Option::is_none")]
    overtaken_records: Option<i64>,
    /// The age of the oldest record left to read in any partition, in seconds.
    max_lag_seconds: Option<f64>,
    /// A link to that member, or to all members if the partition is unassigned.
    max_lag_consumer: Relationship,
    max_lag_partition: Relationship,
}

/// Which records to count.
#[derive(Clone, Copy, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct LagQuery {
    /// `read_committed` counts up to the last stable offset, as Confluent does. `read_uncommitted`
    /// counts up to the high watermark, as Kafka's own tools do.
    #[serde(default)]
    #[param(inline)]
    isolation_level: Level,
}

impl ConsumerLag {
    fn of(
        call: &HttpRequestContext,
        group: &str,
        lag: &PartitionLag,
        reader: Option<&GroupMember>,
    ) -> Self {
        let (id, (topic, index)) = (encode_path_segment(group), &lag.partition);
        let path = format!("/consumer-groups/{id}/lags/{topic}/partitions/{index}");
        let name = format!("/consumer-group={id}/lag={topic}/partition={index}");
        Self {
            kind: "KafkaConsumerLag",
            metadata: call.resource(&path, &name),
            cluster_id: call.broker.cluster_id.to_string(),
            consumer_group_id: group.to_owned(),
            topic_name: topic.clone(),
            partition_id: index.0,
            consumer_id: reader.map_or_else(String::new, |reader| reader.member_id.clone()),
            instance_id: reader.and_then(|reader| reader.instance_id.clone()),
            client_id: reader.map_or_else(String::new, |reader| reader.client_id.clone()),
            current_offset: lag.committed.map_or(-1, |offset| offset.0),
            log_end_offset: lag.range.map_or(-1, |range| range.end.0),
            lag: lag.offsets().unwrap_or(0),
            lag_seconds: lag.seconds(),
        }
    }
}

impl HttpRequestContext {
    /// Returns the records of visible topics that were deleted before a group had consumed them;
    /// none if its coordinator does not respond. A share group counts its own.
    pub async fn overtaken(&self, group: &DescribedGroup) -> Vec<OvertakenPartition> {
        if group.kind == SHARE {
            return Vec::new();
        }
        let query = OvertakesQuery(&group.group);
        let report = Box::pin(query_status(&self.broker, group.coordinator, &query));
        let Ok(Ok(Some(mut found))) = timeout(OVERTAKES_TIMEOUT, report).await else {
            return Vec::new();
        };
        found.retain(|it| self.may_see(AclResource::Topic(&it.topic)));
        found
    }

    /// Returns a group's lag in each existing partition that has an offset or a consumer, or
    /// `only` in one. The largest lag comes first.
    ///
    /// # Errors
    /// If the coordinator does not respond, or a leader that a consumer group's lag depends on.
    pub async fn lags(
        &self,
        group: &DescribedGroup,
        isolation: Isolation,
        only: Option<&TopicPartition>,
    ) -> Result<Vec<PartitionLag>, Failure> {
        let mut lags = self.progress(&self.admin(), group).await?;
        lags.retain(|lag| only.is_none_or(|only| *only == lag.partition));
        self.measure_lags(lags, group.kind, isolation, AGE_TIMEOUT).await
    }

    /// Returns a group's offsets and assigned partitions, without their lag.
    pub async fn progress(
        &self,
        admin: &Admin,
        group: &DescribedGroup,
    ) -> Result<Vec<PartitionLag>, Failure> {
        let permission = (AclOperation::Describe, AclResource::Group(&group.group));
        let mut lags =
            lag::progress(admin, group).await.map_err(|it| self.failure(it, permission))?;
        // A classic assignment can name any topic, and lags are measured with the node's identity.
        lags.retain(|lag| {
            lag.committed.is_some() || self.may_see(AclResource::Topic(&lag.partition.0))
        });
        Ok(lags)
    }

    /// Like [`lags`](Self::lags) for the offsets of a group of this kind, but soon stops fetching
    /// ages from other brokers. Those of the largest lags come first. Ranges that are already
    /// known are not requested again.
    pub async fn lags_for_page(
        &self,
        committed: Vec<PartitionLag>,
        kind: &str,
    ) -> Result<Vec<PartitionLag>, Failure> {
        self.measure_lags(committed, kind, Isolation::ReadUncommitted, PAGE_AGE_BUDGET).await
    }

    /// Sums a group's lags, and notes the partitions of their topics that are missing.
    pub fn total_lag(&self, lags: &[PartitionLag]) -> LagTotal {
        let image = self.broker.metadata.image();
        LagTotal::of(lags, &|name| image.topic(name).map_or(0, |it| it.partitions().count()))
    }

    async fn measure_lags(
        &self,
        lags: Vec<PartitionLag>,
        kind: &str,
        isolation: Isolation,
        age_budget: Duration,
    ) -> Result<Vec<PartitionLag>, Failure> {
        let admin = self.admin();
        let permit = MEASURE_PERMITS.acquire().await.map_err(|_| shutting_down())?;
        let broker = Arc::clone(&self.broker);
        let measured = blocking::spawn(move || {
            // This task keeps running if the client disconnects, so it must own the permit.
            let _permit = permit;
            measure_locally(&broker, lags, isolation)
        });
        let (mut lags, mut remote) = measured.await.map_err(|_| shutting_down())?;
        // After a timeout the ranges are unknown, as they are after any other failure of a leader.
        let ranges = async {
            if isolation == Isolation::ReadUncommitted {
                self.add_ranges_of_leaders(&mut remote).await;
            }
            lag::add_ranges(&admin, &mut remote, isolation).await
        };
        timeout(LEADER_TIMEOUT, ranges).await.unwrap_or(Ok(()))?;
        if let Some(unknown) = remote.iter().find(|lag| lag.range.is_none() && kind != SHARE) {
            let (topic, index) = &unknown.partition;
            let message = format!("the leader of {topic}-{index} does not respond").into();
            return Err(Failure::from_error_code(ErrorCode::BROKER_NOT_AVAILABLE, Some(&message)));
        }
        // The ages below need the permission to read, and small lags get theirs last.
        clear_marker_lags(&self.broker, &mut remote, AGE_TIMEOUT).await;
        // A fetch without the permission would be audited as a denial.
        let mut readable: Vec<&mut PartitionLag> =
            remote.iter_mut().filter(|lag| self.may_read(&lag.partition.0)).collect();
        readable.retain(|lag| lag.age.is_none());
        readable.sort_by_key(|lag| lag.offsets());
        let (now, began_at) = (self.broker.clock.now(), Instant::now());
        while !readable.is_empty() && began_at.elapsed() < age_budget {
            let largest = readable.split_off(readable.len().saturating_sub(lag::MAX_FETCHES));
            let left = AGE_TIMEOUT.saturating_sub(began_at.elapsed());
            let _ = timeout(left, lag::add_ages(&admin, largest, isolation, now)).await;
        }
        lags.append(&mut remote);
        lags.sort_by(|a, b| {
            b.offsets().cmp(&a.offsets()).then_with(|| a.partition.cmp(&b.partition))
        });
        Ok(lags)
    }

    /// Queries the leaders once. Unlike a client, this needs no copy of the topics' metadata.
    async fn add_ranges_of_leaders(&self, lags: &mut [PartitionLag]) {
        let unknown = lags.iter().filter(|lag| lag.range.is_none());
        let partitions = unknown.map(|lag| lag.partition.clone()).collect();
        let ranges = OffsetRanges::at_leaders(&self.broker, partitions, LEADER_TIMEOUT).await;
        for lag in lags {
            if let Some(range) = ranges.get(&lag.partition) {
                lag.set_range(*range);
            }
        }
    }

    /// Adds the keys of blocking records, in the topics that the caller may read.
    pub async fn add_blocked_keys(&self, lags: &mut [PartitionLag]) {
        blockers::add_keys(&self.admin(), lags, &|topic| self.may_read(topic)).await;
    }

    fn may_read(&self, topic: &str) -> bool {
        self.may(AclOperation::Read, AclResource::Topic(topic))
    }
}

/// Measures the lags in partitions with a local replica, and returns them and the others. Drops
/// those in partitions that no longer exist. Blocks.
fn measure_locally(
    broker: &Broker,
    lags: Vec<PartitionLag>,
    isolation: Isolation,
) -> (Vec<PartitionLag>, Vec<PartitionLag>) {
    let image = broker.metadata.image_owned();
    let (mut measured, mut remote) = (Vec::new(), Vec::new());
    for mut lag in lags {
        let (topic, index) = (image.topic(&lag.partition.0), lag.partition.1);
        let Some(topic) = topic.filter(|topic| topic.partition(index).is_some()) else { continue };
        match broker.replicas.hosting(&topic.id(), index) {
            Ok(local) => {
                lag.set_range(local_range(&local, isolation));
                read_age(broker, &mut lag, &local, isolation);
                measured.push(lag);
            }
            Err(_) => remote.push(lag),
        }
    }
    (measured, remote)
}

/// Returns a consumer group and its lags, of which at least one has an offset or records.
async fn requested_lags(
    at: &HttpRequestContext,
    id: &str,
    query: LagQuery,
    only: Option<&TopicPartition>,
) -> Result<(DescribedGroup, Vec<PartitionLag>), Failure> {
    let group = at.group(id).await?.group;
    let lags = at.lags(&group, query.isolation_level.into(), only).await?;
    if lags.iter().any(PartitionLag::is_counted) { Ok((group, lags)) } else { Err(no_offset(id)) }
}

/// Returns the resource for the largest of a group's lags.
fn largest(
    at: &HttpRequestContext,
    group: &DescribedGroup,
    lags: &[PartitionLag],
) -> Result<ConsumerLag, Failure> {
    let lag = lags.first().ok_or_else(|| no_offset(&group.group))?;
    Ok(ConsumerLag::of(at, &group.group, lag, readers(group).get(&lag.partition).copied()))
}

/// 404, as in Confluent's API.
fn no_offset(group: &str) -> Failure {
    Failure::not_found(format!("group {group} has no such committed offset"))
}

fn shutting_down() -> Failure {
    Failure::from_error_code(ErrorCode::UNKNOWN_SERVER_ERROR, Some(&"the node is stopping".into()))
}

/// Lists the lag of a group in each partition with an offset or a consumer, the largest first.
#[utoipa::path(get,
    path = "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}/lags",
    operation_id = "listConsumerLags", tag = "Consumer groups", params(GroupPath, LagQuery),
    responses((status = 200, description = "The lags.", body = List<ConsumerLag>), Failure))]
pub async fn list(
    at: ClusterRequest<GroupPath>,
    Query(query): Query<LagQuery>,
) -> Result<Json<List<ConsumerLag>>, Failure> {
    let id = at.path.consumer_group_id.as_str();
    let (group, lags) = requested_lags(&at, id, query, None).await?;
    let readers = readers(&group);
    let reader = |lag: &PartitionLag| readers.get(&lag.partition).copied();
    let id_bytes = |it: &GroupMember| {
        it.member_id.len() + it.instance_id.as_ref().map_or(0, String::len) + it.client_id.len()
    };
    check_repeated_ids(lags.iter().map(|lag| id.len() + reader(lag).map_or(0, id_bytes)))?;
    let data = lags.iter().map(|lag| ConsumerLag::of(&at, id, lag, reader(lag))).collect();
    let path = format!("/consumer-groups/{}/lags", encode_path_segment(id));
    Ok(Json(at.list("KafkaConsumerLagList", &path, data)))
}

/// Describes the lag of a group in a partition.
#[utoipa::path(get,
    path = "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}\
        /lags/{topic_name}/partitions/{partition_id}",
    operation_id = "getConsumerLag", tag = "Consumer groups", params(GroupPartitionPath, LagQuery),
    responses((status = 200, description = "The lag.", body = ConsumerLag), Failure))]
pub async fn one(
    at: ClusterRequest<GroupPartitionPath>,
    Query(query): Query<LagQuery>,
) -> Result<Json<ConsumerLag>, Failure> {
    let GroupPartitionPath { consumer_group_id: id, topic_name, partition_id, .. } = &at.path;
    let partition = (topic_name.clone(), PartitionIndex(*partition_id));
    let (group, lags) = requested_lags(&at, id, query, Some(&partition)).await?;
    largest(&at, &group, &lags).map(Json)
}

/// Summarises the lag of a group: the total, and the partition with the largest lag.
#[utoipa::path(get,
    path = "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}/lag-summary",
    operation_id = "getConsumerGroupLagSummary", tag = "Consumer groups",
    params(GroupPath, LagQuery),
    responses(
        (status = 200, description = "The lag.", body = ConsumerGroupLagSummary),
        Failure,
    ))]
pub async fn summary(
    at: ClusterRequest<GroupPath>,
    Query(query): Query<LagQuery>,
) -> Result<Json<ConsumerGroupLagSummary>, Failure> {
    let id = at.path.consumer_group_id.as_str();
    let (group, lags) = requested_lags(&at, id, query, None).await?;
    let overtaken = at.overtaken(&group).await;
    let (most, total) = (largest(&at, &group, &lags)?, at.total_lag(&lags));
    let path = format!("/consumer-groups/{}", encode_path_segment(id));
    let consumer = match most.consumer_id.as_str() {
        "" => format!("{path}/consumers"),
        consumer => format!("{path}/consumers/{}", encode_path_segment(consumer)),
    };
    let (topic, index) = (&most.topic_name, most.partition_id);
    let name = format!("/consumer-group={}/lag-summary", encode_path_segment(id));
    Ok(Json(ConsumerGroupLagSummary {
        kind: "KafkaConsumerGroupLagSummary",
        metadata: at.resource(&format!("{path}/lag-summary"), &name),
        cluster_id: most.cluster_id,
        consumer_group_id: most.consumer_group_id,
        total_lag: total.offsets.unwrap_or(0),
        lag_is_upper_bound: total.is_upper_bound(),
        lag_is_partial: total.is_partial(),
        overtaken_records: overtaken.iter().map(|it| it.records).reduce(i64::saturating_add),
        max_lag_seconds: lag::oldest(&lags).map(|age| age.as_secs_f64()),
        max_lag_consumer: at.link(&consumer),
        max_lag_partition: at.link(&format!("/topics/{topic}/partitions/{index}")),
        max_lag_consumer_id: most.consumer_id,
        max_lag_instance_id: most.instance_id,
        max_lag_client_id: most.client_id,
        max_lag_topic_name: most.topic_name,
        max_lag_partition_id: most.partition_id,
        max_lag: most.lag,
    }))
}
