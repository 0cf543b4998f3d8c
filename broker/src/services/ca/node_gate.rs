//! The listener for nodes of a secure cluster: it admits the nodes that the registry lists, and
//! offers the CA service to clients that name its protocol in the TLS handshake.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use milena_auth::node_certificate::NodeCertificate;
use milena_auth::rustls::ServerConfig;
use milena_auth::rustls::server::ClientHello;
use milena_auth::tls::{TlsError, pinned_server_config, without_resumption};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::trust::{NodeEntry, NodeStanding};
use milena_runtime::config::ListenerSecurity;
use milena_runtime::security::{Credential, TrustView};
use milena_runtime::system::blocking::run_blocking_in_place;
use milena_runtime::system::tasks;
use tokio::time::timeout;

use super::identity::admitted_key;
use super::identity::protocol::{CA_PROTOCOL, CaResponse};
use super::service::{self, CaCaller};
use crate::broker::Broker;

/// How long a node waits for the registration of a key that was just certified.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(1);

/// What the listener for nodes does beyond other listeners.
pub struct NodeGate {
    broker: Arc<Broker>,
    members: Arc<ServerConfig>,
    ca_service: Arc<ServerConfig>,
}

impl NodeGate {
    /// The gate of a listener with this security.
    ///
    /// # Errors
    /// When the listener has no TLS.
    pub fn new(broker: Arc<Broker>, security: &ListenerSecurity) -> Result<Self, TlsError> {
        let tls = security.tls.clone().zip(security.identity.clone());
        let (members, identity) = tls.ok_or(TlsError::NoAuthorities)?;
        let mut ca_service = pinned_server_config(identity)?;
        ca_service.alpn_protocols = vec![CA_PROTOCOL.to_vec()];
        Ok(Self {
            broker,
            members: Arc::new(without_resumption(Arc::unwrap_or_clone(members))),
            ca_service: Arc::new(ca_service),
        })
    }

    pub fn tls_for(&self, hello: &ClientHello<'_>) -> Arc<ServerConfig> {
        let wants_ca = hello.alpn().is_some_and(|mut it| it.any(|name| name == CA_PROTOCOL));
        Arc::clone(if wants_ca { &self.ca_service } else { &self.members })
    }

    /// Handles the one request of a client of the CA service. Returns the response.
    pub async fn respond(
        &self,
        (address, certificate): (IpAddr, Option<NodeCertificate>),
        request: &[u8],
    ) -> Vec<u8> {
        let Ok(request) = serde_json::from_slice(request) else {
            debug!(%address, "a malformed request to the CA service");
            let response = CaResponse::Rejected("the request is malformed".to_owned());
            return serde_json::to_vec(&response).unwrap_or_default();
        };
        let (broker, caller) = (self.broker.clone(), CaCaller { address, certificate });
        // In a task of its own, so that a token's use is audited even if the connection times out.
        let response =
            tasks::spawn(async move { service::handle(&broker, &caller, request).await });
        let response = response.await.unwrap_or_else(|error| CaResponse::Retry(error.to_string()));
        serde_json::to_vec(&response).unwrap_or_default()
    }

    /// Checks a certificate that a trusted CA has signed. Returns the credential that ends the
    /// connection when the node is removed; `None` if the node is not admitted.
    pub async fn admit(&self, certificate: NodeCertificate) -> Option<Credential> {
        let (nodes, controller) =
            (self.broker.config.nodes.clone(), self.broker.controllers.local.clone());
        let replaced = self.entry_replaced_by(&certificate);
        let is_admitted = move |view: &TrustView| match view.standing(&certificate) {
            NodeStanding::Member => true,
            NodeStanding::Revoked => false,
            // The admission ends once the node has another registered key.
            NodeStanding::Unknown
                if replaced.as_ref().is_some_and(|(node, lost)| {
                    view.registry.nodes.get(node).is_some_and(|entry| entry.key == lost.key)
                }) =>
            {
                true
            }
            // A node that was down may have to vote for a node that it has never heard of.
            NodeStanding::Unknown => {
                !view.is_committed || !controller.watch().borrow().has_leader_contact
            }
        };
        let mut views = nodes.watch();
        let admitted = async { views.wait_for(|view| is_admitted(view)).await.is_ok() };
        if timeout(REGISTRATION_TIMEOUT, admitted).await != Ok(true) {
            return None;
        }
        let check = Arc::new(move |_: &MetadataImage| is_admitted(&nodes.view()));
        Some(Credential::Node { check })
    }

    /// The node whose lost key an operator has allowed this certificate's key to replace.
    fn entry_replaced_by(&self, certificate: &NodeCertificate) -> Option<(i32, NodeEntry)> {
        let (config, node) = (&self.broker.config, certificate.node_id?);
        let (files, view) = (config.secure.as_ref()?, config.nodes.view());
        let is_admitted = view.standing(certificate) == NodeStanding::Unknown
            && run_blocking_in_place(|| admitted_key(files, node))
                == Some(certificate.key.to_hex());
        Some((node, view.registry.nodes.get(&node).filter(|_| is_admitted)?.clone()))
    }
}
