//! AddRaftVoter (80), versions 0–1, and RemoveRaftVoter (81), version 0: change the voters of the
//! metadata quorum (KIP-853, KIP-1186).
//!
//! If one node formed the quorum by itself, its voter is not in the log yet: the first change
//! writes it there. Voters that are configured can be changed only after `kraft.version` was
//! raised, as in Apache Kafka.
//!
//! The number of voters is not limited here, because a request does not show whether it comes from
//! an operator or from a node that volunteers. If too many nodes volunteer, some withdraw
//! (`membership::voter_candidacy`).

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::quorum::{
    self, AddVoterRequest, DYNAMIC_VOTERS, RemoveVoterRequest, ReplicaKey,
};
use milena_cluster::wire::WireMessage;
use milena_protocol::api::add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse};
use milena_protocol::api::remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use milena_protocol::api::{ApiKey, Request};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Uuid};
use milena_replication::peers::{NodeDialer, PeerIdentity, PeerPurpose, identify_controller};
use milena_runtime::config::HostPort;
use milena_runtime::request::RequestContext;
use milena_runtime::security::audit::AuditedChange;
use milena_runtime::security::{AclOperation, AclResource};
use tokio::time::{Instant, sleep};

use crate::broker::Broker;
use crate::request_steps::client_change;
use crate::services::ca;

/// How long a change waits for the previous one, or for the new voter to catch up. It is short
/// because forwarded requests wait for each other.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(1);
/// The time between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

pub async fn add(
    broker: Arc<Broker>,
    context: RequestContext,
    request: AddRaftVoterRequest,
) -> AddRaftVoterResponse {
    if may_change(&broker, &context)
        && let Err((error_code, message)) = check_listener(&broker, &request).await
    {
        let error_message = Some(message.into());
        return AddRaftVoterResponse { error_code, error_message, ..Default::default() };
    }
    let what = format!("voter {} added", request.voter_id);
    let to_request = quorum::QuorumRequest::AddVoter;
    change::<AddVoterRequest>(broker, context, request, to_request, what).await
}

pub async fn remove(
    broker: Arc<Broker>,
    context: RequestContext,
    request: RemoveRaftVoterRequest,
) -> RemoveRaftVoterResponse {
    let what = format!("voter {} removed", request.voter_id);
    let to_request = quorum::QuorumRequest::RemoveVoter;
    change::<RemoveVoterRequest>(broker, context, request, to_request, what).await
}

fn may_change(broker: &Broker, context: &RequestContext) -> bool {
    broker.allows(context, AclOperation::Alter, AclResource::Cluster)
}

/// Checks that the new voter serves Vote requests at its address, as Apache Kafka does. An
/// unreachable voter could cost the quorum its majority.
async fn check_listener(
    broker: &Broker,
    request: &AddRaftVoterRequest,
) -> Result<(), (ErrorCode, String)> {
    let id = request.voter_id;
    let votes = broker.controllers.local.quorum().members.iter().any(|voter| voter.key.id == id);
    let mut listeners = request.listeners.iter();
    let listener = listeners.find(|listener| *listener.name == *broker.controllers.link.listener);
    let Some(listener) = listener.filter(|_| !votes) else {
        // The quorum rejects the request in that case.
        return Ok(());
    };
    let place = HostPort { host: listener.host.to_string(), port: listener.port }.to_string();
    broker.config.quorum.barred.lock().release(&place);
    let opened = NodeDialer::new(PeerPurpose::VoterCheck, &broker.config).dial(&place).await;
    let connection = opened.map_err(|error| {
        (ErrorCode::REQUEST_TIMED_OUT, format!("cannot reach node {id} at {place}: {error}"))
    })?;
    if connection.served(ApiKey::Vote).is_some() {
        let member = ReplicaKey { id, directory_id: Uuid::ZERO };
        let identity = identify_controller(&connection, &broker.controllers.link, member).await;
        if matches!(identity, Ok(PeerIdentity::Different)) {
            let message = format!("the node at {place} is not node {id} of this cluster");
            return Err((ErrorCode::INVALID_REQUEST, message));
        }
        return Ok(());
    }
    let message = format!(
        "node {id} has no controller listener at {place}: it is only a broker, or its controller \
         listener has another address"
    );
    Err((ErrorCode::INVALID_REQUEST, message))
}

/// Changes the voters. `what` describes the change for the audit log.
async fn change<M: WireMessage>(
    broker: Arc<Broker>,
    context: RequestContext,
    carrier: M::Carrier,
    to_request: fn(M) -> quorum::QuorumRequest,
    what: String,
) -> <M::Carrier as Request>::Response {
    if !may_change(&broker, &context) {
        return M::error_response(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }
    let request = match M::from_api_request(carrier, &broker.controllers.link) {
        Ok(message) => to_request(message),
        Err(code) => return M::error_response(code),
    };
    // A node that gives up its own vote, because too many were added at once, stays a member.
    let is_own_step = |node: NodeId| {
        !context.peer.is_forwarded && *context.client_id == *PeerPurpose::controller_client_id(node)
    };
    let removed = match &request {
        quorum::QuorumRequest::RemoveVoter(it) => Some(it.voter.id).filter(|id| !is_own_step(*id)),
        _ => None,
    };
    let is_from_node =
        matches!(&request, quorum::QuorumRequest::AddVoter(it) if is_own_step(it.voter.key.id));
    let responding = broker.clone();
    let changed = client_change::to_its_end(async move {
        let was_active = broker.controllers.local.is_active();
        let response = call_quorum(&broker, request).await?;
        // Nodes that want to vote repeat their requests until they have caught up.
        if response.error.is_none() || (was_active && !is_from_node) {
            let (audit, changes) = (&broker.security.audit, vec![AuditedChange::of_cluster(what)]);
            client_change::audit_outcome(audit, &context, changes, Some(response.error));
        }
        if let Some(node) = removed.filter(|_| response.error.is_none()) {
            ca::on_voter_removed(&broker, &context, node).await;
        }
        Ok(response)
    });
    match changed.await.unwrap_or(Err(ErrorCode::UNKNOWN_SERVER_ERROR)) {
        Ok(response) => M::to_api_response(&response, &responding.controllers.link),
        Err(code) => M::error_response(code),
    }
}

/// Retries the request until the quorum has finished the previous change.
async fn call_quorum(
    broker: &Broker,
    request: quorum::QuorumRequest,
) -> Result<quorum::QuorumResponse, ErrorCode> {
    upgrade(broker).await?;
    let deadline = Instant::now() + CHANGE_TIMEOUT;
    loop {
        let response = broker.controllers.local.call_quorum(request.clone()).await;
        // The quorum member has dropped the request, so the outcome is unknown.
        let response = response.map_err(|_| ErrorCode::REQUEST_TIMED_OUT)?;
        if response.error != ErrorCode::REQUEST_TIMED_OUT || Instant::now() >= deadline {
            return Ok(response);
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Writes the voter of a quorum that this node formed by itself into the log, if it is not there
/// yet.
async fn upgrade(broker: &Broker) -> Result<(), ErrorCode> {
    let view = broker.controllers.local.quorum();
    let is_own = broker.config.quorum.voters.is_empty() && view.is_leading;
    if !is_own || view.kraft_version >= DYNAMIC_VOTERS {
        return Ok(());
    }
    broker.controllers.local.upgrade_kraft_version(DYNAMIC_VOTERS).await
}
