//! Connections to brokers by their ids.

use std::sync::Arc;

use futures_util::future::select_ok;
use milena_client::client::{Client, ClientOptions};
use milena_client::connection::Connection;
use milena_client::error::ClientError;
use milena_client::metadata::host_and_port;
use milena_cluster::metadata::image::{BrokerImage, EndpointImage};
use milena_protocol::codec::Text;
use milena_protocol::ids::NodeId;
use milena_runtime::config::{Config, SecurityProtocol};
use milena_runtime::metadata::MetadataCache;

use super::dialer::NodeDialer;
use super::purpose::PeerPurpose;

/// Connects to brokers at the endpoints that they have registered.
#[derive(Clone, Debug)]
pub struct BrokerConnector {
    metadata: Arc<MetadataCache>,
    /// Empty on a dedicated controller whose settings do not name the brokers' listener.
    listener: Text,
    dialer: NodeDialer,
    /// On such a controller, the protocol of its own listener if that is encrypted, and a dialer
    /// with the credentials for it.
    as_controller: Option<Arc<(SecurityProtocol, NodeDialer)>>,
}

/// Why there is no connection to a broker.
#[derive(Debug, thiserror::Error)]
pub enum BrokerUnreachable {
    /// The metadata does not name it.
    #[error("the broker is not registered")]
    NotRegistered,
    /// It has registered no endpoint.
    #[error("the broker has no listener")]
    NoListener,
    /// It does not respond.
    #[error(transparent)]
    Client(ClientError),
}

impl BrokerConnector {
    /// Connects to the listener that brokers use among themselves.
    pub fn new(purpose: PeerPurpose, config: &Config, metadata: Arc<MetadataCache>) -> Self {
        let listener = config.inter_broker_listener_name.as_str().into();
        let dialer = NodeDialer::new(purpose, config);
        let own_name = config.controller_listener_names.first();
        let own = config.listeners.iter().find(|listener| Some(&listener.name) == own_name);
        let as_controller = own
            .map(|listener| listener.security_protocol)
            .filter(|it| it.is_encrypted() && config.inter_broker_listener_name.is_empty())
            .map(|protocol| Arc::new((protocol, dialer.with_controller_security(config))));
        Self { metadata, listener, dialer, as_controller }
    }

    pub async fn dial(&self, broker: NodeId) -> Result<Connection, BrokerUnreachable> {
        let (dialer, addresses) = {
            let image = self.metadata.image();
            let broker = image.broker(broker).ok_or(BrokerUnreachable::NotRegistered)?;
            self.route(broker)
        };
        if addresses.is_empty() {
            return Err(BrokerUnreachable::NoListener);
        }
        let mut attempts = Vec::new();
        for address in &addresses {
            attempts.push(Box::pin(dialer.dial_broker(address, broker)));
        }
        let (connection, _) = select_ok(attempts).await.map_err(BrokerUnreachable::Client)?;
        Ok(connection)
    }

    /// A client of the cluster that reaches the brokers in the same way.
    ///
    /// # Errors
    /// When no broker responds, or one of another cluster does.
    #[expect(clippy::disallowed_methods, reason = "the client connects as the dialer does")]
    pub async fn client(&self) -> Result<Client, ClientError> {
        let image = self.metadata.image_owned();
        let (mut dialer, mut bootstrap) = (&self.dialer, Vec::new());
        for broker in image.brokers().filter(|broker| !broker.fenced) {
            let (chosen, addresses) = self.route(broker);
            dialer = chosen;
            bootstrap.extend(addresses);
        }
        let options = ClientOptions {
            bootstrap,
            connection: self.dialer.options(),
            ..ClientOptions::new("")
        };
        let client = Client::connect_over(options, dialer.transport()).await?;
        match (client.metadata().cluster_id.as_deref(), self.dialer.cluster_id()) {
            (Some(theirs), Some(ours)) if theirs != ours => {
                let why = format!("one of them leads to cluster {theirs}, not to {ours}");
                Err(ClientError::Unreachable {
                    tried: vec![(client.options().bootstrap.join(","), why)],
                })
            }
            _ => Ok(client),
        }
    }

    /// Returns how to reach a broker, and the addresses to try. A controller that does not know the
    /// brokers' listener tries all whose protocol it can use.
    pub fn route(&self, broker: &BrokerImage) -> (&NodeDialer, Vec<String>) {
        let address = |it: &EndpointImage| host_and_port(&it.host, i32::from(it.port));
        if self.listener.is_empty() {
            let secured =
                self.as_controller.as_deref().map(|(protocol, dialer)| (*protocol, dialer));
            let plain = (SecurityProtocol::Plaintext, &self.dialer);
            for (protocol, dialer) in std::iter::once(plain).chain(secured) {
                let usable =
                    broker.endpoints.iter().filter(|it| it.security_protocol == protocol.id());
                let addresses: Vec<String> = usable.map(address).collect();
                if !addresses.is_empty() {
                    return (dialer, addresses);
                }
            }
        }
        let named = broker.endpoints.iter().find(|endpoint| endpoint.name == self.listener);
        (&self.dialer, named.or(broker.endpoints.first()).map(address).into_iter().collect())
    }
}
