//! DescribeCluster (60), versions 0–2: the cluster's id and its brokers or controllers.
//!
//! Every client may see the brokers. Listing the controllers requires the Alter permission on the
//! cluster.

use std::sync::Arc;

use milena_cluster::quorum::Voter;
use milena_protocol::api::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_replication::peers::PeerPurpose;
use milena_runtime::request::{ConnectionPeer, ListenerScope, RequestContext};
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;

/// The endpoint type of brokers.
const BROKERS: i8 = 1;
/// The endpoint type of controllers (KIP-919).
const CONTROLLERS: i8 = 2;

/// Lists the nodes, with their addresses for clients of this listener.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let checked = check_controller_access(&broker, &context, request.endpoint_type)
        .and_then(|()| check(request.endpoint_type, context.peer.scope));
    if let Err((error_code, message)) = checked {
        return DescribeClusterResponse {
            error_code,
            error_message: Some(message),
            ..Default::default()
        };
    }
    let (controller_id, brokers) = if request.endpoint_type == CONTROLLERS {
        controllers(&broker, &context)
    } else {
        brokers(&broker, &context.peer, request.include_fenced_brokers)
    };
    DescribeClusterResponse {
        endpoint_type: request.endpoint_type,
        cluster_id: broker.cluster_id.clone(),
        controller_id,
        brokers,
        cluster_authorized_operations: if request.include_cluster_authorized_operations {
            broker.security.authorizer.cluster_operations(&context.peer.requester)
        } else {
            i32::MIN
        },
        ..Default::default()
    }
}

/// Authorizes access to the information that only a controller provides.
fn check_controller_access(
    broker: &Broker,
    context: &RequestContext,
    endpoint_type: i8,
) -> Result<(), (ErrorCode, Text)> {
    let asks_controller = match context.peer.scope {
        ListenerScope::Brokers => false,
        ListenerScope::Controllers => true,
        ListenerScope::All => endpoint_type == CONTROLLERS,
    };

    if !asks_controller || broker.allows(context, AclOperation::Alter, AclResource::Cluster) {
        return Ok(());
    }
    let denied = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    Err((denied, Text::from_static(denied.text().unwrap_or_default())))
}

/// Whether this listener describes nodes of this type.
fn check(endpoint_type: i8, scope: ListenerScope) -> Result<(), (ErrorCode, Text)> {
    let mismatched = |here: &str, wanted: &str| {
        let message = format!(
            "The request was sent to an endpoint of type {here}, but we wanted an endpoint of type \
             {wanted}"
        );
        Err((ErrorCode::MISMATCHED_ENDPOINT_TYPE, message.into()))
    };
    match (endpoint_type, scope) {
        (BROKERS, ListenerScope::Brokers | ListenerScope::All) => Ok(()),
        (CONTROLLERS, ListenerScope::Controllers | ListenerScope::All) => Ok(()),
        (BROKERS, ListenerScope::Controllers) => mismatched("CONTROLLER", "BROKER"),
        (CONTROLLERS, ListenerScope::Brokers) => mismatched("BROKER", "CONTROLLER"),
        _ => {
            let message = format!("Unsupported endpoint type {endpoint_type}");
            Err((ErrorCode::UNSUPPORTED_ENDPOINT_TYPE, message.into()))
        }
    }
}

type DescribedNodes = (NodeId, Vec<DescribeClusterBroker>);

fn brokers(broker: &Broker, peer: &ConnectionPeer, with_fenced: bool) -> DescribedNodes {
    let image = broker.metadata.image_owned();
    let brokers: Vec<DescribeClusterBroker> = image
        .brokers()
        .filter(|node| !node.fenced || with_fenced)
        .filter_map(|node| {
            let endpoint = broker.endpoints.of_broker(node, peer)?;
            Some(DescribeClusterBroker {
                broker_id: endpoint.node_id,
                host: endpoint.host,
                port: endpoint.port,
                rack: endpoint.rack,
                is_fenced: node.fenced,
            })
        })
        .collect();
    let live = brokers.iter().filter(|node| !node.is_fenced).map(|node| node.broker_id);
    (broker.controllers.local.admin_broker(live), brokers)
}

/// Lists the active controller and all voters. A voter's address is the one it registered for this
/// listener, or else its quorum address. A voter that has moved is listed at the address where this
/// node found it, which is how other voters learn it while there is no leader.
fn controllers(broker: &Broker, context: &RequestContext) -> DescribedNodes {
    let peer = &context.peer;
    // Without a leader the registrations in the image may be older than the voter set.
    let is_for_quorum = &*context.client_id == PeerPurpose::VOTERS_CLIENT_ID;
    let view = broker.controllers.local.quorum();
    let image = broker.metadata.image_owned();
    let place = |voter: &Voter| {
        if let Some(moved) = view.moved.get(&voter.key.id).and_then(|moved| moved.first()) {
            return Some((moved.host.as_str().into(), moved.port));
        }
        let registered = image.controllers().find(|known| known.controller_id == voter.key.id);
        let endpoints = registered.map_or(&[][..], |known| &known.end_points);
        let named = endpoints.iter().find(|endpoint| *endpoint.name == *peer.listener);
        match named.filter(|_| !is_for_quorum) {
            Some(endpoint) => Some((endpoint.host.clone(), endpoint.port)),
            None => voter.endpoints.first().map(|at| (at.host.as_str().into(), at.port)),
        }
    };
    let controllers = view.members.iter().filter_map(|voter| {
        let (host, port) = place(voter)?;
        Some(DescribeClusterBroker {
            broker_id: voter.key.id,
            host,
            port: i32::from(port),
            ..Default::default()
        })
    });
    (view.leader, controllers.collect())
}
