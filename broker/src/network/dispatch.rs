//! Dispatches a request: checks that its API is served, starts its handler, then encodes and counts
//! the response.
//!
//! A handler that never waits responds immediately, without a task. A produce also appends
//! immediately, in connection order; only its acknowledgement may wait.
//!
//! Except for produces and fetches, handlers and responses are boxed, so that the code around them
//! is compiled once and not for each API.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use milena_client::simulation;
use milena_cluster::liveness::ClientService;
use milena_protocol::api::fetch::FetchRequest;
use milena_protocol::api::header::RequestHeader;
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::api::produce::{ProduceRequest, ProduceResponse};
use milena_protocol::api::share_fetch::ShareFetchRequest;
use milena_protocol::api::write_share_group_state::WriteShareGroupStateRequest;
use milena_protocol::api::{self, ApiKey, Request};
use milena_protocol::codec::{Reader, Writer};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::message::Message;
use milena_replication::peers::PeerPurpose;
use milena_runtime::request::api_table::{self, RespondingNode};
use milena_runtime::request::{
    ConnectionPeer, IncomingRequest, ListenerScope, RequestContext, RequestRejection,
    ResponseAction, ResponseFuture, StartedRequest, simulated_responses,
};
use milena_runtime::system::tasks;
use milena_runtime::telemetry::otlp::span::OpenSpan;
use milena_runtime::telemetry::otlp::stages;

use crate::broker::readiness::Readiness;
use crate::broker::{Broker, Subsystems};
use crate::handlers::metadata::{self, ListedResponse};
use crate::handlers::produce::{self, ProduceOutcome};
use crate::handlers::relay_zookeeper::start as start_zookeeper_relay;
use crate::handlers::{api_versions, envelope, fetch, share_state};
use crate::request_steps::forward::forward_to_controller;
use crate::request_steps::isolation::needs_other_broker;
use crate::request_steps::throttle::{self, HandlingTime};

/// Reads the header of a frame, and checks that the API is served in this version.
///
/// # Errors
/// `RequestRejection` when the connection must be closed.
#[inline(always)]
pub fn read_header(
    peer: &Arc<ConnectionPeer>,
    frame: Bytes,
) -> Result<IncomingRequest, RequestRejection> {
    let frame_bytes = frame.len();
    let mut body = Reader::of_request(frame);
    let header = RequestHeader::read(&mut body).map_err(RequestRejection::Malformed)?;
    let api = api_table::find_by_number(header.api_key)
        .filter(|api| peer.is_forwarded || api.is_served_on(peer.scope))
        .ok_or(RequestRejection::UnknownApi(header.api_key))?;
    // An unknown ApiVersions version gets a response, from which the client learns the supported
    // ones.
    if !api.versions.contains(header.api_version) && api.key != ApiKey::ApiVersions {
        return Err(RequestRejection::UnsupportedVersion(api.key, header.api_version));
    }
    let client_id = header.client_id.unwrap_or_default();
    let context = RequestContext {
        peer: peer.clone(),
        api: api.key,
        version: header.api_version,
        correlation_id: header.correlation_id,
        // A waiting request must not keep its frame alive. A produce copies it only if it waits.
        client_id: if api.key == ApiKey::Produce { client_id } else { client_id.detach() },
        received_at: Instant::now(),
        frame_bytes,
    };
    Ok(IncomingRequest { context, key: api.key, number: api.number, body })
}

/// Waits until this node serves clients. Requests for the controller do not wait, because the node
/// needs the quorum to become ready.
pub async fn wait_until_ready(broker: &Broker, request: &IncomingRequest) {
    let is_for_controllers = api_table::find_by_number(request.number)
        .is_some_and(|api| api.is_served_on(ListenerScope::Controllers));
    if !is_for_controllers {
        broker.readiness.ready().await;
    }
}

/// Whether a request must go to another broker, because this one's metadata is outdated.
pub fn is_redirected(readiness: &Readiness, request: &IncomingRequest) -> bool {
    if let Some(served) = readiness.served_topics()
        && request.context.peer.scope != ListenerScope::Controllers
        && needs_other_broker(&served, request)
    {
        return true;
    }
    let service = readiness.client_service();
    if service == ClientService::Full || request.context.peer.scope == ListenerScope::Controllers {
        return false;
    }
    match request.key {
        ApiKey::Metadata | ApiKey::DescribeTopicPartitions | ApiKey::FindCoordinator => true,
        // Probes, and DescribeNodeStatus, which has the key of DescribeCluster.
        ApiKey::ApiVersions | ApiKey::DescribeCluster => false,
        ApiKey::Produce => service == ClientService::None,
        key => {
            // It may not know the active controller, and could not apply the change.
            let is_change = key != ApiKey::DescribeQuorum
                && api_table::find_by_number(request.number)
                    .is_some_and(|api| api.handled_by == RespondingNode::ActiveController);
            (service == ClientService::None || is_change)
                && !PeerPurpose::is_node_client_id(&request.context.client_id)
        }
    }
}

pub fn is_served(request: &IncomingRequest) -> bool {
    api_table::find_by_number(request.number)
        .is_some_and(|api| api.versions.contains(request.context.version))
}

/// Starts the handler of a request.
///
/// # Errors
/// `RequestRejection` when the connection must be closed.
#[inline(always)]
pub fn start(
    broker: &Arc<Broker>,
    request: IncomingRequest,
) -> Result<StartedRequest, RequestRejection> {
    let key = request.key;
    let started = match key {
        // Their records decide whether they are traced.
        ApiKey::Produce => start_produce(broker, request),
        ApiKey::Fetch => start_fetch(broker, request),
        _ => start_with_sampling(broker, request),
    };
    if started.is_err() {
        broker.metrics.request_failed(key);
    }
    started
}

#[inline(never)]
fn start_with_sampling(
    broker: &Arc<Broker>,
    request: IncomingRequest,
) -> Result<StartedRequest, RequestRejection> {
    let span = broker.tracer.as_ref().and_then(|tracer| tracer.request(&request.context));
    let started = stages::run(span.as_ref(), || start_handler(broker, request))?;
    Ok(match span {
        Some(span) => with_span(started, span),
        None => started,
    })
}

/// Keeps a span open until the response is sent.
#[cold]
fn with_span(started: StartedRequest, span: OpenSpan) -> StartedRequest {
    let traced = |later: ResponseFuture, span: OpenSpan| -> ResponseFuture {
        Box::pin(async move {
            let response = stages::drive(Some(span.clone()), later).await;
            response.traced(Some(span))
        })
    };
    match started {
        StartedRequest::Done(response) => StartedRequest::Done(response.traced(Some(span))),
        StartedRequest::Produce(later) => StartedRequest::Produce(traced(later, span)),
        StartedRequest::Other(later) => StartedRequest::Other(traced(later, span)),
    }
}

macro_rules! start_handler {
    ($(
        $module:ident::$request:ident $min:literal..=$max:literal $(($($advertised:tt)*))?,
            $node:ident, [$($right:tt)*] => $start:ident $(($($handler:tt)*))?;
    )*) => {
        fn start_handler(
            broker: &Arc<Broker>,
            request: IncomingRequest,
        ) -> Result<StartedRequest, RequestRejection> {
            match request.number {
                $(<api::$module::$request as Request>::NUMBER => {
                    call!($start::<api::$module::$request>(broker, request $(, $($handler)*)?))
                })*
                other => Err(RequestRejection::UnknownApi(other)),
            }
        }
    };
}

/// Calls a function below, with the handler if the row names one.
macro_rules! call {
    ($start:ident::<$type:ty>($broker:ident, $request:ident)) => {
        $start($broker, $request)
    };
    ($start:ident::<$type:ty>($broker:ident, $request:ident, $module:ident::$handle:ident)) => {
        $start::<$type, _>($broker, $request, crate::handlers::$module::$handle)
    };
}
api_table::with_api_rows!(start_handler);

trait ApiResponse {
    fn error_code(&self) -> ErrorCode;
    fn throttle_time_ms(&mut self) -> Option<&mut i32>;
    fn encode(&self, context: &RequestContext) -> ResponseAction;
}

struct ResponseTo<R: Request>(R::Response);

impl<R: Request> ApiResponse for ResponseTo<R> {
    fn error_code(&self) -> ErrorCode {
        self.0.error_code().unwrap_or(ErrorCode::NONE)
    }

    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        self.0.throttle_time_ms()
    }

    fn encode(&self, context: &RequestContext) -> ResponseAction {
        if is_observed(context) {
            simulated_responses::observe::<R>(&self.0, context.version);
        }
        context.respond::<R>(&self.0)
    }
}

impl ApiResponse for ListedResponse {
    fn error_code(&self) -> ErrorCode {
        self.envelope.error_code
    }

    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        self.envelope.throttle_time_ms()
    }

    fn encode(&self, context: &RequestContext) -> ResponseAction {
        let write_body = |writer: &mut Writer| self.write(writer, context.version);
        if is_observed(context) {
            simulated_responses::observe_written::<MetadataRequest>(&write_body, context.version);
        }
        context.respond_with::<MetadataRequest>(&write_body)
    }
}

/// Whether a simulation checks the response.
#[inline]
fn is_observed(context: &RequestContext) -> bool {
    simulation::is_active() && !PeerPurpose::is_node_client_id(&context.client_id)
}

/// A handler whose request is decoded.
enum Handling {
    Done(Box<dyn ApiResponse>),
    Later(Pin<Box<dyn Future<Output = Box<dyn ApiResponse>> + Send>>),
}

/// Runs a handler that never waits.
fn respond_now<R, H>(
    broker: &Arc<Broker>,
    request: IncomingRequest,
    handle: H,
) -> Result<StartedRequest, RequestRejection>
where
    R: Request + 'static,
    H: Fn(&Broker, &RequestContext, R) -> R::Response,
{
    respond(broker, request, &|context, body| {
        let response = handle(broker, context, context.decode::<R>(body)?);
        Ok(Handling::Done(Box::new(ResponseTo::<R>(response))))
    })
}

/// Creates the future of a handler that may wait.
fn respond_later<R, F>(
    broker: &Arc<Broker>,
    request: IncomingRequest,
    handle: impl Fn(Arc<Broker>, RequestContext, R) -> F + Copy + Send + 'static,
) -> Result<StartedRequest, RequestRejection>
where
    R: Request + Send + 'static,
    F: Future<Output = R::Response> + Send,
{
    respond(broker, request, &|context, body| {
        let request = context.decode::<R>(body)?;
        let (broker, context) = to_owned(broker, context);
        Ok(Handling::Later(Box::pin(async move {
            let response = handle(broker, context, request).await;
            Box::new(ResponseTo::<R>(response)) as Box<dyn ApiResponse>
        })))
    })
}

#[inline(never)]
fn to_owned(broker: &Arc<Broker>, context: &RequestContext) -> (Arc<Broker>, RequestContext) {
    (broker.clone(), context.clone())
}

/// Forwards a request to the active controller, or else runs its handler.
fn forward_or<R, F>(
    broker: &Arc<Broker>,
    request: IncomingRequest,
    handle: impl Fn(Arc<Broker>, RequestContext, R) -> F + Copy + Send + 'static,
) -> Result<StartedRequest, RequestRejection>
where
    R: Request<Response: Send> + Send + Sync + 'static,
    F: Future<Output = R::Response> + Send,
{
    respond_later(broker, request, move |broker, context, request| {
        forward_to_controller(broker, context, request, handle)
    })
}

/// Measures the decoding and the handling of a request, and finishes its response.
#[inline(never)]
fn respond(
    broker: &Arc<Broker>,
    request: IncomingRequest,
    begin: &dyn Fn(&RequestContext, Reader) -> Result<Handling, RequestRejection>,
) -> Result<StartedRequest, RequestRejection> {
    let IncomingRequest { context, body, .. } = request;
    // Earlier requests of this poll may have woken tasks, which must not wait for a long handler.
    tasks::expose_others();
    let mut time = HandlingTime::of_request(broker, &context);
    Ok(match time.run(|| begin(&context, body))? {
        Handling::Done(mut response) => {
            StartedRequest::Done(finish(broker, &context, &mut *response, &time, ErrorCode::NONE))
        }
        Handling::Later(handler) => {
            let broker = broker.clone();
            StartedRequest::Other(Box::pin(async move {
                let mut response = time.drive(handler).await;
                finish(&broker, &context, &mut *response, &time, ErrorCode::NONE)
            }))
        }
    })
}

/// Charges the request to its client, encodes the response, and counts the request. Only a
/// top-level error counts as a failure here: `error_of_part`, the first error of a partition, is
/// counted where it occurs.
fn finish(
    broker: &Subsystems,
    context: &RequestContext,
    response: &mut (impl ApiResponse + ?Sized),
    time: &HandlingTime,
    error_of_part: ErrorCode,
) -> ResponseAction {
    let error = response.error_code();
    throttle::charge_handling(broker, context, error, response.throttle_time_ms(), time);
    let reply = response.encode(context);
    if !error.is_none() || matches!(reply, ResponseAction::Close(_)) {
        broker.metrics.request_failed(context.api);
        stages::fail(|| error.to_string());
    }
    count(broker, context, &reply, if error.is_none() { error_of_part } else { error });
    reply
}

#[inline(always)]
fn count(
    broker: &Subsystems,
    context: &RequestContext,
    response: &ResponseAction,
    error: ErrorCode,
) {
    let sent_bytes = match response {
        ResponseAction::SendWhole(frame, _) => frame.len(),
        ResponseAction::Send(chunks)
        | ResponseAction::SendTraced(chunks, ..)
        | ResponseAction::SendFiles(chunks, ..) => chunks.iter().map(Bytes::len).sum(),
        ResponseAction::Nothing | ResponseAction::Close(_) => 0,
    };
    let took = context.received_at.elapsed();
    broker.metrics.request(context.api, took, context.frame_bytes, sent_bytes);
    broker.diagnostics.requests.on_response(context, took, error);
}

fn start_api_versions(
    broker: &Arc<Broker>,
    request: IncomingRequest,
) -> Result<StartedRequest, RequestRejection> {
    let api = api_table::find(ApiKey::ApiVersions);
    if api.is_some_and(|api| api.versions.contains(request.context.version)) {
        return respond_now(broker, request, api_versions::handle);
    }
    let response = api_versions::unsupported_version();
    let reply = request.context.frame(ApiKey::ApiVersions, &response, 0, 0);
    broker.metrics.request_failed(ApiKey::ApiVersions);
    let error = ErrorCode::UNSUPPORTED_VERSION;
    count(broker, &request.context, &reply, error);
    Ok(StartedRequest::Done(reply))
}

fn start_metadata(
    broker: &Arc<Broker>,
    request: IncomingRequest,
) -> Result<StartedRequest, RequestRejection> {
    respond(broker, request, &|context, body| {
        let request = context.decode::<MetadataRequest>(body)?;
        let (broker, context) = to_owned(broker, context);
        Ok(Handling::Later(Box::pin(async move {
            let response = metadata::handle_cached(broker, context, request).await;
            Box::new(response) as Box<dyn ApiResponse>
        })))
    })
}

fn start_envelope(
    broker: &Arc<Broker>,
    request: IncomingRequest,
) -> Result<StartedRequest, RequestRejection> {
    respond_later(broker, request, |broker, context, request| {
        envelope::handle(broker, context, request, start_forwarded)
    })
}

/// Starts a write to the share coordinator. A broker sends one for each group, so they are
/// replicated together instead of one after the other.
fn start_share_write(
    broker: &Arc<Broker>,
    request: IncomingRequest,
) -> Result<StartedRequest, RequestRejection> {
    let handle = share_state::handle::<WriteShareGroupStateRequest>;
    Ok(match respond_later(broker, request, handle)? {
        StartedRequest::Other(later) => {
            let begun = tasks::spawn(later);
            // The task is lost only when the broker stops.
            StartedRequest::Produce(Box::pin(async {
                begun.await.unwrap_or(ResponseAction::Nothing)
            }))
        }
        started => started,
    })
}

/// Starts a request that another node forwards for its client.
///
/// # Errors
/// UNSUPPORTED_VERSION if the bytes are not a request that this node knows, INVALID_REQUEST for an
/// API that is not forwarded.
fn start_forwarded(
    broker: &Arc<Broker>,
    client: &Arc<ConnectionPeer>,
    frame: Bytes,
) -> Result<StartedRequest, ErrorCode> {
    let request = read_header(client, frame).map_err(|_| ErrorCode::UNSUPPORTED_VERSION)?;
    let is_forwarded = api_table::find_by_number(request.number)
        .is_some_and(|api| api.handled_by == RespondingNode::ActiveController);
    if !is_forwarded {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    start(broker, request).map_err(|_| ErrorCode::UNSUPPORTED_VERSION)
}

/// Starts a fetch. Fetches from followers and the metadata quorum are exempt from client quotas.
fn start_fetch(
    broker: &Arc<Broker>,
    request: IncomingRequest,
) -> Result<StartedRequest, RequestRejection> {
    let IncomingRequest { context, body, .. } = request;
    let mut time = HandlingTime::new(broker);
    let request = time.measure(|| context.decode::<FetchRequest>(body))?;
    if fetch::is_for_node(&request, context.version) {
        time = HandlingTime::free();
    }
    let broker = broker.clone();
    Ok(StartedRequest::Other(Box::pin(async move {
        let fetched = time.drive(pin!(fetch::handle(&broker, &context, request))).await;
        let error = fetch::first_error(&fetched.response);
        let mut response = ResponseTo::<FetchRequest>(fetched.response);
        let action = finish(&broker, &context, &mut response, &time, error);
        let partitions = response.0.responses.iter().flat_map(|topic| &topic.partitions);
        let action = action.if_intact(partitions.filter_map(|it| it.records.as_ref()));
        action.with_records(fetched.files, fetched.accounting).traced(fetched.span)
    })))
}

fn start_share_fetch(
    broker: &Arc<Broker>,
    request: IncomingRequest,
) -> Result<StartedRequest, RequestRejection> {
    let IncomingRequest { context, body, .. } = request;
    let mut time = HandlingTime::new(broker);
    let request = time.measure(|| context.decode::<ShareFetchRequest>(body))?;
    let broker = broker.clone();
    Ok(StartedRequest::Other(Box::pin(async move {
        let fetched =
            crate::handlers::share_fetch::handle(broker.clone(), context.clone(), request);
        let (response, accounting) = time.drive(pin!(fetched)).await;
        let mut response = ResponseTo::<ShareFetchRequest>(response);
        let action = finish(&broker, &context, &mut response, &time, ErrorCode::NONE);
        let partitions = response.0.responses.iter().flat_map(|topic| &topic.partitions);
        let action = action.if_intact(partitions.filter_map(|it| it.records.as_ref()));
        action.with_records(Vec::new(), accounting)
    })))
}

/// Starts a produce, with a span if its records are traced or it is sampled.
fn start_produce(
    broker: &Arc<Broker>,
    request: IncomingRequest,
) -> Result<StartedRequest, RequestRejection> {
    let IncomingRequest { context, body, .. } = request;
    let mut time = HandlingTime::new(broker);
    let request = time.measure(|| context.decode::<ProduceRequest>(body))?;
    let span = broker
        .tracer
        .as_ref()
        .and_then(|tracer| tracer.produce(&context, &request, &broker.metadata));
    let Some(span) = span else { return Ok(begin_produce(broker, context, request, time)) };
    let started = stages::run(Some(&span), || begin_produce(broker, context, request, time));
    Ok(with_span(started, span))
}

/// Starts a produce. Its bytes are charged immediately, because the client may have pipelined
/// further requests.
fn begin_produce(
    broker: &Arc<Broker>,
    mut context: RequestContext,
    request: ProduceRequest,
    mut time: HandlingTime,
) -> StartedRequest {
    let acks = request.acks;
    let throttle_time_ms = throttle::charge_produce(broker, &context);
    let outcome = time.measure(|| produce::begin(broker, &context, request));
    if !matches!(outcome, ProduceOutcome::Done(_)) {
        context.client_id = context.client_id.detach();
    }
    match outcome {
        ProduceOutcome::Done(mut response) => {
            response.throttle_time_ms = throttle_time_ms;
            StartedRequest::Done(finish_produce(broker, &context, acks, response, &time))
        }
        ProduceOutcome::Waiting(mut waiting) => StartedRequest::Produce(Box::pin(async move {
            let mut response = time.drive(pin!(waiting.acknowledged())).await;
            response.throttle_time_ms = throttle_time_ms;
            finish_produce(waiting.broker(), &context, acks, response, &time)
        })),
        outcome @ (ProduceOutcome::Requesting(_)
        | ProduceOutcome::Blocked(_)
        | ProduceOutcome::Deferred(_)
        | ProduceOutcome::Congested(..)) => {
            let broker = broker.clone();
            StartedRequest::Other(tasks::rarely(move || async move {
                let response = time.drive(pin!(outcome.response())).await;
                let response = ProduceResponse { throttle_time_ms, ..response };
                finish_produce(&broker, &context, acks, response, &time)
            }))
        }
    }
}

fn finish_produce(
    broker: &Subsystems,
    context: &RequestContext,
    acks: i16,
    response: ProduceResponse,
    time: &HandlingTime,
) -> ResponseAction {
    let error = produce::first_error(&response);
    if acks != 0 {
        return finish(broker, context, &mut ResponseTo::<ProduceRequest>(response), time, error);
    }
    // acks=0 has no response: the client learns of an error only when the connection closes.
    let reply = if !error.is_none() {
        broker.metrics.request_failed(ApiKey::Produce);
        ResponseAction::Close(RequestRejection::UnacknowledgedFailure)
    } else {
        ResponseAction::Nothing
    };
    count(broker, context, &reply, error);
    reply
}
