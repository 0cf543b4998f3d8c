//! Which CA the clients of a `--secure` node have to trust.

use milena_auth::client_properties::root_pem;
use milena_auth::text;
use milena_auth::tls::{CertificateStore, Identity, StorePasswords};

use super::listener_security::HTTP;
use super::listeners::listener_prefix;
use super::secure::CLIENT_LISTENER;
use super::typed::Config;

/// The CA of the certificate that a secure node presents to clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientCa {
    /// The cluster's own.
    Cluster,
    /// The root of the operator's certificate, in PEM.
    Root(String),
    /// The node does not have the root, so clients rely on their system's CAs.
    System,
}

impl Config {
    /// The CA of the SASL listener of a secure node. Reads its keystore.
    pub fn client_ca(&self) -> ClientCa {
        if !self.has_own_keystore(CLIENT_LISTENER) {
            return ClientCa::Cluster;
        }
        self.client_root().map_or(ClientCa::System, ClientCa::Root)
    }

    /// Whether HTTP on a secure node presents the operator's certificate, not the cluster's.
    pub fn has_http_keystore(&self) -> bool {
        self.has_own_keystore(HTTP)
    }

    fn has_own_keystore(&self, listener: &str) -> bool {
        let keys = ["ssl.keystore.location", "ssl.keystore.key"];
        keys.iter().any(|key| self.listener_value(listener, key).is_some())
    }

    fn listener_value(&self, listener: &str, key: &str) -> Option<&str> {
        let setting = self.setting(&format!("{}{key}", listener_prefix(listener)))?;
        Some(setting.value.reveal()).filter(|value| !value.is_empty())
    }

    fn client_root(&self) -> Option<String> {
        let value = |key: &str| self.listener_value(CLIENT_LISTENER, key);
        let store = |inline: &str, location: &str| match value(inline) {
            Some(pem) => Some(pem.as_bytes().to_vec()),
            None => text::read_bytes(value(location)?).ok(),
        };
        let key = store("ssl.keystore.key", "ssl.keystore.location")?;
        let chain = store("ssl.keystore.certificate.chain", "ssl.keystore.location")?;
        let passwords = StorePasswords {
            store: value("ssl.keystore.password"),
            key: value("ssl.key.password"),
        };
        let truststore =
            store("ssl.truststore.certificates", "ssl.truststore.location").and_then(|bytes| {
                CertificateStore::open(&bytes, value("ssl.truststore.password")).ok()
            });
        root_pem(&Identity::open(&key, &chain, passwords).ok()?, &truststore.unwrap_or_default())
    }
}
