//! Calls the CA service as this node: its own, then those of other nodes.

use std::collections::VecDeque;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_auth::node_certificate::NodeCertificate;
use milena_client::metadata::host_and_port;
use milena_cluster::trust::NodeStanding;
use milena_runtime::config::{NODE_LISTENER, SecureFiles};
use milena_runtime::system::blocking;

use super::identity::protocol::{CA_PROTOCOL, CaRequest, CaResponse, MemberRequest};
use super::identity::{CaConnection, IdentityFiles};
use super::service::{self, CaCaller};
use crate::broker::Broker;
use crate::controller::active_controller::listener_address;

/// How long connecting to one node, and a query of it, may take.
const TIMEOUT: Duration = Duration::from_secs(2);
/// How long other requests may take, which wait for a commit and for the disk.
const DECISION_TIMEOUT: Duration = Duration::from_secs(10);
/// The most addresses that one request tries.
const MAX_PEERS: usize = 12;

/// The nodes that this one can call.
pub struct CaPeers<'a> {
    pub broker: &'a Broker,
    pub files: &'a SecureFiles,
    /// The certificate in these files.
    pub certificate: &'a NodeCertificate,
}

impl CaPeers<'_> {
    /// Sends a request until a node decides it with a response that `is_usable`.
    ///
    /// # Errors
    /// The error of the last node that was tried.
    pub async fn call(
        &self,
        request: MemberRequest,
        is_usable: impl Fn(&CaResponse) -> bool,
    ) -> Result<CaResponse, String> {
        let request = CaRequest::Member { node_id: self.broker.node_id.0, request };
        let certificate = Some(self.certificate.clone());
        let caller = CaCaller { address: Ipv4Addr::LOCALHOST.into(), certificate };
        let mut response = service::handle(self.broker, &caller, request.clone()).await;
        let mut addresses = VecDeque::from(self.addresses());
        let mut reason = "no controller is active".to_owned();
        for _ in 0..MAX_PEERS {
            match response {
                CaResponse::Rejected(reason) => return Err(reason),
                CaResponse::Retry(why) => reason = why,
                CaResponse::Redirect(leader) => addresses.push_front(leader),
                response if is_usable(&response) => return Ok(response),
                _ => {}
            }
            let Some(address) = addresses.pop_front() else { break };
            response = self.call_peer(address, request.clone()).await;
        }
        Err(reason)
    }

    /// Requests the state of the CA from all other nodes at once.
    pub async fn query_all(&self) -> Vec<CaResponse> {
        let queries: Vec<_> = self.addresses().into_iter().map(|it| self.query(it)).collect();
        join_all(queries).await
    }

    async fn query(&self, address: String) -> CaResponse {
        let request =
            CaRequest::Member { node_id: self.broker.node_id.0, request: MemberRequest::State };
        match self.call_peer(address, request.clone()).await {
            CaResponse::Redirect(leader) => self.call_peer(leader, request).await,
            response => response,
        }
    }

    /// The active controller, the voters, the servers that this node has joined, then brokers.
    fn addresses(&self) -> Vec<String> {
        let broker = self.broker;
        let (quorum, image) = (broker.controllers.local.quorum(), broker.metadata.image());
        let voters = quorum.members.iter().filter(|voter| voter.key.id != broker.node_id);
        let leader = (!quorum.is_leading).then_some(&quorum.leader_endpoints);
        let endpoints =
            leader.into_iter().chain(quorum.moved.values()).chain(voters.map(|it| &it.endpoints));
        let controllers = endpoints.filter_map(|it| listener_address(it, NODE_LISTENER));
        let configured = &broker.config.quorum;
        let joined = configured.join_server.iter().chain(&configured.bootstrap_servers);
        let brokers = image.brokers().filter(|it| it.id != broker.node_id && !it.fenced);
        let brokers = brokers.flat_map(|it| &it.endpoints).filter(|it| it.name == NODE_LISTENER);
        let brokers = brokers.map(|it| host_and_port(&it.host, i32::from(it.port)));
        let mut addresses = Vec::new();
        for address in controllers.chain(joined.map(ToString::to_string)).chain(brokers) {
            if addresses.len() < MAX_PEERS && !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses
    }

    async fn call_peer(&self, address: String, request: CaRequest) -> CaResponse {
        let (files, view) = (self.files.clone(), self.broker.config.nodes.view());
        let own_id = self.broker.node_id.0;
        let exchange = move || -> Result<CaResponse, String> {
            let failed = |error: std::io::Error| format!("{address}: {error}");
            let tls = IdentityFiles(&files).client_tls().map_err(|error| error.to_string())?;
            let mut connection =
                CaConnection::open(&address, Arc::new(tls), TIMEOUT).map_err(failed)?;
            let is_peer = |server: NodeCertificate| {
                server.node_id != Some(own_id) && view.standing(&server) != NodeStanding::Revoked
            };
            if connection.protocol() != Some(CA_PROTOCOL)
                || !connection.server().is_some_and(is_peer)
            {
                return Err(format!("{address} is not another node with a CA service"));
            }
            if !matches!(request, CaRequest::Member { request: MemberRequest::State, .. }) {
                connection.extend_deadline(DECISION_TIMEOUT);
            }
            connection.call(&request).map_err(failed)
        };
        let response = blocking::spawn(exchange).await.map_err(|error| error.to_string());
        response.and_then(|response| response).unwrap_or_else(CaResponse::Retry)
    }
}
