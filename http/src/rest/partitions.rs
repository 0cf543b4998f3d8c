//! Partitions, the offsets in them, and their replicas.

use std::sync::Arc;

use axum::Json;
use axum::extract::Query;
use axum::response::Response;
use milena_broker::access::{AclOperation, AclResource};
use milena_broker::api::Broker;
use milena_client::admin::OffsetSpec;
use milena_client::consumer::Isolation;
use milena_cluster::metadata::image::{MetadataImage, PartitionImage};
use milena_protocol::api::metadata::{MetadataPartition, MetadataTopic};
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_reports::health::PartitionHealth;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::context::error::Failure;
use crate::context::path::{
    BrokerPath, ClusterPath, ClusterRequest, PartitionPath, ReplicaPath, TopicPath,
};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{List, Relationship, ResourceMetadata};
use crate::rest::brokers;

/// The metadata of a partition.
#[derive(Serialize, ToSchema)]
pub struct Partition {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    topic_name: String,
    partition_id: i32,
    /// The leader; omitted if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<Relationship>,
    /// The leader epoch, which increases with every election.
    leader_epoch: i32,
    /// The partition epoch, which increases with every change to the partition's metadata.
    partition_epoch: i32,
    /// The brokers with a replica, the preferred leader first.
    assigned_replicas: Vec<i32>,
    /// The replicas that are in sync: they have every acknowledged record.
    in_sync_replicas: Vec<i32>,
    /// How many replicas have to be in sync for writes with acks=all: `min.insync.replicas`.
    min_in_sync_replicas: usize,
    /// Replicas outside of the ISR that still have every acknowledged record (KIP-966).
    eligible_leader_replicas: Vec<i32>,
    /// The last known eligible leader replicas.
    last_known_eligible_leader_replicas: Vec<i32>,
    /// The replicas on brokers that are fenced or gone.
    offline_replicas: Vec<i32>,
    /// Whether it has no leader, so that it can be neither written nor read.
    is_offline: bool,
    /// Whether fewer replicas are in sync than assigned.
    is_under_replicated: bool,
    /// Whether writes with acks=all are rejected.
    is_under_min_isr: bool,
    /// Whether losing one more replica would make writes with acks=all fail.
    is_at_min_isr: bool,
    /// Whether its replicas are being reassigned.
    is_reassigning: bool,
    replicas: Relationship,
    reassignment: Relationship,
}

fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0).collect()
}

impl Partition {
    fn of(
        call: &HttpRequestContext,
        look: &PartitionView,
        topic: &str,
        partition: &MetadataPartition,
    ) -> Self {
        let (index, leader) = (partition.partition_index, partition.leader_id);
        let standing = look.standing(topic, partition);
        let kept = look.partition_image(topic, index);
        let eligible =
            |of: fn(&PartitionImage) -> &Vec<NodeId>| kept.map_or(Vec::new(), |kept| ids(of(kept)));
        let path = format!("/topics/{topic}/partitions/{index}");
        Self {
            kind: "KafkaPartition",
            metadata: call.resource(&path, &format!("/topic={topic}/partition={index}")),
            cluster_id: call.broker.cluster_id.to_string(),
            topic_name: topic.to_owned(),
            partition_id: index.0,
            leader: (leader != NodeId::NONE)
                .then(|| call.link(&format!("{path}/replicas/{leader}"))),
            leader_epoch: partition.leader_epoch.0,
            partition_epoch: kept.map_or(-1, |kept| kept.partition_epoch),
            assigned_replicas: ids(&partition.replica_nodes),
            in_sync_replicas: ids(&partition.isr_nodes),
            min_in_sync_replicas: standing.min_in_sync,
            eligible_leader_replicas: eligible(|kept| &kept.elr),
            last_known_eligible_leader_replicas: eligible(|kept| &kept.last_known_elr),
            offline_replicas: ids(&partition.offline_replicas),
            is_offline: !standing.has_leader,
            is_under_replicated: standing.is_under_replicated(),
            is_under_min_isr: standing.is_under_min_isr(),
            is_at_min_isr: standing.is_at_min_isr(),
            is_reassigning: standing.is_moving,
            replicas: call.link(&format!("{path}/replicas")),
            reassignment: call.link(&format!("{path}/reassignment")),
        }
    }
}

/// Details of partitions that the metadata has and Kafka's Metadata response leaves out.
struct PartitionView {
    broker: Arc<Broker>,
    image: Arc<MetadataImage>,
}

impl PartitionView {
    fn at(call: &HttpRequestContext) -> Self {
        Self { broker: call.broker.clone(), image: call.broker.metadata.image_owned() }
    }

    /// Returns the partition's metadata; `None` if the partition has just been deleted.
    fn partition_image(&self, topic: &str, index: PartitionIndex) -> Option<&PartitionImage> {
        self.image.topic(topic)?.partition(index)
    }

    /// Returns the health of a partition. Its leader may have failed without a successor being
    /// elected yet.
    fn standing(&self, topic: &str, partition: &MetadataPartition) -> PartitionHealth {
        let resolver = self.broker.resolver(&self.image);
        let adding = self
            .partition_image(topic, partition.partition_index)
            .map(|kept| (kept.adding_replicas.len(), kept.is_reassigning()));
        let (adding, is_moving) = adding.unwrap_or_default();
        PartitionHealth {
            has_leader: partition.leader_id != NodeId::NONE,
            replicas: partition.replica_nodes.len(),
            adding,
            in_sync: partition.isr_nodes.len(),
            min_in_sync: resolver
                .min_in_sync(topic)
                .with_replicas(partition.replica_nodes.len().saturating_sub(adding)),
            is_moving,
        }
    }
}

/// Which partitions to list.
#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct PartitionFilter {
    /// Only partitions in this state; all by default.
    #[param(inline)]
    state: Option<PartitionState>,
}

/// A state of a partition.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum PartitionState {
    /// It has no leader.
    Offline,
    /// Fewer replicas are in sync than assigned.
    UnderReplicated,
    /// Writes with acks=all are rejected.
    UnderMinIsr,
    /// Losing one more replica would make writes with acks=all fail.
    AtMinIsr,
    /// Its replicas are being reassigned.
    Reassigning,
}

impl PartitionState {
    fn holds(self, standing: &PartitionHealth) -> bool {
        match self {
            Self::Offline => !standing.has_leader,
            Self::UnderReplicated => standing.is_under_replicated(),
            Self::UnderMinIsr => standing.is_under_min_isr(),
            Self::AtMinIsr => standing.is_at_min_isr(),
            Self::Reassigning => standing.is_moving,
        }
    }
}

impl PartitionFilter {
    /// Returns the partitions of a topic that match the query.
    fn of_topic(
        &self,
        call: &HttpRequestContext,
        look: &PartitionView,
        topic: &MetadataTopic,
    ) -> Vec<Partition> {
        let name = topic.name.as_deref().unwrap_or_default();
        let is_wanted = |found: &&MetadataPartition| {
            self.state.is_none_or(|state| state.holds(&look.standing(name, found)))
        };
        let wanted = topic.partitions.iter().filter(is_wanted);
        wanted.map(|found| Partition::of(call, look, name, found)).collect()
    }
}

/// A replica of a partition.
#[derive(Serialize, ToSchema)]
pub struct Replica {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    topic_name: String,
    partition_id: i32,
    broker_id: i32,
    /// Whether it is the leader.
    is_leader: bool,
    /// Whether it is in sync.
    is_in_sync: bool,
    /// Whether it has every acknowledged record although it is not in sync (KIP-966).
    is_eligible_leader: bool,
    /// Whether it is the preferred leader.
    is_preferred_leader: bool,
    /// Whether its broker is fenced or gone.
    is_offline: bool,
    /// Whether a reassignment adds it.
    is_adding: bool,
    /// Whether a reassignment removes it.
    is_removing: bool,
    broker: Relationship,
}

impl Replica {
    fn of(
        call: &HttpRequestContext,
        look: &PartitionView,
        (topic, partition): (&str, &MetadataPartition),
        node: NodeId,
    ) -> Self {
        let index = partition.partition_index;
        let kept = look.partition_image(topic, index);
        let is_among = |of: fn(&PartitionImage) -> &Vec<NodeId>| {
            kept.is_some_and(|kept| of(kept).contains(&node))
        };
        let path = format!("/topics/{topic}/partitions/{index}/replicas/{node}");
        let name = format!("/topic={topic}/partition={index}/replica={node}");
        Self {
            kind: "KafkaReplica",
            metadata: call.resource(&path, &name),
            cluster_id: call.broker.cluster_id.to_string(),
            topic_name: topic.to_owned(),
            partition_id: index.0,
            broker_id: node.0,
            is_leader: node == partition.leader_id,
            is_in_sync: partition.isr_nodes.contains(&node),
            is_eligible_leader: is_among(|kept| &kept.elr),
            is_preferred_leader: partition.replica_nodes.first() == Some(&node),
            is_offline: partition.offline_replicas.contains(&node),
            is_adding: is_among(|kept| &kept.adding_replicas),
            is_removing: is_among(|kept| &kept.removing_replicas),
            broker: call.link(&format!("/brokers/{node}")),
        }
    }
}

/// The first and the end offset of a partition.
#[derive(Serialize, ToSchema)]
pub struct PartitionWithOffsets {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    topic_name: String,
    partition_id: i32,
    /// The first available offset.
    earliest_offset: i64,
    /// The end offset, as consumers see it: the offset after the last acknowledged record.
    latest_offset: i64,
}

impl HttpRequestContext {
    async fn partition(&self, topic: &str, index: i32) -> Result<MetadataPartition, Failure> {
        let found = self.topic(topic).await?;
        let mut partitions = found.partitions.into_iter();
        let partition = partitions.find(|partition| partition.partition_index.0 == index);
        partition.ok_or_else(|| Failure::no_partition(topic, index))
    }

    async fn find_offset(&self, topic: &str, index: i32, spec: OffsetSpec) -> Result<i64, Failure> {
        let (admin, leader) = (self.admin(), self.leader(topic, index)?);
        let lookup = [((topic.to_owned(), PartitionIndex(index)), spec)].into();
        let found = admin.offsets_at_broker(leader, &lookup, Isolation::ReadUncommitted).await;
        let found =
            found.into_values().next().ok_or_else(|| Failure::no_partition(topic, index))?;
        let right = (AclOperation::Describe, AclResource::Topic(topic));
        Ok(found.map_err(|error| self.failure(error, right))?.offset.0)
    }

    pub async fn earliest_offset(&self, topic: &str, index: i32) -> Result<i64, Failure> {
        self.find_offset(topic, index, OffsetSpec::Earliest).await
    }

    pub async fn latest_offset(&self, topic: &str, index: i32) -> Result<i64, Failure> {
        self.find_offset(topic, index, OffsetSpec::Latest).await
    }
}

/// Lists the partitions of a topic.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions",
    operation_id = "listPartitions", tag = "Partitions", params(TopicPath, PartitionFilter),
    responses((status = 200, description = "The partitions.", body = List<Partition>), Failure))]
pub async fn list(
    at: ClusterRequest<TopicPath>,
    Query(wanted): Query<PartitionFilter>,
) -> Result<Json<List<Partition>>, Failure> {
    let name = at.path.topic_name.as_str();
    let topic = at.topic(name).await?;
    let data = wanted.of_topic(&at, &PartitionView::at(&at), &topic);
    Ok(Json(at.list("KafkaPartitionList", &format!("/topics/{name}/partitions"), data)))
}

/// Lists the partitions of all topics that the caller may describe.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/topics/-/partitions",
    operation_id = "listAllPartitions", tag = "Partitions", params(ClusterPath, PartitionFilter),
    responses((status = 200, description = "The partitions.", body = List<Partition>), Failure))]
pub async fn list_all(
    at: ClusterRequest<ClusterPath>,
    Query(wanted): Query<PartitionFilter>,
) -> Result<Response, Failure> {
    let list = at.list("KafkaPartitionList", "/topics/-/partitions", Vec::new());
    let rows = move |call: &HttpRequestContext, topic: &MetadataTopic| {
        wanted.of_topic(call, &PartitionView::at(call), topic)
    };
    Ok(at.stream_by_topic(list, rows).await)
}

/// Describes a partition.
#[utoipa::path(get,
    path = "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions/{partition_id}",
    operation_id = "getPartition", tag = "Partitions", params(PartitionPath),
    responses((status = 200, description = "The partition.", body = Partition), Failure))]
pub async fn one(at: ClusterRequest<PartitionPath>) -> Result<Json<Partition>, Failure> {
    let name = at.path.topic_name.as_str();
    let partition = at.partition(name, at.path.partition_id).await?;
    Ok(Json(Partition::of(&at, &PartitionView::at(&at), name, &partition)))
}

/// Which offsets to return.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct OffsetType {
    /// Only `earliest_and_latest`.
    offset_type: Option<String>,
}

/// Returns the first and the end offset of a partition.
#[utoipa::path(get,
    path = "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions/{partition_id}/offset",
    operation_id = "getPartitionOffsets", tag = "Partitions", params(PartitionPath, OffsetType),
    responses(
        (status = 200, description = "The offsets.", body = PartitionWithOffsets),
        Failure,
    ))]
pub async fn offset(
    at: ClusterRequest<PartitionPath>,
    Query(asked): Query<OffsetType>,
) -> Result<Json<PartitionWithOffsets>, Failure> {
    let kind = asked.offset_type.as_deref().unwrap_or("earliest_and_latest");
    if kind != "earliest_and_latest" {
        let message = format!("offset_type {kind} is not supported; use earliest_and_latest");
        return Err(Failure::bad_request(message));
    }
    let PartitionPath { topic_name: name, partition_id: index, .. } = &at.path;
    at.partition(name, *index).await?;
    let earliest_offset = at.earliest_offset(name, *index).await?;
    let latest_offset = at.latest_offset(name, *index).await?;
    let path = format!("/topics/{name}/partitions/{index}/offset");
    let resource_name = format!("/topic={name}/partition={index}/offset_type={kind}");
    Ok(Json(PartitionWithOffsets {
        kind: "KafkaPartitionWithOffsets",
        metadata: at.resource(&path, &resource_name),
        cluster_id: at.broker.cluster_id.to_string(),
        topic_name: name.clone(),
        partition_id: *index,
        earliest_offset,
        latest_offset,
    }))
}

/// Lists the replicas of a partition, the preferred leader first.
#[utoipa::path(get,
    path = "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions/{partition_id}/replicas",
    operation_id = "listReplicas", tag = "Replicas", params(PartitionPath),
    responses((status = 200, description = "The replicas.", body = List<Replica>), Failure))]
pub async fn replicas(at: ClusterRequest<PartitionPath>) -> Result<Json<List<Replica>>, Failure> {
    let PartitionPath { topic_name: name, partition_id: index, .. } = &at.path;
    let partition = at.partition(name, *index).await?;
    let look = PartitionView::at(&at);
    let nodes = partition.replica_nodes.iter();
    let data = nodes.map(|node| Replica::of(&at, &look, (name, &partition), *node)).collect();
    let path = format!("/topics/{name}/partitions/{index}/replicas");
    Ok(Json(at.list("KafkaReplicaList", &path, data)))
}

/// Describes a replica of a partition.
#[utoipa::path(get,
    path = "/v3/clusters/{cluster_id}/topics/{topic_name}\
        /partitions/{partition_id}/replicas/{broker_id}",
    operation_id = "getReplica", tag = "Replicas", params(ReplicaPath),
    responses((status = 200, description = "The replica.", body = Replica), Failure))]
pub async fn replica(at: ClusterRequest<ReplicaPath>) -> Result<Json<Replica>, Failure> {
    let ReplicaPath { topic_name: name, partition_id: index, broker_id, .. } = &at.path;
    let partition = at.partition(name, *index).await?;
    let node = NodeId(*broker_id);
    if !partition.replica_nodes.contains(&node) {
        let message = format!("broker {node} has no replica of {name}-{index}");
        return Err(Failure::not_found(message));
    }
    Ok(Json(Replica::of(&at, &PartitionView::at(&at), (name, &partition), node)))
}

/// Lists the replicas on a broker, by topic and partition.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/brokers/{broker_id}/partition-replicas",
    operation_id = "listBrokerReplicas", tag = "Replicas", params(BrokerPath),
    responses((status = 200, description = "The replicas.", body = List<Replica>), Failure))]
pub async fn replicas_of_broker(at: ClusterRequest<BrokerPath>) -> Result<Response, Failure> {
    let id = at.path.broker_id;
    let node = NodeId(id);
    if at.broker.metadata.image().broker(node).is_none() {
        return Err(brokers::broker_not_found(id));
    }
    let list =
        at.list("KafkaReplicaList", &format!("/brokers/{id}/partition-replicas"), Vec::new());
    let rows = move |call: &HttpRequestContext, topic: &MetadataTopic| -> Vec<Replica> {
        let (name, look) = (topic.name.as_deref().unwrap_or_default(), PartitionView::at(call));
        let here = topic.partitions.iter().filter(|found| found.replica_nodes.contains(&node));
        here.map(|partition| Replica::of(call, &look, (name, partition), node)).collect()
    };
    Ok(at.stream_by_topic(list, rows).await)
}
