//! Brokers: addresses, state, and removal of dead ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::Query;
use axum::http::StatusCode;
use milena_client::admin::DescribedBroker;
use milena_cluster::metadata::image::{BrokerImage, EndpointImage, MetadataImage};
use milena_protocol::api::ApiKey;
use milena_protocol::ids::NodeId;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::context::error::Failure;
use crate::context::path::{BrokerPath, ClusterPath, ClusterRequest};
use crate::context::permissions::ALTER_CLUSTER;
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{List, Relationship, ResourceMetadata};

/// The metadata of a broker.
#[derive(Serialize, ToSchema)]
pub struct Broker {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    broker_id: i32,
    /// The host that Kafka clients connect to.
    host: String,
    /// The port that Kafka clients connect to.
    port: i32,
    /// The broker's rack, if one is configured.
    rack: Option<String>,
    /// The broker's registered listeners.
    endpoints: Vec<BrokerEndpoint>,
    /// The broker epoch, which increases with each registration.
    broker_epoch: i64,
    /// Whether it is fenced: dead or just started, so it leads no partition and is in no ISR.
    is_fenced: bool,
    /// Whether it is shutting down and handing over its partitions.
    is_in_controlled_shutdown: bool,
    /// Whether it is the active controller.
    is_controller: bool,
    /// The number of partitions that it leads.
    leaders_count: usize,
    /// The number of partition replicas that it hosts.
    replicas_count: usize,
    configs: Relationship,
    partition_replicas: Relationship,
}

/// A listener of a broker.
#[derive(Serialize, ToSchema)]
pub struct BrokerEndpoint {
    /// The listener name.
    name: String,
    host: String,
    port: u16,
}

impl BrokerEndpoint {
    fn of(endpoint: &EndpointImage) -> Self {
        Self {
            name: endpoint.name.to_string(),
            host: endpoint.host.to_string(),
            port: endpoint.port,
        }
    }
}

/// Details of brokers that the metadata has and Kafka's DescribeCluster leaves out.
struct BrokerView {
    image: Arc<MetadataImage>,
    controller: NodeId,
    loads: BTreeMap<NodeId, BrokerLoad>,
}

/// The number of partitions on a broker.
#[derive(Clone, Copy, Debug, Default)]
struct BrokerLoad {
    leaders: usize,
    replicas: usize,
}

impl BrokerView {
    fn at(call: &HttpRequestContext) -> Self {
        let image = call.broker.metadata.image_owned();
        let mut loads: BTreeMap<NodeId, BrokerLoad> = BTreeMap::new();
        for (_, partition) in image.topics().flat_map(|topic| topic.partitions()) {
            loads.entry(partition.leader).or_default().leaders += 1;
            for replica in &partition.replicas {
                loads.entry(*replica).or_default().replicas += 1;
            }
        }
        Self { image, controller: call.broker.controllers.local.quorum().leader, loads }
    }
}

impl Broker {
    fn of(call: &HttpRequestContext, look: &BrokerView, broker: DescribedBroker) -> Self {
        let id = broker.node_id;
        let path = format!("/brokers/{id}");
        let (host, port) = broker.address.rsplit_once(':').unwrap_or_default();
        let registered = look.image.broker(id);
        let endpoints = registered.map_or(&[][..], |it| &it.endpoints);
        let load = look.loads.get(&id).copied().unwrap_or_default();
        Self {
            kind: "KafkaBroker",
            metadata: call.resource(&path, &format!("/broker={id}")),
            cluster_id: call.broker.cluster_id.to_string(),
            broker_id: id.0,
            host: host.trim_matches(['[', ']']).to_owned(),
            port: port.parse().unwrap_or(-1),
            rack: broker.rack,
            endpoints: endpoints.iter().map(BrokerEndpoint::of).collect(),
            broker_epoch: registered.map_or(-1, |it| it.epoch.0),
            is_fenced: broker.is_fenced,
            is_in_controlled_shutdown: registered.is_some_and(|it| it.in_controlled_shutdown),
            is_controller: id == look.controller,
            leaders_count: load.leaders,
            replicas_count: load.replicas,
            configs: call.link(&format!("{path}/configs")),
            partition_replicas: call.link(&format!("{path}/partition-replicas")),
        }
    }
}

pub fn broker_not_found(id: i32) -> Failure {
    Failure::not_found(format!("there is no live broker {id}"))
}

/// Which brokers to list.
#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct BrokerFilter {
    /// Whether to include fenced brokers.
    #[serde(default)]
    include_fenced_brokers: bool,
}

/// Lists the live brokers, and optionally the fenced ones.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/brokers", operation_id = "listBrokers",
    tag = "Brokers", params(ClusterPath, BrokerFilter),
    responses((status = 200, description = "The brokers.", body = List<Broker>), Failure))]
pub async fn list(
    at: ClusterRequest<ClusterPath>,
    Query(asked): Query<BrokerFilter>,
) -> Result<Json<List<Broker>>, Failure> {
    let brokers = at.registered_brokers().await?.into_iter();
    let brokers = brokers.filter(|broker| asked.include_fenced_brokers || !broker.is_fenced);
    let look = BrokerView::at(&at);
    let data = brokers.map(|broker| Broker::of(&at, &look, broker)).collect();
    Ok(Json(at.list("KafkaBrokerList", "/brokers", data)))
}

/// Describes a broker, live or fenced.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/brokers/{broker_id}",
    operation_id = "getBroker", tag = "Brokers", params(BrokerPath),
    responses((status = 200, description = "The broker.", body = Broker), Failure))]
pub async fn one(at: ClusterRequest<BrokerPath>) -> Result<Json<Broker>, Failure> {
    let id = at.path.broker_id;
    let mut brokers = at.registered_brokers().await?.into_iter();
    let broker =
        brokers.find(|broker| broker.node_id.0 == id).ok_or_else(|| broker_not_found(id))?;
    Ok(Json(Broker::of(&at, &BrokerView::at(&at), broker)))
}

/// Removes the registration of a fenced broker.
///
/// Its replicas stay assigned to it: move them first with `milena cluster remove`.
#[utoipa::path(delete, path = "/v3/clusters/{cluster_id}/brokers/{broker_id}",
    operation_id = "unregisterBroker", tag = "Brokers", params(BrokerPath),
    responses((status = 204, description = "Removed."), Failure))]
pub async fn unregister(at: ClusterRequest<BrokerPath>) -> Result<StatusCode, Failure> {
    at.check(ApiKey::UnregisterBroker, ALTER_CLUSTER)?;
    let id = at.path.broker_id;
    let image = at.broker.metadata.image_owned();
    let registered = image.broker(NodeId(id)).ok_or_else(|| broker_not_found(id))?;
    check_fenced(registered)?;
    at.admin().unregister_broker(NodeId(id)).await.map_err(|it| at.failure(it, ALTER_CLUSTER))?;
    Ok(StatusCode::NO_CONTENT)
}

/// Rejects the removal of a live broker, which would register again by itself or keep serving
/// clients without a registration.
fn check_fenced(broker: &BrokerImage) -> Result<(), Failure> {
    if broker.fenced {
        return Ok(());
    }
    let message =
        format!("broker {} is running: reassign its replicas and stop it first", broker.id);
    Err(Failure::bad_request(message))
}
