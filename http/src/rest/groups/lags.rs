//! Consumer lag resources.

use std::sync::Arc;

use axum::Json;
use axum::extract::Query;
use axum::extract::rejection::QueryRejection;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use utoipa::{IntoParams, ToSchema};

use super::description::{GroupDescription, GroupMember, TopicPartition};
use crate::context::error::Failure;
use crate::context::path::{ClusterRequest, GroupPartitionPath, GroupPath};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{
    List, Relationship, ResourceMetadata, check_repeated_ids, encode_path_segment,
};
use crate::monitoring::group_lag::{GroupLag, GroupOffset, IsolationLevel};
use crate::monitoring::offset_ranges::OffsetRanges;
use milena_broker::broker::Broker;
use milena_broker::system::blocking;

/// Limits how many groups have their lag measured at the same time, since each partition needs a
/// batch of its log in memory.
static MEASURE_PERMITS: Semaphore = Semaphore::const_new(4);

/// The lag of a group in a partition.
#[derive(Debug, Serialize, ToSchema)]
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
    /// The committed offset: the next record to read.
    current_offset: i64,
    /// The end offset of the records that the group may read.
    log_end_offset: i64,
    /// The number of offsets left to read. Does not count deleted records.
    lag: i64,
    /// The age of the oldest record left to read, in seconds by its timestamp. 0 if none is left;
    /// null if it has no timestamp or this node has no replica of the partition.
    lag_seconds: Option<f64>,
}

/// The lag of a group over all its partitions.
#[derive(Debug, Serialize, ToSchema)]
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
    /// The age of the oldest record left to read in any partition, in seconds.
    max_lag_seconds: Option<f64>,
    /// A link to that member, or to all members if the partition is unassigned.
    max_lag_consumer: Relationship,
    max_lag_partition: Relationship,
}

/// Which records to count.
#[derive(Clone, Copy, Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct LagQuery {
    /// `read_committed` counts up to the last stable offset, as Confluent does. `read_uncommitted`
    /// counts up to the high watermark, as Kafka's own tools do.
    #[serde(default)]
    #[param(inline)]
    isolation_level: Level,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum Level {
    #[default]
    ReadCommitted,
    ReadUncommitted,
}

impl LagQuery {
    fn isolation(self) -> IsolationLevel {
        match self.isolation_level {
            Level::ReadCommitted => IsolationLevel::ReadCommitted,
            Level::ReadUncommitted => IsolationLevel::ReadUncommitted,
        }
    }
}

/// The lag of a group in one partition.
#[derive(Debug)]
pub struct PartitionLag {
    /// The partition.
    pub place: TopicPartition,
    /// The committed offset.
    pub current: i64,
    /// The lag relative to the end of the log.
    pub lag: GroupLag,
    /// The age of the oldest record left to read, in seconds, if it is known.
    pub seconds: Option<f64>,
}

impl PartitionLag {
    /// Measures the lag in the local log. Blocks.
    fn of(broker: &Broker, committed: GroupOffset, isolation: IsolationLevel) -> Option<Self> {
        let partition = committed.find(broker)?;
        let lag = GroupLag::of(&partition, committed.offset, isolation);
        let age = lag.age(&partition, broker.clock.now()).unwrap_or_else(|error| {
            tracing::debug!(%partition, %error, "cannot determine the age of a group's lag");
            None
        });
        Some(Self {
            place: (committed.topic, committed.partition.0),
            current: committed.offset.0,
            lag,
            seconds: age.map(|age| age.as_secs_f64()),
        })
    }

    fn to_resource(
        &self,
        call: &HttpRequestContext,
        group: &str,
        reader: Option<&GroupMember>,
    ) -> ConsumerLag {
        let (id, (topic, index)) = (encode_path_segment(group), &self.place);
        let path = format!("/consumer-groups/{id}/lags/{topic}/partitions/{index}");
        let name = format!("/consumer-group={id}/lag={topic}/partition={index}");
        ConsumerLag {
            kind: "KafkaConsumerLag",
            metadata: call.resource(&path, &name),
            cluster_id: call.broker.cluster_id.to_string(),
            consumer_group_id: group.to_owned(),
            topic_name: topic.to_string(),
            partition_id: *index,
            consumer_id: reader.map_or_else(String::new, |reader| reader.id.clone()),
            instance_id: reader.and_then(|reader| reader.instance_id.clone()),
            client_id: reader.map_or_else(String::new, |reader| reader.client_id.clone()),
            current_offset: self.current,
            log_end_offset: self.lag.end.0,
            lag: self.lag.offsets(),
            lag_seconds: self.seconds,
        }
    }
}

impl HttpRequestContext {
    /// Fetches the lag of partitions without a local replica from their leaders. The age of the
    /// oldest unread record is not available for them.
    async fn remote_lags(
        &self,
        committed: Vec<GroupOffset>,
        isolation: IsolationLevel,
    ) -> Result<Vec<PartitionLag>, Failure> {
        let image = self.broker.metadata.image_owned();
        let there = committed.into_iter().filter(|one| one.is_there(&image));
        let there: Vec<GroupOffset> = there.collect();
        let places = there.iter().map(|one| (one.topic.clone(), one.partition)).collect();
        let ranges = OffsetRanges::fetch(&self.broker, places, isolation).await;
        let measured = there.into_iter().map(|one| {
            let place = (one.topic, one.partition);
            let lag = ranges.lag(&place, one.offset).ok_or_else(|| leader_unavailable(&place))?;
            let seconds = (lag.offsets() == 0).then_some(0.0);
            let (topic, PartitionIndex(index)) = place;
            Ok(PartitionLag { place: (topic, index), current: one.offset.0, lag, seconds })
        });
        measured.collect()
    }

    /// Returns a group and its lag in each partition that has a committed offset and still exists,
    /// largest first.
    ///
    /// # Errors
    /// 404 if there is no such group or it has no such offset, as in Confluent's API; otherwise the
    /// coordinator's failure.
    pub async fn lags(
        &self,
        id: &str,
        isolation: IsolationLevel,
        is_asked: impl Fn(&GroupOffset) -> bool,
    ) -> Result<(GroupDescription, Vec<PartitionLag>), Failure> {
        let group = self.group(id).await?;
        let mut committed = self.committed(id).await?;
        committed.retain(is_asked);
        let (here, elsewhere): (Vec<_>, Vec<_>) =
            committed.into_iter().partition(|one| one.find(&self.broker).is_some());
        let turn = MEASURE_PERMITS.acquire().await.map_err(|_| shutting_down())?;
        let broker = Arc::clone(&self.broker);
        let measured = blocking::spawn(move || {
            // This task keeps running if the client disconnects, so it must own the permit.
            let _turn = turn;
            let measure = |committed| PartitionLag::of(&broker, committed, isolation);
            here.into_iter().filter_map(measure).collect::<Vec<_>>()
        });
        let mut measured = measured.await.map_err(|_| shutting_down())?;
        measured.extend(self.remote_lags(elsewhere, isolation).await?);
        if measured.is_empty() {
            return Err(Failure::not_found(format!("group {id} has committed no such offset")));
        }
        measured.sort_by(|a, b| {
            b.lag.offsets().cmp(&a.lag.offsets()).then_with(|| a.place.cmp(&b.place))
        });
        Ok((group, measured))
    }
}

fn leader_unavailable((topic, PartitionIndex(index)): &(Text, PartitionIndex)) -> Failure {
    let message = Text::from(format!("the leader of {topic}-{index} does not answer"));
    Failure::from_error_code(ErrorCode::BROKER_NOT_AVAILABLE, Some(&message))
}

fn shutting_down() -> Failure {
    Failure::from_error_code(ErrorCode::UNKNOWN_SERVER_ERROR, Some(&"the node is stopping".into()))
}

/// Lists the lag of a group in each partition with a committed offset, the largest first.
#[utoipa::path(get,
    path = "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}/lags",
    operation_id = "listConsumerLags", tag = "Consumer groups", params(GroupPath, LagQuery),
    responses((status = 200, description = "The lags.", body = List<ConsumerLag>), Failure))]
pub async fn list(
    at: ClusterRequest<GroupPath>,
    query: Result<Query<LagQuery>, QueryRejection>,
) -> Result<Json<List<ConsumerLag>>, Failure> {
    let Query(counted) = query.map_err(Failure::bad_query)?;
    let id = at.path.consumer_group_id.as_str();
    let (group, measured) = at.lags(id, counted.isolation(), |_| true).await?;
    let readers = group.readers();
    check_repeated_ids(
        measured
            .iter()
            .map(|one| id.len() + readers.get(&one.place).map_or(0, |reader| reader.id_bytes())),
    )?;
    let told = |one: &PartitionLag| one.to_resource(&at, id, readers.get(&one.place).copied());
    let data = measured.iter().map(told).collect();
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
    query: Result<Query<LagQuery>, QueryRejection>,
) -> Result<Json<ConsumerLag>, Failure> {
    let Query(counted) = query.map_err(Failure::bad_query)?;
    let GroupPartitionPath { consumer_group_id: id, topic_name, partition_id, .. } = &at.path;
    let is_asked =
        |one: &GroupOffset| *one.topic == **topic_name && one.partition.0 == *partition_id;
    let (group, measured) = at.lags(id, counted.isolation(), is_asked).await?;
    let missing = || Failure::not_found(format!("group {id} has committed no such offset"));
    let found = measured.first().ok_or_else(missing)?;
    Ok(Json(found.to_resource(&at, id, group.readers().get(&found.place).copied())))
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
    query: Result<Query<LagQuery>, QueryRejection>,
) -> Result<Json<ConsumerGroupLagSummary>, Failure> {
    let Query(counted) = query.map_err(Failure::bad_query)?;
    let id = at.path.consumer_group_id.as_str();
    let (group, measured) = at.lags(id, counted.isolation(), |_| true).await?;
    let missing = || Failure::not_found(format!("group {id} has committed no offset"));
    let most = measured.first().ok_or_else(missing)?;
    let most = most.to_resource(&at, id, group.readers().get(&most.place).copied());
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
        total_lag: measured.iter().map(|one| one.lag.offsets()).sum(),
        max_lag_seconds: measured.iter().filter_map(|one| one.seconds).reduce(f64::max),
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
