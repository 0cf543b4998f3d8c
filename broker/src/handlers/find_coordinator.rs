//! FindCoordinator (10), versions 0–6: finds the broker that coordinates a group, a transactional
//! id, or from version 6 on a share partition.
//!
//! The first request creates the coordinators' topic, and waits for it.

use std::sync::Arc;

use milena_cluster::coordinator::CoordinatorMachine;
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::api::find_coordinator::{
    FindCoordinatorCoordinator, FindCoordinatorRequest, FindCoordinatorResponse,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;
use crate::coordinators::CoordinatorShards;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
/// The first version with share partitions.
const FIRST_WITH_SHARE: i16 = 6;

/// Finds one coordinator, or several from version 4 on.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let is_single = context.version < 4;
    let keys = if is_single { vec![request.key] } else { request.coordinator_keys };
    let mut coordinators = Vec::with_capacity(keys.len());
    for key in keys {
        coordinators.push(find(&broker, &context, request.key_type, key).await);
    }
    match coordinators.pop() {
        Some(only) if is_single => FindCoordinatorResponse {
            error_code: only.error_code,
            error_message: only.error_message,
            node_id: only.node_id,
            host: only.host,
            port: only.port,
            ..Default::default()
        },
        last => {
            coordinators.extend(last);
            FindCoordinatorResponse { coordinators, ..Default::default() }
        }
    }
}

async fn find(
    broker: &Arc<Broker>,
    context: &RequestContext,
    key_type: i8,
    key: Text,
) -> FindCoordinatorCoordinator {
    let found = match may_find_coordinator(broker, context, key_type, &key) {
        Ok(()) if key_type == GROUP => {
            locate(broker, context, &broker.coordinators.groups, &key).await
        }
        Ok(()) if key_type == SHARE => {
            locate(broker, context, &broker.share.coordinators, &key).await
        }
        Ok(()) => locate(broker, context, &broker.coordinators.transactions, &key).await,
        Err(code) => Err(code),
    };
    found.unwrap_or_else(|error_code| FindCoordinatorCoordinator {
        key,
        node_id: NodeId::NONE,
        port: -1,
        error_code,
        error_message: error_code.text().map(Text::from_static),
        ..Default::default()
    })
}

/// Checks the key type and the client's permission to describe the group or transactional id. Only
/// brokers look up share partitions.
fn may_find_coordinator(
    broker: &Broker,
    context: &RequestContext,
    key_type: i8,
    key: &Text,
) -> Result<(), ErrorCode> {
    let mut operation = AclOperation::Describe;
    let (resource, denied) = match key_type {
        GROUP => (AclResource::Group(key), ErrorCode::GROUP_AUTHORIZATION_FAILED),
        TRANSACTION => {
            (AclResource::TransactionalId(key), ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
        }
        SHARE if context.version >= FIRST_WITH_SHARE && SharePartitionKey::parse(key).is_some() => {
            operation = AclOperation::ClusterAction;
            (AclResource::Cluster, ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
        }
        _ => return Err(ErrorCode::INVALID_REQUEST),
    };
    let may_know = broker.allows(context, operation, resource);
    may_know.then_some(()).ok_or(denied)
}

async fn locate<M: CoordinatorMachine>(
    broker: &Arc<Broker>,
    context: &RequestContext,
    coordinators: &CoordinatorShards<M>,
    key: &Text,
) -> Result<FindCoordinatorCoordinator, ErrorCode> {
    let unavailable = ErrorCode::COORDINATOR_NOT_AVAILABLE;
    coordinators.ensure_topic().await?;
    let image = broker.metadata.image();
    let leader = coordinators.leader_in(&image, key).ok_or(unavailable)?;
    let leader = image.broker(leader).ok_or(unavailable)?;
    let endpoint = broker.endpoints.of_broker(leader, &context.peer).ok_or(unavailable)?;
    Ok(FindCoordinatorCoordinator {
        key: key.clone(),
        node_id: endpoint.node_id,
        host: endpoint.host,
        port: endpoint.port,
        ..Default::default()
    })
}
