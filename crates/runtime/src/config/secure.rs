//! The settings of a node that uses the built-in CA (`milena serve --secure`).
//!
//! They are derived from files next to the metadata log. A node that has these files always starts
//! with these settings, so forgetting `--secure` exposes nothing.

use std::fmt;
use std::path::{Path, PathBuf};

use milena_auth::authority::{NODE_PRINCIPAL, common_secret};
use milena_auth::node_certificate::NodeCertificate;

use super::listeners::{self, HostPort};
use crate::security::Principal;
use crate::system::blocking_calls::off_worker;

/// The client listener, named after its protocol.
pub const CLIENT_LISTENER: &str = "SASL_SSL";
/// The optional listener of clients that authenticate with a certificate.
pub const CERTIFICATE_LISTENER: &str = "SSL";
/// The listener on which the nodes reach each other.
pub const NODE_LISTENER: &str = "NODES";
/// The name of the super user.
pub const ADMINISTRATOR: &str = "admin";

const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const CLIENT_PORT: u16 = 9092;
const NODE_PORT: u16 = 9093;
const HTTP_PORT: u16 = 9644;

/// The keys and key prefixes that configure a node's security.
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

/// Per-listener keys that may still be set.
const LIMITS_OF_LISTENERS: [&str; 2] = [".max.connections", ".max.connection.creation.rate"];

/// The files of a node that uses the built-in CA. They are stored next to the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecureFiles {
    directory: PathBuf,
}

impl SecureFiles {
    /// Refers to the files in a directory, whether or not they exist.
    pub fn of(directory: &Path) -> Self {
        Self { directory: directory.to_owned() }
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The path of the cluster's CA certificate, which is public.
    pub fn authority_certificate(&self) -> PathBuf {
        self.directory.join("authority.pem")
    }

    /// The private keys of the trusted CAs. From level 6 of `milena.version` only voters have it.
    pub fn authority_key(&self) -> PathBuf {
        self.directory.join("authority.key")
    }

    /// The trusted CAs and the progress of their rotation, from level 6 of `milena.version`.
    pub fn ca_state(&self) -> PathBuf {
        self.directory.join("authority-state.json")
    }

    /// The default of `delegation.token.secret.key`, from level 6 of `milena.version`.
    pub fn token_secret_file(&self) -> PathBuf {
        self.directory.join("delegation-token.key")
    }

    /// The key for which this node is requesting a certificate.
    pub fn next_node_key(&self) -> PathBuf {
        self.directory.join("next-node.key")
    }

    /// Exists once the cluster has rejected this node's certificate.
    pub fn revocation_notice(&self) -> PathBuf {
        self.directory.join("revoked")
    }

    /// The default of `delegation.token.secret.key`. Empty, which turns delegation tokens off, if
    /// the node has neither that file nor the CA's key.
    pub fn token_secret(&self) -> String {
        off_worker(|| {
            let derived = || {
                let key = milena_auth::text::read(self.authority_key()).ok();
                // Once nodes have their own identities, the CA may have been rotated.
                key.filter(|_| !self.ca_state().exists() && !self.has_own_identity())
                    .map(|it| common_secret(&it, "delegation tokens"))
            };
            let stored = milena_auth::text::read(self.token_secret_file()).ok();
            stored.filter(|key| !key.trim().is_empty()).or_else(derived).unwrap_or_default()
        })
    }

    /// The path of this node's private key and certificate.
    pub fn node_certificate(&self) -> PathBuf {
        self.directory.join("node.pem")
    }

    /// A copy of [`Self::node_certificate`], from level 6 of `milena.version`.
    pub fn node_backup(&self) -> PathBuf {
        self.directory.join("node.backup")
    }

    /// The fingerprint of the key with which this node admits a node that has lost its own.
    pub fn admission(&self, node: i32) -> PathBuf {
        self.directory.join(format!("admitted-node-{node}"))
    }

    /// The path of the administrator's client properties. Only the first node has this file.
    pub fn administrator(&self) -> PathBuf {
        self.directory.join("admin.properties")
    }

    /// The path of the client properties with which local commands connect to this node.
    pub fn local_client(&self) -> PathBuf {
        self.directory.join("local.properties")
    }

    /// Whether this node uses the built-in CA.
    pub fn exist(&self) -> bool {
        self.authority_key().exists()
            || self.ca_state().exists()
            || self.node_backup().exists()
            || (self.authority_certificate().exists() && self.has_own_identity())
    }

    /// Whether the node's certificate names it, as from level 6 of `milena.version`. Unlike
    /// [`Self::ca_state`], its key cannot be restored from the metadata.
    pub fn has_own_identity(&self) -> bool {
        let pem = milena_auth::text::read(self.node_certificate()).ok();
        pem.and_then(|pem| NodeCertificate::from_pem(&pem)).is_some_and(|it| it.node_id.is_some())
    }

    /// Whether the node was secure until an operator removed the CA's key in order to replace the
    /// CA.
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
            // The CA issues certificates only to nodes, and their addresses may change.
            ("listener.name.nodes.ssl.endpoint.identification.algorithm", String::new()),
            ("authorizer.class.name", STANDARD_AUTHORIZER.to_owned()),
            ("super.users", built_in_super_users()),
        ]
    }

    /// The settings that can be overridden without weakening security.
    pub(super) fn defaults(&self) -> Vec<(&'static str, String)> {
        vec![
            ("http.listeners", format!("https://:{HTTP_PORT}")),
            ("delegation.token.secret.key", self.token_secret()),
        ]
    }
}

fn built_in_super_users() -> String {
    format!("User:{ADMINISTRATOR};{NODE_PRINCIPAL}")
}

/// The user names that no outside CA or identity provider can give a client. [`ADMINISTRATOR`] is
/// among them if `super_users` has it from `--secure`, and not also from the operator.
pub(super) fn reserved_names(super_users: Option<&str>) -> fn(&str) -> bool {
    let added = super_users.and_then(|users| users.strip_prefix(built_in_super_users().as_str()));
    let is_administrator = |user: &str| user.trim().strip_prefix("User:") == Some(ADMINISTRATOR);
    if added.is_some_and(|users| !users.split(';').any(is_administrator)) {
        |name: &str| name == ADMINISTRATOR || Principal::user(name).is_of_nodes()
    } else {
        |name: &str| Principal::user(name).is_of_nodes()
    }
}

/// Whether a key says how the node is protected. It contradicts `--secure`, unless it concerns
/// clients only.
pub(super) fn is_protecting(key: &str) -> bool {
    let is_limit = LIMITS_OF_LISTENERS.iter().any(|limit| key.ends_with(limit));
    let is_one = |one: &&str| key == *one || (one.ends_with('.') && key.starts_with(*one));
    !is_limit && PROTECTING_KEYS.iter().any(is_one)
}

/// Returns `listeners` with the configured addresses, and defaults for the rest.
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

/// Why a setting conflicts with `--secure`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecureConflict {
    /// The key configures security itself.
    Protection,
    /// The node has no listener of this name.
    Listener(String),
    /// HTTP would not be encrypted.
    PlainHttp,
    /// Other nodes would have no certificates from the new CA.
    OtherNodes,
    /// No listener would ask clients for a certificate.
    NoCertificateListener,
    /// No CA is trusted for the certificates of clients.
    NoClientTruststore,
}

impl fmt::Display for SecureConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Protection => f.write_str("remove it"),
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
                "set ssl.truststore.location to the CA that issues the client certificates",
            ),
            Self::PlainHttp => f.write_str("use https:// instead of http://"),
            Self::OtherNodes => {
                f.write_str("remove it, and let the other nodes join with `milena cluster token`")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_administrator_is_reserved_unless_the_operator_lists_it() {
        let is_reserved =
            |added: &str| reserved_names(Some(&(built_in_super_users() + added)))("admin");
        assert!(is_reserved("") && is_reserved(";User:ops"));
        assert!(!is_reserved(";User:ops; User:admin"));
        assert!(!reserved_names(Some("User:admin"))("admin"));
    }

    /// Connection limits are allowed with `--secure`, while a keystore setting is a conflict.
    #[test]
    fn limits_do_not_contradict() {
        assert!(!is_protecting("listener.name.sasl_ssl.max.connections"));
        assert!(is_protecting("listener.name.sasl_ssl.ssl.keystore.location"));
        assert!(is_protecting("super.users") && !is_protecting("ssl.cipher.suites"));
    }

    /// A second node on a machine can set just one address, and no unsecured listener can be added.
    #[test]
    fn listeners_are_completed() {
        let both = "SASL_SSL://:9092,NODES://:9093";
        assert_eq!(listeners_with(None).as_deref(), Ok(both));
        let moved = listeners_with(Some("nodes://127.0.0.1:1"));
        assert_eq!(moved.as_deref(), Ok("SASL_SSL://:9092,NODES://127.0.0.1:1"));
        assert_eq!(listeners_with(Some("PLAINTEXT://:1")), Err("PLAINTEXT".to_owned()));
    }
}
