//! Requests that the active controller handles without further work here. `milena_cluster` parses
//! them, decides and builds the response; this file authorizes them and finds the active
//! controller.

use std::sync::Arc;

use milena_cluster::controller::ControllerDecision;
use milena_cluster::release::{Release, UpgradeObstacle};
use milena_cluster::wire::ControllerApi;
use milena_protocol::api::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use milena_protocol::api::broker_registration::{
    BrokerRegistrationRequest, BrokerRegistrationResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;
use crate::controller::DecisionContext;
use crate::request_steps::client_change;

/// A request that a node sends in its own name.
pub trait NodeRequest {
    /// The node that claims to send it.
    fn sender(&self) -> NodeId;
}

macro_rules! node_requests {
    ($($module:ident::$request:ident.$field:ident),*) => {$(
        impl NodeRequest for milena_protocol::api::$module::$request {
            fn sender(&self) -> NodeId {
                self.$field
            }
        }
    )*};
}
node_requests!(
    allocate_producer_ids::AllocateProducerIdsRequest.broker_id,
    alter_partition::AlterPartitionRequest.broker_id,
    assign_replicas_to_dirs::AssignReplicasToDirsRequest.broker_id,
    broker_heartbeat::BrokerHeartbeatRequest.broker_id,
    broker_registration::BrokerRegistrationRequest.broker_id,
    controller_registration::ControllerRegistrationRequest.controller_id
);

fn is_from_its_node(broker: &Broker, context: &RequestContext, request: &impl NodeRequest) -> bool {
    broker.allows(context, AclOperation::ClusterAction, AclResource::Cluster)
        && context.peer.may_act_as(request.sender())
}

pub async fn handle_node_request<R>(
    broker: Arc<Broker>,
    context: RequestContext,
    request: R,
) -> R::Response
where
    R: ControllerApi + NodeRequest + Send + 'static,
    R::Response: Send,
{
    if !is_from_its_node(&broker, &context, &request) {
        return request.reject(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }
    decide_for_node(&broker, request).await
}

/// Handles a heartbeat and records which broker owns the connection: if it breaks, the broker may
/// be gone long before its session times out.
pub async fn heartbeat(
    broker: Arc<Broker>,
    context: RequestContext,
    request: BrokerHeartbeatRequest,
) -> BrokerHeartbeatResponse {
    if !is_from_its_node(&broker, &context, &request) {
        return request.reject(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }
    context.peer.heartbeats_for.get_or_init(|| (request.broker_id, request.broker_epoch));
    decide_for_node(&broker, request).await
}

pub async fn registration(
    broker: Arc<Broker>,
    context: RequestContext,
    request: BrokerRegistrationRequest,
) -> BrokerRegistrationResponse {
    if !is_from_its_node(&broker, &context, &request) {
        return request.reject(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }
    if request.cluster_id != broker.cluster_id {
        return request.reject(ErrorCode::INCONSISTENT_CLUSTER_ID);
    }
    let supported = |name: &str| request.features.iter().find(|it| it.name == name);
    if Release::of(|name| supported(name).map(|it| it.max_supported_version)) == Release::Older {
        // The response has no message, so that broker cannot say why it is rejected.
        error!("broker {} {}", request.broker_id, UpgradeObstacle::OlderRelease);
    }
    decide_for_node(&broker, request).await
}

async fn decide_for_node<R>(broker: &Broker, request: R) -> R::Response
where
    R: ControllerApi + Send + 'static,
    R::Response: Send,
{
    let decided =
        broker.controllers.local.call_for_node(|authority| decide(request, authority)).await;
    decided.unwrap_or_else(R::fail)
}

/// Handles a request from a client, which needs Alter on the cluster.
pub async fn handle_client_request<R>(
    broker: Arc<Broker>,
    context: RequestContext,
    request: R,
) -> R::Response
where
    R: ControllerApi + Send + 'static,
    R::Response: Send,
{
    if !broker.allows(&context, AclOperation::Alter, AclResource::Cluster) {
        return request.reject(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }
    let decided =
        client_change::decide_with(&broker, &context, |authority| decide(request, authority)).await;
    decided.unwrap_or_else(R::fail)
}

fn decide<R: ControllerApi>(
    request: R,
    authority: DecisionContext<'_>,
) -> ControllerDecision<R::Response> {
    let DecisionContext { controller, sessions, now } = authority;
    request.decide(now, controller, sessions)
}
