//! The settings of a node whose cluster makes its own certificates (`milena serve --secure`).
//!
//! They follow from files beside the metadata log. A node that has these files starts with these
//! settings, so nothing opens if `--secure` is forgotten.

use std::fmt;
use std::path::{Path, PathBuf};

use milena_auth::authority::{NODE_PRINCIPAL, common_secret};
use milena_auth::node_certificate::NodeCertificate;

use super::listeners::{self, HostPort};

/// The listener of clients, which has the name of its protocol.
pub const CLIENT_LISTENER: &str = "SASL_SSL";
/// The optional listener of clients that authenticate with a certificate.
pub const CERTIFICATE_LISTENER: &str = "SSL";
/// The listener on which the nodes reach each other.
pub const NODE_LISTENER: &str = "NODES";
/// The user who may do everything.
pub const ADMINISTRATOR: &str = "admin";

const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const CLIENT_PORT: u16 = 9092;
const NODE_PORT: u16 = 9093;
const HTTP_PORT: u16 = 9644;

/// Keys, and beginnings of keys, that say how a node is protected.
const PROTECTING_KEYS: [&str; 17] = [
    "allow.everyone.if.no.acl.found",
    "authorizer.class.name",
    "controller.listener.names",
    "http.allow.unauthenticated",
    "http.authentication",
    "inter.broker.listener.name",
    "listener.name.",
    "listener.security.protocol.map",
    "sasl.enabled.mechanisms",
    "sasl.mechanism.",
    "security.inter.broker.protocol",
    "ssl.client.auth",
    "ssl.key.password",
    "ssl.keystore.",
    "ssl.principal.mapping.rules",
    "ssl.truststore.",
    "super.users",
];

/// What may be set for one listener all the same.
const LIMITS_OF_LISTENERS: [&str; 2] = [".max.connections", ".max.connection.creation.rate"];

/// The files of a node whose cluster makes its own certificates. They are beside the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecureFiles {
    directory: PathBuf,
}

impl SecureFiles {
    /// The files in a directory, whether they exist or not.
    #[must_use]
    pub fn of(directory: &Path) -> Self {
        Self { directory: directory.to_owned() }
    }

    /// The directory.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The certificate of the cluster's authority, which everyone may read.
    #[must_use]
    pub fn authority_certificate(&self) -> PathBuf {
        self.directory.join("authority.pem")
    }

    /// The private keys of the trusted CAs. From level 2 of `milena.version` only voters have it.
    #[must_use]
    pub fn authority_key(&self) -> PathBuf {
        self.directory.join("authority.key")
    }

    /// The trusted CAs and the progress of their rotation, from level 2 of `milena.version`.
    #[must_use]
    pub fn ca_state(&self) -> PathBuf {
        self.directory.join("authority-state.json")
    }

    /// The default of `delegation.token.secret.key`, from level 2 of `milena.version`.
    #[must_use]
    pub fn token_secret_file(&self) -> PathBuf {
        self.directory.join("delegation-token.key")
    }

    /// The key for which this node is requesting a certificate.
    #[must_use]
    pub fn next_node_key(&self) -> PathBuf {
        self.directory.join("next-node.key")
    }

    /// Exists once the cluster has rejected this node's certificate.
    #[must_use]
    pub fn revocation_notice(&self) -> PathBuf {
        self.directory.join("revoked")
    }

    /// The default of `delegation.token.secret.key`. Empty, which turns delegation tokens off, if
    /// the node has neither that file nor the CA's key.
    #[must_use]
    pub fn token_secret(&self) -> String {
        let derived = || {
            let key = milena_auth::text::read(self.authority_key()).ok();
            key.filter(|_| !self.ca_state().exists())
                .map(|it| common_secret(&it, "delegation tokens"))
        };
        let stored = milena_auth::text::read(self.token_secret_file()).ok();
        stored.or_else(derived).unwrap_or_default()
    }

    /// The private key and the certificate of this node.
    #[must_use]
    pub fn node_certificate(&self) -> PathBuf {
        self.directory.join("node.pem")
    }

    /// The client properties with which the administrator logs in. Only the first node has them.
    #[must_use]
    pub fn administrator(&self) -> PathBuf {
        self.directory.join("admin.properties")
    }

    /// The client properties with which commands on this machine reach this node.
    #[must_use]
    pub fn local_client(&self) -> PathBuf {
        self.directory.join("local.properties")
    }

    /// Whether the cluster of this node makes its own certificates.
    #[must_use]
    pub fn exist(&self) -> bool {
        self.authority_key().exists()
            || self.ca_state().exists()
            || (self.authority_certificate().exists() && self.has_own_identity())
    }

    /// Whether the node's certificate names it, as from level 2 of `milena.version`. Unlike
    /// [`Self::ca_state`], its key cannot be restored from the metadata.
    #[must_use]
    pub fn has_own_identity(&self) -> bool {
        let pem = milena_auth::text::read(self.node_certificate()).ok();
        pem.and_then(|pem| NodeCertificate::from_pem(&pem)).is_some_and(|it| it.node_id.is_some())
    }

    /// Whether the node was secure before an operator removed the authority's key to get another
    /// authority.
    #[must_use]
    pub fn await_another_authority(&self) -> bool {
        !self.exist() && self.authority_certificate().exists()
    }

    /// The settings that protect the node, except for `listeners`.
    pub(super) fn settings(&self) -> Vec<(&'static str, String)> {
        let path = |path: PathBuf| path.to_string_lossy().into_owned();
        vec![
            (
                "listener.security.protocol.map",
                format!(
                    "{CLIENT_LISTENER}:SASL_SSL,{NODE_LISTENER}:SSL,{CERTIFICATE_LISTENER}:SSL"
                ),
            ),
            ("inter.broker.listener.name", NODE_LISTENER.to_owned()),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512".to_owned()),
            ("ssl.keystore.location", path(self.node_certificate())),
            ("ssl.truststore.location", path(self.authority_certificate())),
            ("listener.name.nodes.ssl.client.auth", "required".to_owned()),
            // The authority certifies nodes only, and they may move to other addresses.
            ("listener.name.nodes.ssl.endpoint.identification.algorithm", String::new()),
            ("authorizer.class.name", STANDARD_AUTHORIZER.to_owned()),
            ("super.users", format!("User:{ADMINISTRATOR};{NODE_PRINCIPAL}")),
        ]
    }

    /// The settings that others may replace, without leaving anything open.
    pub(super) fn defaults(&self) -> Vec<(&'static str, String)> {
        vec![
            ("http.listeners", format!("https://:{HTTP_PORT}")),
            ("delegation.token.secret.key", self.token_secret()),
        ]
    }
}

/// Whether a key says how the node is protected. It contradicts `--secure`, unless it concerns
/// clients only.
pub(super) fn is_protecting(key: &str) -> bool {
    let is_limit = LIMITS_OF_LISTENERS.iter().any(|limit| key.ends_with(limit));
    let is_one = |one: &&str| key == *one || (one.ends_with('.') && key.starts_with(*one));
    !is_limit && PROTECTING_KEYS.iter().any(is_one)
}

/// `listeners` with the addresses that are set, and the default ones for the others.
///
/// # Errors
/// The name of a listener that a secure node does not have.
pub(super) fn listeners_with(set: Option<&str>) -> Result<String, String> {
    // Malformed text is reported when the listeners are read.
    let Ok(set) = listeners::named_endpoints(set.unwrap_or_default()) else {
        return Ok(set.unwrap_or_default().to_owned());
    };
    let names = [(CLIENT_LISTENER, CLIENT_PORT), (NODE_LISTENER, NODE_PORT)];
    let known = [CLIENT_LISTENER, NODE_LISTENER, CERTIFICATE_LISTENER];
    if let Some((other, _)) = set.iter().find(|(name, _)| !known.contains(&name.as_str())) {
        return Err(other.clone());
    }
    let address = |(name, port): (&str, u16)| {
        let set = set.iter().find(|(other, _)| other == name).map(|(_, endpoint)| endpoint.clone());
        let endpoint = set.unwrap_or(HostPort { host: String::new(), port });
        format!("{name}://{endpoint}")
    };
    let optional = set.iter().filter(|(name, _)| name == CERTIFICATE_LISTENER);
    let optional = optional.map(|(name, endpoint)| format!("{name}://{endpoint}"));
    Ok(names.map(address).into_iter().chain(optional).collect::<Vec<_>>().join(","))
}

/// Why a setting contradicts `--secure`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecureConflict {
    /// The key says itself how the node is protected.
    Protection,
    /// The node has no listener of this name.
    Listener(String),
    /// HTTP would not be encrypted.
    PlainHttp,
    /// Other nodes would have no certificates of the new authority.
    OtherNodes,
    /// No listener would ask clients for a certificate.
    NoCertificateListener,
    /// No CA is trusted for the certificates of clients.
    NoClientTruststore,
}

impl fmt::Display for SecureConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Protection => f.write_str("leave it out"),
            Self::Listener(name) => write!(
                f,
                "there is no listener {name}, only {CLIENT_LISTENER} for clients, \
                 {CERTIFICATE_LISTENER} for clients with certificates and {NODE_LISTENER} for nodes"
            ),
            Self::NoCertificateListener => write!(
                f,
                "clients with certificates need their own listener; add \
                 {CERTIFICATE_LISTENER}://:9094 to listeners"
            ),
            Self::NoClientTruststore => f.write_str(
                "set ssl.truststore.location to the CA that issues the certificates of clients",
            ),
            Self::PlainHttp => f.write_str("write https:// instead of http://"),
            Self::OtherNodes => f.write_str(
                "leave it out, and let the other nodes join with `milena cluster token`",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A limit on connections would stop the start, or a key for TLS be ignored.
    #[test]
    fn limits_do_not_contradict() {
        assert!(!is_protecting("listener.name.sasl_ssl.max.connections"));
        assert!(is_protecting("listener.name.sasl_ssl.ssl.keystore.location"));
        assert!(is_protecting("super.users") && !is_protecting("ssl.cipher.suites"));
    }

    /// A second node on a machine would need both addresses, or an open listener be added.
    #[test]
    fn listeners_are_completed() {
        let both = "SASL_SSL://:9092,NODES://:9093";
        assert_eq!(listeners_with(None).as_deref(), Ok(both));
        let moved = listeners_with(Some("nodes://127.0.0.1:1"));
        assert_eq!(moved.as_deref(), Ok("SASL_SSL://:9092,NODES://127.0.0.1:1"));
        assert_eq!(listeners_with(Some("PLAINTEXT://:1")), Err("PLAINTEXT".to_owned()));
    }
}
