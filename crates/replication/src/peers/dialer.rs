//! Opens connections to other nodes.

use std::sync::Arc;
use std::time::Duration;

use milena_auth::node_certificate::NodeCertificate;
use milena_client::connection::{Connection, ConnectionOptions, Transport};
use milena_client::error::ClientError;
use milena_cluster::identity::AddressBar;
use milena_cluster::liveness::is_demotion_enabled;
use milena_cluster::metadata::image::METADATA_VERSION;
use milena_cluster::quorum::ReplicaKey;
use milena_cluster::release::{Release, UpgradeObstacle};
use milena_cluster::trust::NodeStanding;
use milena_cluster::wire::WireContext;
use milena_protocol::api::ApiKey;
use milena_protocol::ids::{NodeId, Uuid};
use milena_runtime::config::Config;
use milena_runtime::security::NodeDirectory;
use milena_runtime::system::log_suppressor::LogSuppressor;
use milena_runtime::system::platform::limit_retransmissions;
use parking_lot::Mutex;

use super::connect_timeouts::ConnectTimeouts;
use super::identity::{PeerIdentity, identify_controller};
use super::purpose::PeerPurpose;

/// The highest `metadata.version` of the second release, and of Apache Kafka 4.4.
const SECOND_METADATA_VERSION: i16 = 33;

/// Opens connections to other nodes for one purpose. Clones share what they learn about addresses.
#[derive(Clone, Debug)]
pub struct NodeDialer {
    options: ConnectionOptions,
    transport: Transport,
    /// Whether a silent connection fails before the timeout of its request.
    fails_early: bool,
    connect_timeouts: Arc<ConnectTimeouts>,
    /// None until the node knows its cluster.
    cluster_id: Option<Arc<str>>,
    wrong_peers: Arc<Mutex<LogSuppressor>>,
    /// The nodes of a secure cluster; `None` in other clusters.
    nodes: Option<Arc<NodeDirectory>>,
    barred: Arc<Mutex<AddressBar>>,
}

impl NodeDialer {
    pub fn new(purpose: PeerPurpose, config: &Config) -> Self {
        Self {
            options: purpose.connection_options(config),
            transport: purpose.transport(config),
            fails_early: is_demotion_enabled(config.static_values()),
            connect_timeouts: Arc::new(ConnectTimeouts::new(config)),
            cluster_id: config.cluster_id.as_deref().map(Arc::from),
            wrong_peers: Arc::default(),
            nodes: config.secure.as_ref().map(|_| config.nodes.clone()),
            barred: Arc::clone(&config.quorum.barred),
        }
    }

    /// Returns a dialer that also connects to barred addresses, to find out what runs there.
    #[must_use]
    pub fn without_bar(self) -> Self {
        Self { barred: Arc::default(), ..self }
    }

    /// Whether this node has moved, and must not connect to the address.
    pub fn is_barred(&self, address: &str) -> bool {
        self.barred.lock().covers(address)
    }

    /// Returns a dialer for the same purpose that authenticates as on the controllers' listener.
    pub(super) fn with_controller_security(&self, config: &Config) -> Self {
        let mut dialer = self.clone();
        dialer.transport.security = config.peer_security.controllers.clone();
        dialer
    }

    /// The request timeout, which also bounds connecting.
    pub fn timeout(&self) -> Duration {
        self.options.request_timeout
    }

    /// The options of a client that connects to several nodes by itself.
    pub(super) fn options(&self) -> ConnectionOptions {
        self.options.clone()
    }

    /// How such a client makes its connections.
    pub(super) fn transport(&self) -> Transport {
        self.transport.clone()
    }

    /// The id of this node's cluster, once it is known.
    pub(super) fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// Connects to whichever node listens at `HOST:PORT`.
    ///
    /// # Errors
    /// When it cannot be reached, does not speak Kafka's protocol, or runs too old a release.
    pub async fn dial(&self, address: &str) -> Result<Connection, ClientError> {
        let connection = self.dial_any_release(address).await?;
        if release_of(&connection) != Release::Older {
            return Ok(connection);
        }
        let why = format!("the node at {address} {}", UpgradeObstacle::OlderRelease);
        if self.wrong_peers.lock().is_news() {
            error!("{why}");
        }
        Err(ClientError::Unreachable { tried: vec![(address.to_owned(), why)] })
    }

    /// As [`NodeDialer::dial`], for a caller that only needs to know the node's release.
    #[expect(clippy::disallowed_methods, reason = "this is the place that opens connections")]
    pub async fn dial_any_release(&self, address: &str) -> Result<Connection, ClientError> {
        if self.is_barred(address) {
            let why = "this node has moved, and does not connect to former addresses".to_owned();
            return Err(ClientError::Unreachable { tried: vec![(address.to_owned(), why)] });
        }
        let mut options = self.options.clone();
        options.connect_timeout = options.connect_timeout.min(self.connect_timeouts.next(address));
        let opened = if self.fails_early {
            Connection::open_configured(address, options, &self.transport, limit_retransmissions)
                .await
        } else {
            Connection::open_over(address, options, &self.transport).await
        };
        self.connect_timeouts.record(address, opened.is_ok());
        let connection = opened?;
        let is_revoked = |(nodes, server): (&NodeDirectory, NodeCertificate)| {
            nodes.view().standing(&server) == NodeStanding::Revoked
        };
        if self.server_of(&connection).is_some_and(is_revoked) {
            let why = "the certificate of the node at this address is revoked".to_owned();
            return Err(ClientError::Unreachable { tried: vec![(address.to_owned(), why)] });
        }
        Ok(connection)
    }

    /// Connects to a node. In a secure cluster its certificate must not name another one.
    async fn dial_node(&self, address: &str, node: NodeId) -> Result<Connection, ClientError> {
        let connection = self.dial(address).await?;
        let named = self.server_of(&connection).and_then(|(_, server)| server.node_id);
        if named.is_some_and(|id| id != node.0) {
            return Err(self.wrong_peer(address, node));
        }
        Ok(connection)
    }

    fn server_of(&self, connection: &Connection) -> Option<(&NodeDirectory, NodeCertificate)> {
        let nodes = self.nodes.as_deref()?;
        Some((nodes, NodeCertificate::from_der(connection.server_certificate()?)?))
    }

    /// Connects to a broker of this cluster.
    ///
    /// # Errors
    /// As [`NodeDialer::dial`], and when the address leads to another node.
    pub async fn dial_broker(
        &self,
        address: &str,
        node: NodeId,
    ) -> Result<Connection, ClientError> {
        let connection = self.dial_node(address, node).await?;
        let Some(cluster_id) = self.cluster_id() else { return Ok(connection) };
        match connection.verify_broker(cluster_id, node).await {
            Ok(()) => Ok(connection),
            Err(ClientError::Unreachable { .. }) => Err(self.wrong_peer(address, node)),
            Err(error) => Err(error),
        }
    }

    /// Connects to a controller of this cluster.
    ///
    /// # Errors
    /// As [`NodeDialer::dial`], and when the address leads to another node.
    pub async fn dial_controller(
        &self,
        address: &str,
        node: NodeId,
        link: &WireContext,
    ) -> Result<Connection, ClientError> {
        let connection = self.dial_node(address, node).await?;
        let member = ReplicaKey { id: node, directory_id: Uuid::ZERO };
        match identify_controller(&connection, link, member).await? {
            PeerIdentity::Confirmed | PeerIdentity::Unknown => Ok(connection),
            PeerIdentity::Different => Err(self.wrong_peer(address, node)),
        }
    }

    fn wrong_peer(&self, address: &str, node: NodeId) -> ClientError {
        if self.wrong_peers.lock().is_news() {
            warn!(
                node = node.0,
                address,
                "a node's address leads to another node or cluster; retrying. If this persists, \
                 check name resolution and that node's advertised.listeners"
            );
        }
        let why = format!("the node at this address is not node {node} of this cluster");
        ClientError::Unreachable { tried: vec![(address.to_owned(), why)] }
    }
}

/// The program at the other end of a connection.
pub fn release_of(connection: &Connection) -> Release {
    let highest = |name: &str| {
        connection.features().iter().find(|it| it.name == name).map(|it| it.supported.max)
    };
    let serves = |key| connection.served(key).is_some();
    // Only its APIs tell the second release from Kafka, whose controllers serve the last of these
    // three and never the second.
    let has_own_apis = serves(ApiKey::Vote)
        && serves(ApiKey::Produce) == serves(ApiKey::DescribeUserScramCredentials);
    match Release::of(highest) {
        Release::Kafka
            if has_own_apis && highest(METADATA_VERSION) == Some(SECOND_METADATA_VERSION) =>
        {
            Release::Older
        }
        release => release,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    /// A node that accepts connections but never responds must not block callers for the whole
    /// request timeout.
    #[tokio::test]
    async fn connecting_ends_after_the_configured_time() {
        // It listens but never responds.
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let config = Config::from_settings(&["socket.connection.setup.timeout.ms=20"]).unwrap();
        let dialer = NodeDialer::new(PeerPurpose::ActiveController, &config);
        let began_at = Instant::now();
        assert!(dialer.dial(&address).await.is_err());
        assert!(began_at.elapsed() < dialer.timeout() / 2);
        assert_eq!(dialer.connect_timeouts.next(&address), Duration::from_millis(40));
    }
}
