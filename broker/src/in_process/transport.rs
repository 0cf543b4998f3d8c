//! Routes the requests of an in-process client to a local handler or to another broker.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_client::client::{Client, ClientOptions};
use milena_client::interceptor::RequestInterceptor;
use milena_client::{ClientError, Refused};
use milena_protocol::api::ApiKey;
use milena_protocol::api::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_protocol::message::Message;
use milena_runtime::request::api_table::{self, RespondingNode};
use milena_runtime::request::{
    ConnectionPeer, ListenerScope, RequestRejection, ResponseAction, StartedRequest,
};
use milena_runtime::system::tasks;
use tokio::sync::oneshot;

use super::relay::{self, RelayOutcome};
use crate::broker::Broker;
use crate::handlers::api_versions;
use crate::network::dispatch;

/// How long an operation retries while a leader or a coordinator is missing. This covers a
/// failover; beyond that the caller gets an error rather than a request that hangs.
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);

/// What other brokers return to an in-process client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Only what the caller is authorized for.
    Caller,
    /// Everything, for queries that change nothing and return no records. This fills caches that
    /// callers share, so the result must be filtered for each user. This node's own responses
    /// still depend on the caller.
    Unfiltered,
}

/// Creates a client that runs each request as `caller`, under a client id for quotas and logs. It
/// costs no I/O to create.
pub fn client(
    broker: &Arc<Broker>,
    caller: Arc<ConnectionPeer>,
    client_id: &str,
    reach: Reach,
) -> Client {
    let mut options = ClientOptions { patience: RETRY_TIMEOUT, ..ClientOptions::new("") };
    client_id.clone_into(&mut options.connection.client_id);
    let transport = Transport { broker: broker.clone(), caller, reach: Some(reach) };
    Client::in_process(options, Arc::new(transport))
}

/// Returns a copy of a client with sockets whose requests to the active controller run as `caller`.
/// All its other requests keep the identity of `client`.
pub fn with_caller(client: &Client, broker: &Arc<Broker>, caller: Arc<ConnectionPeer>) -> Client {
    client.intercepted(Arc::new(Transport { broker: broker.clone(), caller, reach: None }))
}

#[derive(Clone)]
struct Transport {
    broker: Arc<Broker>,
    caller: Arc<ConnectionPeer>,
    /// `None` if the client reaches brokers over its own sockets.
    reach: Option<Reach>,
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Transport").field(&self.caller.requester).field(&self.reach).finish()
    }
}

impl RequestInterceptor for Transport {
    fn intercepts(&self, api: ApiKey) -> bool {
        self.reach.is_some() || is_for_controller(api)
    }

    fn api_versions(&self) -> ApiVersionsResponse {
        let version = ApiVersionsRequest::VERSIONS.max;
        api_versions::advertised(&self.broker, ListenerScope::Brokers, version)
    }

    fn submit(
        &self,
        broker: Option<NodeId>,
        request: Bytes,
    ) -> oneshot::Receiver<Result<Bytes, ClientError>> {
        let (sender, receiver) = oneshot::channel();
        let transport = self.clone();
        // In a task, so that a change is completed and audited even if its caller goes away.
        tasks::spawn(async move {
            let _ = sender.send(transport.execute(broker, request).await);
        });
        receiver
    }
}

impl Transport {
    async fn execute(&self, to: Option<NodeId>, frame: Bytes) -> Result<Bytes, ClientError> {
        let read = || dispatch::read_header(&self.caller, frame.clone()).map_err(rejected);
        let mut request = read()?;
        if matches!(request.key, ApiKey::Metadata | ApiKey::FindCoordinator) {
            request.context.peer = self.on_shared_listener();
        }
        let remote = to.filter(|to| *to != self.broker.node_id && !is_for_controller(request.key));
        if let Some(to) = remote {
            let is_unfiltered = self.reach == Some(Reach::Unfiltered);
            match relay::send(&self.broker, to, request, is_unfiltered).await.map_err(rejected)? {
                RelayOutcome::Response(action) => return response_of(action),
                RelayOutcome::NoResponse => {
                    let tried = vec![(format!("broker {to}"), "it does not respond".to_owned())];
                    return Err(ClientError::Unreachable { tried });
                }
                // The local handler audits the denial, and responds as the other broker would.
                RelayOutcome::Denied => request = read()?,
            }
        }
        response_of(match dispatch::start(&self.broker, request).map_err(rejected)? {
            StartedRequest::Done(action) => action,
            StartedRequest::Produce(later) | StartedRequest::Other(later) => later.await,
        })
    }

    /// Returns the caller on the listener that all brokers have. Brokers without the caller's own
    /// listener would be missing from the metadata, although the relay reaches them.
    fn on_shared_listener(&self) -> Arc<ConnectionPeer> {
        let name = self.broker.config.inter_broker_listener_name.as_str();
        let image = self.broker.metadata.image();
        let exists = image.brokers().flat_map(|it| &it.endpoints).any(|it| *it.name == *name);
        if !exists || *self.caller.listener == *name {
            return self.caller.clone();
        }
        Arc::new(ConnectionPeer { listener: name.into(), ..(*self.caller).clone() })
    }
}

fn is_for_controller(api: ApiKey) -> bool {
    api_table::find(api).is_some_and(|api| api.handled_by == RespondingNode::ActiveController)
}

fn response_of(action: ResponseAction) -> Result<Bytes, ClientError> {
    match action {
        ResponseAction::SendWhole(frame, _) => Ok(frame.freeze().slice(size_of::<i32>()..)),
        ResponseAction::Send(chunks)
        | ResponseAction::SendTraced(chunks, ..)
        | ResponseAction::SendFiles(chunks, ..) => {
            Ok(Bytes::from(chunks.concat()).slice(size_of::<i32>()..))
        }
        ResponseAction::Nothing => Ok(Bytes::new()),
        ResponseAction::Close(rejection) => Err(rejected(rejection)),
    }
}

/// Returns the error for a request that would have closed a socket.
fn rejected(rejection: RequestRejection) -> ClientError {
    let message = Some(rejection.to_string());
    Refused { code: ErrorCode::INVALID_REQUEST, message }.of("the request")
}
