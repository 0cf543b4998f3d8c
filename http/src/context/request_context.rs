//! The context of an HTTP request for the Kafka protocol handlers: the caller, the connection, and
//! the base URL for links in the response.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use axum::extract::OriginalUri;
use axum::http::request::Parts;
use milena_broker::access::{AclOperation, AclResource, Requester, Session};
use milena_broker::admission::{HeldResponse, MIN_COUNTED_BYTES};
use milena_broker::api::{Broker, ConnectionPeer, ListenerScope, RequestContext, metadata};
use milena_client::admin::{ClusterDescription, DescribedBroker};
use milena_client::metadata::host_and_port;
use milena_protocol::api;
use milena_protocol::api::metadata::{MetadataRequest, MetadataRequestTopic, MetadataTopic};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::message::Message;
use milena_reports::teams::Direction;
use milena_runtime::system::tasks;
use tokio::sync::Notify;

use crate::context::connection::{Caller, ClientConnection, LISTENER};
use crate::context::error::Failure;
use crate::context::known_nodes::KnownNodes;
use crate::context::links;
use crate::context::schema_cache::SchemaCache;

/// A second prefix of all `/v3` paths, as in Confluent Cloud.
pub const CLOUD_PREFIX: &str = "/kafka";

#[derive(Clone)]
pub struct HttpRequestContext {
    pub broker: Arc<Broker>,
    /// The cached state of the other nodes.
    pub nodes: Arc<KnownNodes>,
    pub schemas: Arc<SchemaCache>,
    peer: Arc<ConnectionPeer>,
    session: Option<Arc<Session>>,
    /// Whether the caller is authenticated, or authentication is not required.
    is_admitted: bool,
    /// Whether the caller has a session of single sign-on.
    pub can_sign_out: bool,
    /// The start of links in the response, which [`links`] explains.
    base: Arc<str>,
    /// Closes the connection.
    evicted: Arc<Notify>,
}

impl HttpRequestContext {
    pub fn of(parts: &Parts, broker: &Arc<Broker>) -> Result<Self, Failure> {
        if let Some(known) = parts.extensions.get::<Self>() {
            return Ok(known.clone());
        }
        // The HTTP server and the authentication layer add these to every request.
        let (client, caller) = (parts.extensions.get(), parts.extensions.get());
        let client: &Arc<ClientConnection> = client.ok_or_else(Failure::without_connection)?;
        let caller: &Caller = caller.ok_or_else(Failure::without_connection)?;
        let nodes: &Arc<KnownNodes> =
            parts.extensions.get().ok_or_else(Failure::without_connection)?;
        let schemas: &Arc<SchemaCache> =
            parts.extensions.get().ok_or_else(Failure::without_connection)?;
        let ends = client.ends;
        let path = parts.extensions.get::<OriginalUri>().map_or("", |uri| uri.path());
        let prefix = if path.starts_with(CLOUD_PREFIX) { CLOUD_PREFIX } else { "" };
        let root = links::direct_origin(broker, parts, client)
            .unwrap_or_else(|| links::relative_root(path));
        let mut peer = ConnectionPeer::anonymous(
            LISTENER.into(),
            ListenerScope::Brokers,
            ends.local,
            ends.remote,
        );
        peer.requester.principal = caller.principal.clone();
        Ok(Self {
            broker: broker.clone(),
            nodes: nodes.clone(),
            schemas: schemas.clone(),
            peer: Arc::new(peer),
            session: caller.session.clone(),
            is_admitted: caller.is_admitted,
            can_sign_out: caller.can_sign_out,
            evicted: client.evicted.clone(),
            base: (root + prefix).into(),
        })
    }

    /// Returns a context whose handlers know the caller's session. They keep it open while the
    /// caller changes its own password.
    #[must_use]
    pub fn with_session(&self) -> Self {
        let peer = ConnectionPeer { session: self.session.clone(), ..(*self.peer).clone() };
        Self { peer: Arc::new(peer), ..self.clone() }
    }

    /// Returns the identity on whose behalf the request is made.
    pub fn requester(&self) -> &Requester {
        &self.peer.requester
    }

    /// Counts bytes that wait for the client towards the response budget, unless they are few.
    #[must_use]
    pub fn hold_response(&self, bytes: usize) -> Option<HeldResponse> {
        let budget = self.broker.limits.responses();
        (bytes >= MIN_COUNTED_BYTES).then(|| budget.hold(bytes, &self.evicted))
    }

    /// Counts records for the caller that this node moves under its own name.
    pub fn count_usage(&self, topic: &str, direction: Direction, bytes: usize) {
        let (metrics, context) = (&self.broker.metrics, self.context::<MetadataRequest>());
        metrics.used(&metrics.topic(topic), &context, direction, bytes);
    }

    /// Returns whether the caller may see this node's state.
    pub fn may_see_state(&self) -> bool {
        self.is_admitted && self.may_see(AclResource::Cluster)
    }

    /// Returns the context for a Kafka request in its latest version.
    pub fn context<R: api::Request>(&self) -> RequestContext {
        self.context_in::<R>(<R as Message>::VERSIONS.max)
    }

    /// Returns the context for a Kafka request in a given version.
    pub fn context_in<R: api::Request>(&self, version: i16) -> RequestContext {
        RequestContext {
            peer: self.peer.clone(),
            api: R::KEY,
            version,
            correlation_id: 0,
            client_id: "http".into(),
            received_at: Instant::now(),
            frame_bytes: 0,
        }
    }

    /// Whether links are relative references, because a proxy may have changed the request's URL.
    pub fn has_relative_links(&self) -> bool {
        self.base.starts_with('.')
    }

    pub fn clusters_url(&self) -> String {
        format!("{}/v3/clusters", self.base)
    }

    /// Returns the URL of a path relative to the cluster.
    pub fn url(&self, path: &str) -> String {
        format!("{}/v3/clusters/{}{path}", self.base, self.broker.cluster_id)
    }

    /// Returns Confluent's resource name for a path relative to the cluster.
    pub fn name(&self, path: &str) -> String {
        format!("crn:///kafka={}{path}", self.broker.cluster_id)
    }

    /// Describes the cluster and its live brokers. Their addresses are those for a Kafka client
    /// that reached the local address of this connection.
    ///
    /// # Errors
    /// If the response exceeds a limit.
    pub async fn cluster(&self) -> Result<ClusterDescription, Failure> {
        let mut cluster = self.admin().describe_cluster().await?;
        cluster.brokers.retain(|broker| !broker.is_fenced);
        Ok(cluster)
    }

    pub async fn registered_brokers(&self) -> Result<Vec<DescribedBroker>, Failure> {
        Ok(self.admin().describe_cluster().await?.brokers)
    }

    /// Returns the caller as if it were connected to the broker's first Kafka listener. A
    /// controller-only node uses the first listener of another broker.
    pub fn as_kafka_client(&self) -> Option<ConnectionPeer> {
        let image = self.broker.metadata.image_owned();
        let Some(node) = image.broker(self.broker.node_id) else {
            let listener = image.brokers().find_map(|broker| broker.endpoints.first())?;
            let listener = listener.name.as_str().into();
            return Some(ConnectionPeer { listener, ..(*self.peer).clone() });
        };
        let endpoint = node.endpoints.first()?;
        Some(ConnectionPeer {
            listener: endpoint.name.as_str().into(),
            local: SocketAddr::new(self.peer.local.ip(), endpoint.port),
            ..(*self.peer).clone()
        })
    }

    /// Returns this node's `host:port` for a Kafka client that reached the local address of this
    /// connection, or `None` if the node has no Kafka listener.
    pub fn kafka_address(&self) -> Option<String> {
        let peer = self.as_kafka_client()?;
        let image = self.broker.metadata.image_owned();
        let endpoint =
            self.broker.endpoints.of_broker(image.broker(self.broker.node_id)?, &peer)?;
        Some(host_and_port(&endpoint.host, endpoint.port))
    }

    /// Returns all topics, ordered by name.
    pub async fn topics(&self) -> Vec<MetadataTopic> {
        self.metadata(None).await
    }

    pub async fn topic(&self, name: &str) -> Result<MetadataTopic, Failure> {
        let asked = MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
        let found = self.metadata(Some(vec![asked])).await.into_iter().next();
        let missing = || Failure::not_found(format!("there is no topic {name}"));
        let topic = found.ok_or_else(missing)?;
        if topic.error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
            let message = Text::from(format!("there is no topic {name}"));
            return Err(Failure::from_error_code(topic.error_code, Some(&message)));
        }
        let right = (AclOperation::Describe, AclResource::Topic(name));
        self.check_response(topic.error_code, None, right)?;
        Ok(topic)
    }

    async fn metadata(&self, topics: Option<Vec<MetadataRequestTopic>>) -> Vec<MetadataTopic> {
        let request = MetadataRequest {
            topics,
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..Default::default()
        };
        let context = self.context::<MetadataRequest>();
        metadata::handle(self.broker.clone(), context, request).await.topics
    }
}

/// Runs a change in its own task, so that it is completed and audited even if the client
/// disconnects.
pub async fn run_to_completion<T: Send + 'static>(
    change: impl Future<Output = Result<T, Failure>> + Send + 'static,
) -> Result<T, Failure> {
    tasks::spawn(change).await.map_err(|_| Failure::not_ready("the node is stopping"))?
}
