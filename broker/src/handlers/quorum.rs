//! Requests between members of the metadata quorum: Vote (52), BeginQuorumEpoch (53),
//! EndQuorumEpoch (54), FetchSnapshot (59), UpdateRaftVoter (82), and Fetch (1) for the metadata
//! log. This node's quorum member handles them.

use std::sync::Arc;

use milena_cluster::identity::Dismissal;
use milena_cluster::quorum::QuorumRequest;
use milena_cluster::wire::{TOPIC_ID, WireMessage};
use milena_protocol::api::Request;
use milena_protocol::api::begin_quorum_epoch::{BeginQuorumEpochRequest, BeginQuorumEpochResponse};
use milena_protocol::api::end_quorum_epoch::{EndQuorumEpochRequest, EndQuorumEpochResponse};
use milena_protocol::api::fetch::FetchRequest;
use milena_protocol::api::fetch_snapshot::{FetchSnapshotRequest, FetchSnapshotResponse};
use milena_protocol::api::update_raft_voter::{UpdateRaftVoterRequest, UpdateRaftVoterResponse};
use milena_protocol::api::vote::{VoteRequest, VoteResponse};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::config::HostPort;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;

pub async fn vote(
    broker: Arc<Broker>,
    context: RequestContext,
    request: VoteRequest,
) -> VoteResponse {
    relay(broker, context, request, QuorumRequest::Vote).await
}

/// Handles a new leader's announcement, or another cluster's claim to this node.
pub async fn begin_epoch(
    broker: Arc<Broker>,
    context: RequestContext,
    request: BeginQuorumEpochRequest,
) -> BeginQuorumEpochResponse {
    let claim = broker.controllers.claim_in(&request, &broker.config, &broker.metadata.image());
    // The nodes of `milena dev` have belonged to no other cluster.
    if let Some(claim) = claim
        && broker.faults.get().is_none()
        && broker.allows(&context, AclOperation::ClusterAction, AclResource::Cluster)
    {
        broker.readiness.dismiss(Dismissal::Claimed(claim));
    }
    relay(broker, context, request, QuorumRequest::BeginQuorumEpoch).await
}

/// Handles a leader's resignation.
pub async fn end_epoch(
    broker: Arc<Broker>,
    context: RequestContext,
    request: EndQuorumEpochRequest,
) -> EndQuorumEpochResponse {
    relay(broker, context, request, QuorumRequest::EndQuorumEpoch).await
}

pub async fn fetch_snapshot(
    broker: Arc<Broker>,
    context: RequestContext,
    request: FetchSnapshotRequest,
) -> FetchSnapshotResponse {
    relay(broker, context, request, QuorumRequest::FetchSnapshot).await
}

pub async fn update_voter(
    broker: Arc<Broker>,
    context: RequestContext,
    request: UpdateRaftVoterRequest,
) -> UpdateRaftVoterResponse {
    relay(broker, context, request, QuorumRequest::UpdateVoter).await
}

/// Relays a request to this node's quorum member.
pub async fn relay<M: WireMessage>(
    broker: Arc<Broker>,
    context: RequestContext,
    carrier: M::Carrier,
    to_request: fn(M) -> QuorumRequest,
) -> <M::Carrier as Request>::Response {
    if !broker.allows(&context, AclOperation::ClusterAction, AclResource::Cluster) {
        return M::error_response(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }
    let message = match M::from_api_request(carrier, &broker.controllers.link) {
        Ok(message) => to_request(message),
        Err(code) => return M::error_response(code),
    };
    // A reader of the metadata log without a replica id is nobody.
    if message.sender().is_some_and(|node| node.0 >= 0 && !context.peer.may_act_as(node)) {
        return M::error_response(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }
    release_sender(&broker, &message);
    match broker.controllers.local.call_quorum(message).await {
        Ok(response) => M::to_api_response(&response, &broker.controllers.link),
        Err(code) => M::error_response(code),
    }
}

/// Lets this node connect to the address of a voter that has found it, even if it was replaced.
fn release_sender(broker: &Broker, request: &QuorumRequest) {
    let endpoints = match request {
        QuorumRequest::BeginQuorumEpoch(begin) => &begin.endpoints,
        QuorumRequest::UpdateVoter(update) => &update.voter.endpoints,
        _ => return,
    };
    for at in endpoints {
        let address = HostPort { host: at.host.clone(), port: at.port }.to_string();
        broker.config.quorum.barred.lock().release(&address);
    }
}

/// Whether a fetch is for the metadata log.
pub fn is_of_the_quorum(request: &FetchRequest) -> bool {
    request.topics.iter().any(|topic| topic.topic_id == TOPIC_ID)
}
