//! Requests to the active controller, on this node or another one.

mod degraded;
mod requests;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_client::connection::Connection;
use milena_client::error::ClientError;
use milena_cluster::quorum::QuorumEndpoint;
use milena_cluster::wire::WireContext;
use milena_protocol::api::Request;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_replication::peers::{NodeDialer, PeerPurpose, await_with_pings};
use milena_runtime::config::{Config, HostPort};
use milena_runtime::system::erased::Erased;
use milena_runtime::system::log_suppressor::LogSuppressor;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::controller::handle::{ControllerHandle, QuorumView};

/// The pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Sends one request of any API over a connection.
type Exchange<'a> =
    dyn Fn(Arc<Connection>) -> BoxFuture<'a, Result<Erased, ClientError>> + Sync + 'a;

/// A connection to the active controller, on whichever node it runs. Responses arrive in request
/// order, so requests that must not wait for others use a separate `ActiveController`.
pub struct ActiveController {
    local: ControllerHandle,
    /// The cluster id, and the controllers' listener for brokers.
    link: WireContext,
    dialer: NodeDialer,
    /// The connection, and the controller that it leads to.
    connection: Mutex<Option<(NodeId, Arc<Connection>)>>,
    rejections: parking_lot::Mutex<LogSuppressor>,
}

impl ActiveController {
    /// Creates a client that connects on first use. `listener` is the controllers' listener for
    /// brokers.
    pub fn new(local: ControllerHandle, listener: &str, config: &Config) -> Self {
        Self {
            local,
            link: WireContext {
                cluster_id: config.cluster_id.as_deref().unwrap_or_default().into(),
                listener: listener.to_owned(),
            },
            dialer: NodeDialer::new(PeerPurpose::ActiveController, config),
            connection: Mutex::default(),
            rejections: parking_lot::Mutex::default(),
        }
    }

    /// Creates a client that never finds a controller.
    #[cfg(test)]
    pub fn disconnected(node: NodeId) -> Self {
        Self::new(ControllerHandle::disconnected(node), "", &Config::default())
    }

    pub fn local(&self) -> &ControllerHandle {
        &self.local
    }

    /// Sends a request to the active controller on another node, without retries. Gives up as soon
    /// as this node learns of a new leader, since the old one may be paused or partitioned.
    ///
    /// # Errors
    /// NOT_CONTROLLER if no active controller is known or it is on this node; BROKER_NOT_AVAILABLE
    /// if no response arrived.
    pub async fn send<R>(&self, request: &R) -> Result<R::Response, ErrorCode>
    where
        R: Request<Response: Send + 'static> + Send + Sync,
    {
        self.send_tracked(request, &mut false).await
    }

    /// As [`Self::send`]. Sets `is_sent` once the request may have reached the controller.
    pub async fn send_tracked<R>(
        &self,
        request: &R,
        is_sent: &mut bool,
    ) -> Result<R::Response, ErrorCode>
    where
        R: Request<Response: Send + 'static> + Send + Sync,
    {
        let exchange = |connection: Arc<Connection>| -> BoxFuture<'_, _> {
            Box::pin(async move { connection.ask(request).await.map(Erased::new) })
        };
        self.exchange(&exchange, is_sent).await.map(Erased::into_inner)
    }

    async fn exchange(
        &self,
        exchange: &Exchange<'_>,
        is_sent: &mut bool,
    ) -> Result<Erased, ErrorCode> {
        let mut watch = self.local.watch();
        let view = watch.borrow_and_update().clone();
        let is_over = |now: &QuorumView| (now.leader, now.epoch) != (view.leader, view.epoch);
        tokio::select! {
            biased;
            response = self.send_to_leader(&view, exchange, is_sent) => response,
            _ = watch.wait_for(is_over) => Err(ErrorCode::BROKER_NOT_AVAILABLE),
        }
    }

    async fn send_to_leader(
        &self,
        view: &QuorumView,
        exchange: &Exchange<'_>,
        is_sent: &mut bool,
    ) -> Result<Erased, ErrorCode> {
        let mut watch = self.local.watch();
        let has_moved = |now: &QuorumView| now.leader_endpoints != view.leader_endpoints;
        let connection = tokio::select! {
            biased;
            connection = self.connection(view) => connection?,
            // Connecting to the leader's old address could block until the timeout.
            _ = watch.wait_for(has_moved) => return Err(ErrorCode::BROKER_NOT_AVAILABLE),
        };
        *is_sent = true;
        await_with_pings(&connection, exchange(Arc::clone(&connection))).await.map_err(|error| {
            debug!(%error, "the active controller did not respond");
            ErrorCode::BROKER_NOT_AVAILABLE
        })
    }

    async fn connection(&self, view: &QuorumView) -> Result<Arc<Connection>, ErrorCode> {
        if view.is_leading {
            return Err(ErrorCode::NOT_CONTROLLER);
        }
        let address = listener_address(&view.leader_endpoints, &self.link.listener)
            .ok_or(ErrorCode::NOT_CONTROLLER)?;
        let mut known = self.connection.lock().await;
        if let Some((node, connection)) = &*known
            && *node == view.leader
            && connection.address() == address
            && !connection.is_lost()
        {
            return Ok(Arc::clone(connection));
        }
        let opened = self.dialer.dial_controller(&address, view.leader, &self.link).await;
        let opened = opened.map_err(|error| {
            debug!(%error, "cannot connect to the active controller");
            ErrorCode::BROKER_NOT_AVAILABLE
        })?;
        let connection = Arc::new(opened);
        *known = Some((view.leader, Arc::clone(&connection)));
        Ok(connection)
    }

    /// Makes the next request use a new connection.
    pub async fn disconnect(&self) {
        *self.connection.lock().await = None;
    }

    /// Logs, once per episode, that the active controller does not recognise this node as a cluster
    /// member and rejects its forwarded requests.
    pub fn log_forwarding_rejection(&self) {
        if self.rejections.lock().is_news() {
            error!(
                "the active controller rejects the client requests that this node forwards: add \
                 this node's principal to super.users on every controller"
            );
        }
    }

    /// Backs off before the next attempt, waking early if this node learns of a new leader. Returns
    /// false once the deadline has passed.
    pub async fn back_off(&self, deadline: Instant) -> bool {
        let mut view = self.local.watch();
        view.mark_unchanged();
        let _ = tokio::time::timeout(RETRY_INTERVAL, view.changed()).await;
        Instant::now() < deadline
    }
}

/// Returns the `HOST:PORT` of a controller's listener with this name, or else of its first
/// listener.
pub fn listener_address(endpoints: &[QuorumEndpoint], listener: &str) -> Option<String> {
    let named = |endpoint: &&QuorumEndpoint| endpoint.name.eq_ignore_ascii_case(listener);
    let endpoint = endpoints.iter().find(named).or(endpoints.first())?;
    Some(HostPort { host: endpoint.host.clone(), port: endpoint.port }.to_string())
}
