//! Serves this node's vote to other new nodes on the controller listeners while it has no cluster
//! (`docs/internals/nodes.md`). Other clients are disconnected and retry later. With an authorizer,
//! only super users may see the vote, because there are no ACLs yet.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_client::tcp::{TcpListener, TcpStream};
use milena_cluster::formation::FormationVote;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::wire;
use milena_protocol::api::api_versions::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse};
use milena_protocol::api::describe_quorum::DescribeQuorumRequest;
use milena_protocol::api::sasl_authenticate::SaslAuthenticateRequest;
use milena_protocol::api::sasl_handshake::SaslHandshakeRequest;
use milena_protocol::api::{ApiKey, Request};
use milena_protocol::ids::NodeId;
use milena_protocol::message::Message;
use milena_replication::peers::PeerPurpose;
use milena_runtime::config::Config;
use milena_runtime::limits::memory_budget::MemoryBudget;
use milena_runtime::limits::memory_plan::MemoryPart;
use milena_runtime::metadata::MetadataCache;
use milena_runtime::request::{
    ConnectionPeer, IncomingRequest, ListenerScope, RequestContext, ResponseAction,
};
use milena_runtime::security::password_throttle::PasswordThrottle;
use milena_runtime::security::{
    AclOperation, AclResource, AuditLog, AuthenticationGuard, Authorizer, RequestOrigin,
};
use milena_runtime::system::log_suppressor::LogSuppressor;
use milena_runtime::system::retries::ACCEPT_PAUSE;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::handlers::api_versions;
use crate::network::admission::{self, AdmissionError, LoginHost, UnauthenticatedConnection};
use crate::network::dispatch;
use crate::network::listener::BoundListener;
use crate::network::rejected_clients::RejectedClients;

const MAX_REQUEST_BYTES: usize = 1024;
/// The number of connections that are served at a time; further ones wait.
const MAX_CONNECTIONS: usize = 64;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// The state that this node advertises to other new nodes.
#[derive(Clone, Copy, Debug)]
pub(super) struct AnnouncedVote {
    /// Its `node.id`; −1 if it has none yet.
    pub(super) node_id: NodeId,
    /// Its vote, which is on its disk.
    pub(super) vote: FormationVote,
}

/// The state shared by the connections.
pub(super) struct FormationDesk {
    config: Config,
    said: watch::Receiver<AnnouncedVote>,
    login_budget: MemoryBudget,
    authorizer: Authorizer,
    audit: AuditLog,
    throttle: PasswordThrottle,
    rejections: Mutex<LogSuppressor>,
    closed: RejectedClients,
}

impl FormationDesk {
    /// Creates the state for serving the node's current vote to the clients that the configuration
    /// allows.
    pub(super) fn new(config: &Config, said: watch::Receiver<AnnouncedVote>) -> Self {
        let no_metadata = Arc::new(MetadataCache::new(Arc::default()));
        let audit = AuditLog::default();
        Self {
            config: config.clone(),
            said,
            login_budget: MemoryBudget::new(MemoryPart::Logins.bytes()),
            authorizer: Authorizer::new(config.authorizer_rules(), &no_metadata, &audit),
            audit,
            throttle: PasswordThrottle::new(admission::pause_after_failure(config)),
            rejections: Mutex::default(),
            closed: RejectedClients::default(),
        }
    }

    /// Whether the client may see the vote. Denials are logged once per episode.
    fn admits(&self, peer: &ConnectionPeer) -> bool {
        let (operation, resource) = (AclOperation::ClusterAction, AclResource::Cluster);
        let origin =
            RequestOrigin { requester: &peer.requester, api: ApiKey::DescribeQuorum.into() };
        let is_node = self.authorizer.allows(origin, operation, resource);
        if !is_node && self.rejections.lock().is_news() {
            let principal = &peer.requester.principal;
            warn!(
                client = %peer.remote,
                "ignoring a request from a new node: if it belongs to this cluster, add \
                 {principal} to super.users"
            );
        }
        is_node
    }
}

impl LoginHost for Arc<FormationDesk> {
    fn config(&self) -> &Config {
        &self.config
    }

    /// There are no users but those in the configuration.
    fn image(&self) -> Arc<MetadataImage> {
        Arc::default()
    }

    fn has_started(&self) -> bool {
        false
    }

    fn guard_for<'a>(&'a self, peer: &'a ConnectionPeer) -> AuthenticationGuard<'a> {
        let (listener, address) = (&*peer.listener, peer.remote.ip());
        AuthenticationGuard { audit: &self.audit, throttle: &self.throttle, listener, address }
    }

    async fn respond_to_api_versions(
        &self,
        request: IncomingRequest,
    ) -> Result<ResponseAction, AdmissionError> {
        Ok(versions(&request.context))
    }
}

/// Serves the listeners until the returned tasks are dropped.
pub(super) fn open(
    bound: &mut [BoundListener],
    desk: &Arc<FormationDesk>,
) -> io::Result<JoinSet<()>> {
    let mut listeners = JoinSet::new();
    for bound in bound.iter_mut().filter(|bound| bound.scope != ListenerScope::Brokers) {
        listeners.spawn(accept(bound.listener()?, Arc::clone(&bound.name), desk.clone()));
    }
    Ok(listeners)
}

async fn accept(listener: Arc<TcpListener>, name: Arc<str>, desk: Arc<FormationDesk>) {
    let mut connections = JoinSet::new();
    loop {
        while connections.len() >= MAX_CONNECTIONS {
            connections.join_next().await;
        }
        let Ok((stream, remote)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let Ok(local) = stream.local_addr() else { continue };
        let peer =
            ConnectionPeer::anonymous(Arc::clone(&name), ListenerScope::Controllers, local, remote);
        connections.spawn(serve(stream, peer, desk.clone()));
        while connections.try_join_next().is_some() {}
    }
}

/// Serves one connection for a limited time. Any other request closes it.
async fn serve(stream: TcpStream, peer: ConnectionPeer, desk: Arc<FormationDesk>) {
    let (remote, listener) = (peer.remote, peer.listener.clone());
    match timeout(CONNECTION_TIMEOUT, converse(stream, peer, &desk)).await {
        Ok(Err(AdmissionError::Closed)) => {}
        Ok(Err(error)) => desk.closed.log(remote, &listener, &error),
        Ok(Ok(())) | Err(_) => desk.closed.log(remote, &listener, &"this node has no cluster yet"),
    }
}

async fn converse(
    stream: TcpStream,
    peer: ConnectionPeer,
    desk: &Arc<FormationDesk>,
) -> Result<(), AdmissionError> {
    let security = desk.config.listener_security.get(&*peer.listener).cloned().unwrap_or_default();
    let budget = &desk.login_budget;
    let admitted = admission::admit_to_new_node(desk, &security, budget, stream, peer).await?;
    let peer = Arc::new(admitted.peer);
    let mut client = UnauthenticatedConnection::new(admitted.stream, admitted.buffer, budget);
    loop {
        let frame = client.read_frame(MAX_REQUEST_BYTES).await?;
        let Some(response) = respond(&peer, frame, desk) else { return Ok(()) };
        client.write(response).await?;
    }
}

/// Builds the response to another new node. Other clients get none.
fn respond(
    peer: &Arc<ConnectionPeer>,
    frame: Bytes,
    desk: &FormationDesk,
) -> Option<ResponseAction> {
    let opened = dispatch::read_header(peer, frame).ok()?;
    let context = opened.context;
    if &*context.client_id != PeerPurpose::FORMATION_CLIENT_ID {
        return None;
    }
    match opened.key {
        ApiKey::ApiVersions => Some(versions(&context)),
        ApiKey::DescribeQuorum if desk.admits(peer) => {
            let said = *desk.said.borrow();
            let response = wire::formation_vote_response(said.node_id, said.vote);
            Some(context.respond::<DescribeQuorumRequest>(&response))
        }
        _ => None,
    }
}

fn versions(context: &RequestContext) -> ResponseAction {
    if !ApiVersionsRequest::VERSIONS.contains(context.version) {
        let response = api_versions::unsupported_version();
        return context.frame(ApiKey::ApiVersions, &response, 0, 0);
    }
    let api_keys = vec![
        range::<SaslHandshakeRequest>(),
        range::<ApiVersionsRequest>(),
        range::<SaslAuthenticateRequest>(),
        range::<DescribeQuorumRequest>(),
    ];
    let response = ApiVersionsResponse { api_keys, ..Default::default() };
    context.respond::<ApiVersionsRequest>(&response)
}

fn range<R: Request>() -> ApiVersion {
    let (min_version, max_version) = (R::VERSIONS.min, R::VERSIONS.max);
    ApiVersion { api_key: R::KEY.number(), min_version, max_version }
}
