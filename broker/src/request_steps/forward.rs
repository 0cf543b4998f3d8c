//! Forwards requests to the active controller, with the principal and the address of the client
//! (KIP-590).

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_protocol::api::envelope::EnvelopeRequest;
use milena_protocol::api::header::{RequestHeader, ResponseHeader};
use milena_protocol::api::{ApiKey, Request, request_header_version, response_header_version};
use milena_protocol::codec::{Reader, Writer};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::message::Message;
use milena_runtime::request::RequestContext;
use milena_runtime::security::audit::AuditedChange;
use milena_runtime::telemetry::otlp::stages;
use tokio::time::{Instant, timeout_at};

use crate::broker::Broker;

/// How long a change waits for an active controller: longer than an election, and shorter than
/// clients' request timeout.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a read-only request waits. Its client should learn quickly that no controller is
/// active.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// Calls `decide` if this node has the active controller, and forwards the request to it otherwise.
pub async fn forward_to_controller<R, F>(
    broker: Arc<Broker>,
    context: RequestContext,
    request: R,
    decide: impl FnOnce(Arc<Broker>, RequestContext, R) -> F,
) -> R::Response
where
    R: Request<Response: Send> + Sync,
    F: Future<Output = R::Response>,
{
    match try_forward(&broker, &context, &request).await {
        Ok(response) => response,
        // Unless this controller is active, `decide` fails each part of the request.
        Err(_) => decide(broker, context, request).await,
    }
}

/// Forwards a request to the active controller on another node. After an error, this node must
/// handle the request: NOT_CONTROLLER may mean that it is the active controller itself, and
/// UNSUPPORTED_VERSION means that the active controller does not know the request.
pub async fn try_forward<R: Request<Response: Send> + Sync>(
    broker: &Broker,
    context: &RequestContext,
    request: &R,
) -> Result<R::Response, ErrorCode> {
    let mut response = None;
    let mut decode = |data| {
        response = decode_response::<R>(data, context.version);
        response.is_some()
    };
    forward(broker, context, R::KEY, &|| encode_request(context, request), &mut decode).await?;
    response.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)
}

/// Not generic, so that it is compiled once. `decode` keeps the response if it is well formed.
async fn forward(
    broker: &Broker,
    context: &RequestContext,
    api: ApiKey,
    encode: &(dyn Fn() -> Result<Bytes, ErrorCode> + Sync),
    decode: &mut (dyn FnMut(Bytes) -> bool + Send),
) -> Result<(), ErrorCode> {
    let is_read = is_read(api);
    let deadline = Instant::now() + if is_read { READ_TIMEOUT } else { CHANGE_TIMEOUT };
    loop {
        if broker.controllers.local.is_active() || context.peer.is_forwarded {
            broker.security.authorizer.wait_for_acls(&context.peer.requester, deadline).await;
            return Err(ErrorCode::NOT_CONTROLLER);
        }
        let _stage = stages::begin("forward to the active controller");
        let requested = async { send_envelope(broker, context, api, encode()?).await };
        // Only the response shows whether a change was made, so wait for it without a deadline.
        let responded = if is_read {
            timeout_at(deadline, requested).await.unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT))
        } else {
            requested.await
        };
        let error = match responded.map(&mut *decode) {
            Ok(true) => return Ok(()),
            Ok(false) => ErrorCode::UNKNOWN_SERVER_ERROR,
            Err(error) => error,
        };
        debug!(?api, %error, "cannot forward to the active controller");
        if error == ErrorCode::CLUSTER_AUTHORIZATION_FAILED {
            broker.controllers.active.log_forwarding_rejection();
        }
        let gives_up = is_final(error) || !broker.controllers.active.back_off(deadline).await;
        if gives_up || context.peer.session.as_ref().is_some_and(|it| it.end().is_some()) {
            return Err(error);
        }
    }
}

/// Whether a request is read-only.
fn is_read(api: ApiKey) -> bool {
    matches!(api, ApiKey::DescribeQuorum | ApiKey::ListPartitionReassignments)
}

/// Whether a retry would get the same error: the active controller rejected the envelope without
/// looking at the request in it.
fn is_final(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED
            | ErrorCode::PRINCIPAL_DESERIALIZATION_FAILURE
            | ErrorCode::INVALID_REQUEST
            | ErrorCode::UNSUPPORTED_VERSION
    )
}

async fn send_envelope(
    broker: &Broker,
    context: &RequestContext,
    api: ApiKey,
    request_data: Bytes,
) -> Result<Bytes, ErrorCode> {
    let envelope = EnvelopeRequest {
        request_data,
        request_principal: Some(context.peer.requester.principal.to_bytes()),
        client_host_address: address_bytes(context.peer.remote.ip()),
    };
    let mut is_sent = false;
    let response = broker.controllers.active.send_tracked(&envelope, &mut is_sent).await;
    if response.is_err() && is_sent && !is_read(api) {
        // It may have failed between appending the change and auditing it.
        let change = "possibly changed: the active controller did not respond";
        broker.security.audit.changed(context.origin(), AuditedChange::of_cluster(change));
    }
    let response = response?;
    if !response.error_code.is_none() {
        return Err(response.error_code);
    }
    response.response_data.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)
}

/// Encodes the request as its client sent it: header and body, without the length prefix.
fn encode_request<R: Request>(context: &RequestContext, request: &R) -> Result<Bytes, ErrorCode> {
    let mut writer = Writer::new();
    let header = RequestHeader {
        api_key: R::NUMBER,
        api_version: context.version,
        correlation_id: context.correlation_id,
        client_id: Some(context.client_id.clone()),
    };
    header.write(&mut writer, request_header_version::<R>(context.version));
    request.write(&mut writer, context.version);
    writer.into_bytes().map_err(|_| ErrorCode::INVALID_REQUEST)
}

fn decode_response<R: Request>(data: Bytes, version: i16) -> Option<R::Response> {
    let mut reader = Reader::of_answer(data);
    ResponseHeader::read(&mut reader, response_header_version::<R>(version)).ok()?;
    R::Response::read(&mut reader, version).ok()
}

fn address_bytes(address: IpAddr) -> Bytes {
    match address {
        IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
        IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
    }
}
