//! Connections to brokers by their ids.

use std::sync::Arc;

use milena_client::client::{Client, ClientOptions};
use milena_client::connection::Connection;
use milena_client::error::ClientError;
use milena_client::metadata::host_and_port;
use milena_cluster::metadata::image::BrokerImage;
use milena_protocol::codec::Text;
use milena_protocol::ids::NodeId;
use milena_runtime::config::Config;
use milena_runtime::metadata::MetadataCache;

use super::dialer::NodeDialer;
use super::purpose::PeerPurpose;

/// Connects to brokers at the endpoints that they have registered.
#[derive(Clone, Debug)]
pub struct BrokerConnector {
    metadata: Arc<MetadataCache>,
    listener: Text,
    dialer: NodeDialer,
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
        Self { metadata, listener, dialer: NodeDialer::new(purpose, config) }
    }

    pub async fn dial(&self, broker: NodeId) -> Result<Connection, BrokerUnreachable> {
        let address = {
            let image = self.metadata.image();
            let broker = image.broker(broker).ok_or(BrokerUnreachable::NotRegistered)?;
            self.address(broker).ok_or(BrokerUnreachable::NoListener)?
        };
        self.dialer.dial_broker(&address, broker).await.map_err(BrokerUnreachable::Client)
    }

    /// A client of the cluster that reaches the brokers in the same way.
    ///
    /// # Errors
    /// When no broker responds, or one of another cluster does.
    #[expect(clippy::disallowed_methods, reason = "the client connects as the dialer does")]
    pub async fn client(&self) -> Result<Client, ClientError> {
        let image = self.metadata.image_owned();
        let live = image.brokers().filter(|broker| !broker.fenced);
        let options = ClientOptions {
            bootstrap: live.filter_map(|broker| self.address(broker)).collect(),
            connection: self.dialer.options(),
            ..ClientOptions::new("")
        };
        let client = Client::connect_over(options, self.dialer.transport()).await?;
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

    /// Where a broker listens for other brokers. A node that is only a controller may have no
    /// listener of that name and not know it, so any endpoint is better than none.
    fn address(&self, broker: &BrokerImage) -> Option<String> {
        let named = broker.endpoints.iter().find(|endpoint| endpoint.name == self.listener);
        let endpoint = named.or(broker.endpoints.first())?;
        Some(host_and_port(&endpoint.host, i32::from(endpoint.port)))
    }
}
