//! RelayZooKeeper (24001), version 0: another broker's ZooKeeper clients. It needs ClusterAction,
//! because that broker vouches for their addresses and certificates. Quotas do not apply.

use std::sync::Arc;

use milena_protocol::api::relay_zookeeper::{RelayZooKeeperRequest, RelayZooKeeperResponse};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::{IncomingRequest, RequestRejection, ResponseAction, StartedRequest};
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;

/// Passes inputs to the server at once, or starts to wait for its outputs.
pub fn start(
    broker: &Arc<Broker>,
    request: IncomingRequest,
) -> Result<StartedRequest, RequestRejection> {
    let IncomingRequest { context, body, .. } = request;
    let RelayZooKeeperRequest { link, is_new, inputs } = context.decode(body)?;
    let (operation, resource) = (AclOperation::ClusterAction, AclResource::Cluster);
    let is_allowed = broker.allows(&context, operation, resource);
    if is_allowed && !inputs.is_empty() {
        // Without a leader here, the link's next poll fails.
        if let Some(leader) = broker.zookeeper.leader() {
            leader.handle_relayed(link, &inputs);
        }
        return Ok(StartedRequest::Done(ResponseAction::Nothing));
    }
    let broker = broker.clone();
    Ok(StartedRequest::Other(Box::pin(async move {
        let service = &broker.zookeeper;
        let leader = if is_allowed && is_new {
            service.start(&broker.diagnostics.tasks);
            service.wait_for_leader().await
        } else {
            service.leader()
        };
        let polled = match leader {
            _ if !is_allowed => Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED),
            Some(leader) => leader.poll(link, is_new).await,
            None => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        };
        context.respond::<RelayZooKeeperRequest>(&match polled {
            Ok(outputs) => RelayZooKeeperResponse { error_code: ErrorCode::NONE, outputs },
            Err(error_code) => RelayZooKeeperResponse { error_code, ..Default::default() },
        })
    })))
}
