//! Envelope (58), version 0: a client's request forwarded by another broker (KIP-590).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use milena_protocol::api::envelope::{EnvelopeRequest, EnvelopeResponse};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::{ConnectionPeer, RequestContext, ResponseAction, StartedRequest};
use milena_runtime::security::{AclOperation, AclResource, Principal, Requester};

use crate::broker::Broker;

/// The size of a frame's length prefix.
const LENGTH_BYTES: usize = 4;

/// Starts the request in an envelope, which came from this client, with this header and body.
pub type StartForwarded =
    fn(&Arc<Broker>, &Arc<ConnectionPeer>, Bytes) -> Result<StartedRequest, ErrorCode>;

/// Handles the enclosed request as if its client had sent it here, provided that this node is the
/// active controller.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: EnvelopeRequest,
    start: StartForwarded,
) -> EnvelopeResponse {
    match respond(broker, &context, request, start).await {
        Ok(data) => EnvelopeResponse { response_data: Some(data), error_code: ErrorCode::NONE },
        Err(error_code) => EnvelopeResponse { response_data: None, error_code },
    }
}

async fn respond(
    broker: Arc<Broker>,
    context: &RequestContext,
    request: EnvelopeRequest,
    start: StartForwarded,
) -> Result<Bytes, ErrorCode> {
    if !broker.allows(context, AclOperation::ClusterAction, AclResource::Cluster) {
        return Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }
    if !broker.controllers.local.is_active() {
        return Err(ErrorCode::NOT_CONTROLLER);
    }
    let principal = request.request_principal.as_ref().and_then(Principal::from_bytes);
    let principal = principal.ok_or(ErrorCode::PRINCIPAL_DESERIALIZATION_FAILURE)?;
    let address = address(&request.client_host_address)?;
    let client = ConnectionPeer {
        requester: Requester { principal, address },
        remote: SocketAddr::new(address, 0),
        is_forwarded: true,
        ..(*context.peer).clone()
    };
    let response = match start(&broker, &Arc::new(client), request.request_data)? {
        StartedRequest::Done(response) => response,
        StartedRequest::Produce(later) | StartedRequest::Other(later) => later.await,
    };
    match response {
        ResponseAction::SendWhole(frame, _) => Ok(without_length(vec![frame.freeze()])),
        ResponseAction::Send(chunks)
        | ResponseAction::SendTraced(chunks, ..)
        | ResponseAction::SendFiles(chunks, ..) => Ok(without_length(chunks)),
        ResponseAction::Nothing | ResponseAction::Close(_) => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
    }
}

/// Joins a frame's chunks and strips its length prefix.
fn without_length(chunks: Vec<Bytes>) -> Bytes {
    let mut frame: Bytes = match <[Bytes; 1]>::try_from(chunks) {
        Ok([whole]) => whole,
        Err(pieces) => pieces.concat().into(),
    };
    frame.advance(LENGTH_BYTES.min(frame.len()));
    frame
}

fn address(bytes: &[u8]) -> Result<IpAddr, ErrorCode> {
    if let Ok(octets) = <[u8; 4]>::try_from(bytes) {
        return Ok(Ipv4Addr::from(octets).into());
    }
    let octets = <[u8; 16]>::try_from(bytes).map_err(|_| ErrorCode::INVALID_REQUEST)?;
    Ok(Ipv6Addr::from(octets).into())
}
