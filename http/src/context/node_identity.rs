//! How HTTP requests use this node's identity.
//!
//! Handlers on this node and the active controller see the caller. Other brokers see this node,
//! because Kafka's protocol cannot forward a principal to them. So a route that needs another
//! broker has these ways, and each says what protects it:
//!
//! - [`HttpRequestContext::admin`] authorizes and filters every request for the caller.
//! - [`HttpRequestContext::as_node`] checks a permission of the caller first.
//! - `milena_broker::monitoring` only reads, and the route filters the response for its caller.
//! - [`HttpRequestContext::client`] executes all changes of the metadata as the caller.

use std::sync::Arc;

use milena_broker::access::AclResource;
use milena_broker::api::{self, Broker, BrokerConnectionPool, BrokerConnector, PeerPurpose, Reach};
use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_client::client::Client;
use milena_client::producer::{AppendAtError, Delivered, Delivery, NewRecord};
use milena_protocol::api::acknowledge_receipts::AcknowledgeReceiptsRequest;
use milena_protocol::api::acquire_records::{AcquireRecordsRequest, AcquireRecordsResponse};
use milena_protocol::api::fetch::{FetchRequest, FetchResponse};
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::api::{ApiKey, Request};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Offset, PartitionIndex, Uuid};
use milena_protocol::message::Message;

use crate::context::error::Failure;
use crate::context::permissions::Permission;
use crate::context::request_context::HttpRequestContext;

/// Connections for fetches, which only [`NodeAccess::fetch`] can use.
#[derive(Clone, Debug)]
pub struct FetchConnections(BrokerConnectionPool);

impl FetchConnections {
    /// The connections that all requests share.
    pub fn shared(broker: &Broker) -> Self {
        Self(broker.peers.records.clone())
    }

    /// Separate connections, for fetches that wait.
    #[must_use]
    pub fn apart(&self) -> Self {
        Self(self.0.apart())
    }
}

/// Access to other brokers as this node, for a caller whose permission was checked.
pub struct NodeAccess<'a>(&'a Arc<Broker>);

impl NodeAccess<'_> {
    /// Fetches from a leader. The route charges the caller's quota.
    pub async fn fetch(
        &self,
        connections: &FetchConnections,
        leader: NodeId,
        request: &FetchRequest,
    ) -> Option<FetchResponse> {
        connections.0.send(leader, request, FetchRequest::VERSIONS.max).await
    }

    /// Sends a record to its leader. The route charges the caller's quota.
    pub async fn produce(&self, record: NewRecord) -> Result<Delivery, ClientError> {
        self.0.peers.forwarder.send(record).await
    }

    /// Sends a conditional append to its leader. The route charges the caller's quota.
    pub async fn append_at(
        &self,
        partition: PartitionIndex,
        expected: Offset,
        records: Vec<NewRecord>,
    ) -> Result<Delivered, AppendAtError> {
        self.0.peers.forwarder.append_at(partition, expected, records).await
    }

    /// Acquires or awaits records of a share group. The route charges the caller's quota.
    pub async fn acquire(
        &self,
        leader: NodeId,
        request: &AcquireRecordsRequest,
    ) -> AcquireRecordsResponse {
        if leader == self.0.node_id {
            return api::acquire_records::execute(self.0, request).await;
        }
        let response = self.send_to_leader(leader, request.topic_id, request).await;
        response.unwrap_or_else(api::acquire_records::empty)
    }

    /// Acknowledges records of one topic, and returns the result of each receipt.
    pub async fn acknowledge(
        &self,
        leader: NodeId,
        topic: Uuid,
        request: &AcknowledgeReceiptsRequest,
    ) -> Vec<ErrorCode> {
        if leader == self.0.node_id {
            return api::acknowledge_receipts::execute(self.0, request).await;
        }
        let response = self.send_to_leader(leader, topic, request).await;
        response.map_or_else(|code| vec![code; request.receipts.len()], |it| it.results)
    }

    /// Gives up once the broker leads no partition of the topic, since it may be frozen.
    async fn send_to_leader<R: Request>(
        &self,
        leader: NodeId,
        topic: Uuid,
        request: &R,
    ) -> Result<R::Response, ErrorCode> {
        let replaced = self.0.metadata.until(|image| {
            let topic = image.topic_by_id(topic);
            topic.is_none_or(|topic| topic.partitions().all(|(_, it)| it.leader != leader))
        });
        let response = tokio::select! {
            response = self.0.peers.queues.send(leader, request) => response,
            () = replaced => None,
        };
        response.ok_or(ErrorCode::LEADER_NOT_AVAILABLE)
    }
}

impl HttpRequestContext {
    /// Checks a permission of the caller, and lets the route use this node's identity for it.
    ///
    /// # Errors
    /// If the caller lacks the permission, or this node is isolated and has given up the topic.
    pub fn as_node(
        &self,
        api: ApiKey,
        permission: Permission<'_>,
    ) -> Result<NodeAccess<'_>, Failure> {
        self.check(api, permission)?;
        if let (_, AclResource::Topic(topic)) = permission
            && let Some(served) = self.broker.readiness.served_topics()
            && !served.contains(topic, Uuid::ZERO)
        {
            return Err(Failure::not_ready(
                "this node has lost contact with its cluster; send the request to another node",
            ));
        }
        Ok(NodeAccess(&self.broker))
    }

    /// A client for work that takes many requests. Those that the active controller handles are
    /// authorized, charged and audited as the caller's. All others run as this node: the route has
    /// to check them, and filter their results.
    pub async fn client(&self, purpose: PeerPurpose) -> Result<Client, ClientError> {
        let broker = self.broker.clone();
        let connector = BrokerConnector::new(purpose, &broker.config, broker.metadata.clone());
        let caller = self.context::<MetadataRequest>().peer;
        Ok(api::with_caller(&connector.client().await?, &broker, caller))
    }

    /// Returns an admin client for the operations that the command line runs too. Each request is
    /// authorized, charged and audited as the caller's, whichever node handles it.
    pub fn admin(&self) -> Admin {
        self.admin_with(Reach::Caller)
    }

    /// As [`HttpRequestContext::admin`], but other brokers respond to queries as if the caller had
    /// all permissions. The route must filter the result.
    pub fn unfiltered_admin(&self) -> Admin {
        self.admin_with(Reach::Unfiltered)
    }

    fn admin_with(&self, reach: Reach) -> Admin {
        let context = self.context::<MetadataRequest>();
        let caller = self.as_kafka_client().map_or(context.peer, Arc::new);
        Admin::new(api::client(&self.broker, caller, &context.client_id, reach))
    }
}
