//! Carries out the verdict of the fault rules on a request.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_protocol::api::fetch::{FetchRequest, FetchResponse};
use milena_protocol::error_code::ErrorCode;
use milena_replication::peers::PeerPurpose;
use milena_reports::dev::node_channel::{Fault, RequestSummary, Verdict};
use milena_runtime::request::{
    IncomingRequest, RequestRejection, ResponseAction, ResponseFuture, StartedRequest,
};
use tokio::time::{sleep, timeout};

use super::apis;
use super::failable::{InjectedError, encode};
use crate::broker::Broker;
use crate::network::dispatch;

/// The session epoch of a fetch that closes its session and opens none.
const NO_SESSION_EPOCH: i32 = -1;
/// How often a delayed request checks that its rule still exists.
const RULE_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the verdict on a request, unless it is to be served as usual.
pub async fn query(broker: &Broker, request: &IncomingRequest) -> Option<Box<Verdict>> {
    let channel = broker.faults.get()?;
    let client_id = &request.context.client_id;
    if PeerPurpose::is_node_client_id(client_id) {
        return None;
    }
    let summary = apis::decode(request).map(|it| it.summarize(broker));
    let (api_key, client_id) = (request.number, client_id.to_string());
    let summary = RequestSummary { api_key, client_id, ..summary.unwrap_or_default() };
    // This fails only when `milena dev` has exited, and then the node exits too.
    let verdict = channel.query(summary).await.ok()?;
    (verdict != Verdict::default()).then(|| Box::new(verdict))
}

/// Returns what a request has to wait for before it starts, if the verdict is a delay.
pub fn delay(broker: &Arc<Broker>, verdict: &Verdict) -> Option<ResponseFuture> {
    let Some(Fault::Delay { ms, rule_id }) = verdict.fault else { return None };
    let broker = broker.clone();
    Some(Box::pin(async move {
        let _ = timeout(Duration::from_millis(ms), await_removal(broker, rule_id)).await;
        ResponseAction::Nothing
    }))
}

async fn await_removal(broker: Arc<Broker>, rule_id: u64) {
    let Some(channel) = broker.faults.get() else { return };
    loop {
        sleep(RULE_CHECK_INTERVAL).await;
        if !matches!(channel.has_rule(rule_id).await, Ok(true)) {
            return;
        }
    }
}

/// Starts a request under a verdict. It runs after the connection's earlier responses are sent.
pub fn start(broker: &Arc<Broker>, request: IncomingRequest, verdict: Verdict) -> StartedRequest {
    let response = inject(broker.clone(), request, verdict);
    StartedRequest::Other(Box::pin(async { response.await.unwrap_or_else(ResponseAction::Close) }))
}

async fn inject(
    broker: Arc<Broker>,
    mut request: IncomingRequest,
    verdict: Verdict,
) -> Result<ResponseAction, RequestRejection> {
    if verdict.denies_session {
        // As if the session cache had evicted the session and were full (KIP-227).
        let mut fetch = request.context.decode::<FetchRequest>(request.body)?;
        if fetch.session_epoch > 0 {
            let error_code = ErrorCode::FETCH_SESSION_ID_NOT_FOUND;
            let response = FetchResponse { error_code, ..Default::default() };
            return Ok(request.context.respond::<FetchRequest>(&response));
        }
        fetch.session_epoch = NO_SESSION_EPOCH;
        request.body = encode(&request.context, &fetch)?;
    }
    match verdict.fault {
        None | Some(Fault::Delay { .. }) => serve(&broker, request).await,
        Some(Fault::Disconnect) => Err(RequestRejection::InjectedFault),
        Some(Fault::DropResponse) => {
            serve(&broker, request).await.and(Err(RequestRejection::InjectedFault))
        }
        Some(Fault::Error { code, partitions }) => {
            let error = InjectedError { code: ErrorCode(code), partitions, broker: &broker };
            fail(&broker, request, &error).await
        }
    }
}

/// Fails the selected part of a request, and serves the remainder.
async fn fail(
    broker: &Arc<Broker>,
    request: IncomingRequest,
    error: &InjectedError<'_>,
) -> Result<ResponseAction, RequestRejection> {
    let context = request.context.clone();
    let mut failed = apis::decode(&request).ok_or(RequestRejection::InjectedFault)?;
    let served = match failed.split_off(&context, error)? {
        Some(body) => frame_of(serve(broker, IncomingRequest { body, ..request }).await?)?,
        None => None,
    };
    failed.respond(&context, error, served)
}

async fn serve(
    broker: &Arc<Broker>,
    request: IncomingRequest,
) -> Result<ResponseAction, RequestRejection> {
    let later = match dispatch::start(broker, request)? {
        StartedRequest::Done(response) => return Ok(response),
        StartedRequest::Produce(later) | StartedRequest::Other(later) => later,
    };
    Ok(later.await)
}

fn frame_of(response: ResponseAction) -> Result<Option<Bytes>, RequestRejection> {
    match response {
        ResponseAction::SendWhole(frame, _) => Ok(Some(frame.freeze())),
        ResponseAction::Send(chunks)
        | ResponseAction::SendTraced(chunks, ..)
        | ResponseAction::SendFiles(chunks, ..) => Ok(Some(chunks.concat().into())),
        ResponseAction::Nothing => Ok(None),
        ResponseAction::Close(rejection) => Err(rejection),
    }
}
