//! The messages of the CA service, which every node offers on its listener for nodes.
//!
//! A client names [`CA_PROTOCOL`] in its TLS handshake (ALPN), sends one request and reads one
//! response. Each is JSON after a 32-bit length. Neither type is `Debug`: both can hold secrets.

use milena_cluster::trust::{CaState, NodeReport};
use serde::{Deserialize, Serialize};

/// The protocol's name in the TLS handshake.
pub const CA_PROTOCOL: &[u8] = b"milena-ca";
/// The longest request or response.
pub const MAX_MESSAGE_BYTES: usize = 256 << 10;
/// The most host names and addresses in a certificate.
pub const MAX_HOSTS: usize = 256;

#[derive(Clone, Serialize, Deserialize)]
pub struct CertificateRequest {
    /// The certificate signing request, in PEM.
    pub csr: String,
    /// The node's host names and addresses.
    pub hosts: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CaRequest {
    /// Exchanges a join token for a certificate.
    Join {
        /// The token's secret.
        secret: Vec<u8>,
        /// The node's `node.id`, if it has one.
        node_id: Option<i32>,
        /// The cluster of its data directory, if it has one.
        cluster_id: Option<String>,
        certificate: CertificateRequest,
    },
    /// A request of a node that authenticates with its certificate.
    Member {
        /// Its id, which the shared identity does not name.
        node_id: i32,
        request: MemberRequest,
    },
}

/// What a node that has a certificate requests.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberRequest {
    /// The trusted CAs, and whether the node is still a member.
    State,
    /// A certificate for its key, or for a key that replaces it.
    Certify(CertificateRequest),
    /// The keys of the trusted CAs. Only voters get them.
    CaKeys,
    /// The default of `delegation.token.secret.key`, which it has lost.
    TokenSecret,
    /// Stores its progress in the metadata.
    Report(NodeReport),
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CaResponse {
    Certificate {
        /// The certificate and those of its CAs, in PEM.
        chain: String,
        ca: Box<CaState>,
        /// The default of `delegation.token.secret.key`, for a node that joins.
        token_secret: Option<String>,
    },
    State(Box<CaState>),
    /// Private keys of CAs, in PEM.
    CaKeys(String),
    /// The default of `delegation.token.secret.key`.
    TokenSecret(String),
    /// The report is stored.
    Done,
    /// The active controller, at this address, has to decide.
    Redirect(String),
    /// The request may succeed later or at another node, for this reason.
    Retry(String),
    Rejected(String),
    Removed,
    /// The node is in the cluster, but not with this certificate. It needs a join token.
    NotRegistered,
}
