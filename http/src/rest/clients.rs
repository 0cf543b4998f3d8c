//! The clients of the cluster, with what they report about themselves.

use std::sync::Arc;

use axum::Json;
use futures_util::future::join_all;
use milena_broker::access::{AclOperation, AclResource, RequestedApi};
use milena_broker::api::Broker;
use milena_broker::monitoring::{
    ClientDetails, ClientQuery, ClientSummary, ClientsQuery, connected_clients, hide_in_client,
    hide_in_client_details, merge_details, query_status,
};
use milena_protocol::ids::NodeId;
use tokio::time::timeout;

use crate::context::error::Failure;
use crate::context::path::{ClientPath, ClusterPath, ClusterRequest};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{List, encode_path_segment};
use crate::context::response_cache::TIMEOUT;

/// The clients of all nodes that respond, and the nodes that do not.
#[derive(Debug, Default)]
pub struct ClusterClients {
    /// The clients, those with the longest waits first.
    pub clients: Vec<ClientSummary>,
    /// The nodes that did not respond.
    pub silent: Vec<NodeId>,
}

impl HttpRequestContext {
    pub async fn cluster_clients(&self) -> ClusterClients {
        let request = |broker: Arc<Broker>, node| async move {
            query_status(&broker, node, &ClientsQuery).await.ok()?
        };
        let (mut known, mut silent) = (Vec::new(), Vec::new());
        for (node, response) in self.query_live_brokers(&self.nodes.clients, request).await {
            match response.current() {
                Some(clients) => known.push((*clients).clone()),
                None => silent.push(node),
            }
        }
        let (mut clients, view) = (connected_clients(known), self.visibility());
        clients.iter_mut().for_each(|client| hide_in_client(&view, client));
        ClusterClients { clients, silent }
    }

    /// Returns all metrics of the clients with this client id or instance id.
    async fn client_details(&self, client: &str) -> Vec<ClientDetails> {
        let query = ClientQuery(client);
        let nodes = self.live_brokers();
        let asked =
            nodes.iter().map(|node| timeout(TIMEOUT, query_status(&self.broker, *node, &query)));
        let responses = join_all(asked).await.into_iter().filter_map(|it| it.ok()?.ok()?);
        let (mut details, view) = (merge_details(responses), self.visibility());
        details.iter_mut().for_each(|client| hide_in_client_details(&view, client));
        details
    }
}

/// Lists the clients that are connected to any broker, those with the longest waits first.
///
/// Returns at most 2,000 clients. Kafka 3.7 and later, librdkafka 2.5 and later and some other
/// clients report how long they wait, and for which broker.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/clients", operation_id = "listClients",
    tag = "Clients", params(ClusterPath),
    responses((status = 200, description = "The clients.", body = List<ClientSummary>), Failure))]
pub async fn list(at: ClusterRequest<ClusterPath>) -> Result<Json<List<ClientSummary>>, Failure> {
    let api = RequestedApi::Http("/v3/clusters/{cluster_id}/clients");
    at.check(api, (AclOperation::Describe, AclResource::Cluster))?;
    let clients = at.cluster_clients().await.clients;
    Ok(Json(at.list("KafkaClientList", "/clients", clients)))
}

/// Returns the latest metrics that a client has sent.
///
/// Several clients may have the same client id.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/clients/{client}",
    operation_id = "getClient", tag = "Clients", params(ClientPath),
    responses((status = 200, description = "The clients.", body = List<ClientDetails>), Failure))]
pub async fn one(at: ClusterRequest<ClientPath>) -> Result<Json<List<ClientDetails>>, Failure> {
    let api = RequestedApi::Http("/v3/clusters/{cluster_id}/clients/{client}");
    at.check(api, (AclOperation::Describe, AclResource::Cluster))?;
    let client = &at.path.client;
    let found = at.client_details(client).await;
    if found.is_empty() {
        return Err(Failure::not_found(format!("no client {client} has sent metrics")));
    }
    let path = format!("/clients/{}", encode_path_segment(client));
    Ok(Json(at.list("KafkaClientList", &path, found)))
}
