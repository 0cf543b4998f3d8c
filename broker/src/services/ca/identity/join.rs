//! A new node exchanges its join token for a certificate. Its private key never leaves it.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_auth::join_token::JoinToken;
use milena_auth::rustls::{CertificateError, Error as TlsError};
use milena_auth::tls::{PinnedCa, pinned_client_config};
use milena_runtime::config::SecureFiles;
use milena_runtime::system::blocking_calls::check_may_block;
use milena_runtime::system::local_hosts::local_hosts;

use super::ca_connection::CaConnection;
use super::error::AuthorityFileError;
use super::identity_files::IdentityFiles;
use super::meta_properties::{self, CLUSTER_ID};
use super::protocol::{CA_PROTOCOL, CaRequest, CaResponse, CertificateRequest, MAX_HOSTS};
use super::store;

/// How long connecting, and one exchange, may take.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long the node retries: longer than an election, or the session of a node that it replaces.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Why a node with a token did not get a certificate.
#[derive(Debug, thiserror::Error)]
pub enum TokenJoinError {
    #[error(
        "cannot join: {} already has the data of a cluster; set log.dirs to an empty directory",
        .0.directory().display()
    )]
    HasCluster(SecureFiles),
    #[error(
        "cannot join: {} belongs to a different cluster than the token; set log.dirs to an empty \
         directory, or omit --join to stay in that cluster",
        .0.directory().display()
    )]
    OtherCluster(SecureFiles),
    #[error(
        "cannot join: no response from {server} ({error}); check that the node is running and that \
         no firewall blocks this port, or specify another address with `milena cluster token \
         --address HOST:PORT`"
    )]
    Unreachable {
        /// The address of that node.
        server: String,
        /// The underlying I/O error.
        error: io::Error,
    },
    #[error(
        "cannot join: the node at {0} does not have the CA that the token names: another cluster \
         runs there now, or something intercepts the connection; create a new token on that node \
         with `milena cluster token`"
    )]
    ForeignServer(String),
    #[error(
        "cannot join: the certificate of {0} is not valid according to this machine's clock; \
         correct the clocks of both machines (`timedatectl` shows them)"
    )]
    Clock(String),
    #[error("cannot join: {server} rejects this node: {reason}")]
    Rejected {
        /// The address in the token.
        server: String,
        /// Why, and what to do.
        reason: String,
    },
    #[error("cannot join: {0}")]
    File(#[from] AuthorityFileError),
}

/// Gets this node's certificate and the cluster's CAs. A node that has them keeps them, unless the
/// cluster has revoked its certificate or its key is lost. `node_id` is the configured `node.id`.
///
/// # Errors
/// [`TokenJoinError`]. If the token was used up before the error, only this directory can retry it.
pub fn join_by_token(
    files: &SecureFiles,
    token: &JoinToken,
    node_id: Option<i32>,
) -> Result<(), TokenJoinError> {
    check_may_block("use a key file");
    let has_lost_key = files.ca_state().exists() && IdentityFiles(files).identity().is_err();
    if files.exist() && !files.revocation_notice().exists() && !has_lost_key {
        let is_same = match IdentityFiles(files).ca_state()? {
            Some(ca) => ca.fingerprints.contains(&token.authority.to_hex()),
            // The state is lost, and the node gets it from its cluster again.
            None if files.has_own_identity() => true,
            None => {
                let ca = store::read(files)?;
                [ca.fingerprint(), ca.key_fingerprint()].contains(&token.authority)
            }
        };
        return if is_same { Ok(()) } else { Err(TokenJoinError::OtherCluster(files.clone())) };
    }
    let cluster_id = meta_properties::value(files, CLUSTER_ID).ok();
    if cluster_id.is_some() && !files.authority_certificate().exists() {
        return Err(TokenJoinError::HasCluster(files.clone()));
    }
    let stored_id = || meta_properties::value(files, "node.id").ok()?.parse().ok();
    let joiner = Joiner { files, token, cluster_id, node_id: node_id.or_else(stored_id) };
    let connection = joiner.connect(&token.address)?;
    match connection.protocol() {
        Some(CA_PROTOCOL) => joiner.request_certificate(connection),
        _ => Err(TokenJoinError::ForeignServer(token.address.clone())),
    }
}

struct Joiner<'a> {
    files: &'a SecureFiles,
    token: &'a JoinToken,
    cluster_id: Option<String>,
    node_id: Option<i32>,
}

impl Joiner<'_> {
    fn connect(&self, address: &str) -> Result<CaConnection, TokenJoinError> {
        let tls = pinned_client_config(PinnedCa::Fingerprint(self.token.authority), None);
        let opened = tls.map_err(io::Error::other).and_then(|mut tls| {
            tls.alpn_protocols = vec![CA_PROTOCOL.to_vec()];
            CaConnection::open(address, Arc::new(tls), TIMEOUT)
        });
        opened.map_err(|error| explain(address, error))
    }

    fn rejected(&self, reason: String) -> TokenJoinError {
        TokenJoinError::Rejected { server: self.token.address.clone(), reason }
    }

    fn request_certificate(&self, first: CaConnection) -> Result<(), TokenJoinError> {
        let files = IdentityFiles(self.files);
        let key = files.next_key()?;
        let hosts = local_hosts().into_iter().take(MAX_HOSTS).collect();
        let request = CaRequest::Join {
            secret: self.token.secret.to_bytes().to_vec(),
            node_id: self.node_id,
            cluster_id: self.cluster_id.clone(),
            certificate: CertificateRequest {
                csr: key.signing_request().unwrap_or_default(),
                hosts,
            },
        };
        let deadline = Instant::now() + RETRY_TIMEOUT;
        let mut first = Some(first);
        let mut call = |address: &str| {
            let mut connection = first.take().map_or_else(|| self.connect(address), Ok)?;
            connection.call(&request).map_err(|error| explain(address, error))
        };
        loop {
            let response = match call(&self.token.address) {
                Ok(CaResponse::Redirect(controller)) => call(&controller),
                response => response,
            };
            let error = match response {
                Ok(CaResponse::Certificate { chain, ca, token_secret: Some(secret) }) => {
                    files.store_token_secret(&secret)?;
                    files.install(&key, &chain)?;
                    // The CAs mark the node as secure, so they come after the others.
                    files.adopt(&ca)?;
                    files.set_revoked(false)?;
                    return Ok(files.forget_next_key(&key)?);
                }
                Ok(CaResponse::Rejected(reason)) => return Err(self.rejected(reason)),
                Ok(CaResponse::Retry(reason)) => self.rejected(reason),
                Ok(_) => self.rejected("no controller is active".to_owned()),
                Err(error) => error,
            };
            if Instant::now() >= deadline {
                return Err(error);
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }
}

/// Converts an I/O error of the exchange into an error that the user can act on.
fn explain(server: &str, error: io::Error) -> TokenJoinError {
    let server = server.to_owned();
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<TlsError>());
    match tls {
        Some(TlsError::InvalidCertificate(
            CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. },
        )) => TokenJoinError::Clock(server),
        Some(TlsError::InvalidCertificate(_) | TlsError::InvalidMessage(_)) => {
            TokenJoinError::ForeignServer(server)
        }
        _ => TokenJoinError::Unreachable { server, error },
    }
}
