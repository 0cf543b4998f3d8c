//! The TLS configuration of a client, and of a node that connects to other nodes.

use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::Resumption;

use super::cipher_suites::CipherSuites;
use super::error::TlsError;
use super::live_identity::LiveIdentity;
use super::live_truststore::{LiveTruststore, TruststoreFiles};
use super::provider::client_provider;
use super::server::TlsVersions;
use super::stores::{CertificateStore, Identity};
use super::verifier::ServerVerifier;

/// `ssl.endpoint.identification.algorithm`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HostCheck {
    /// `https`: the certificate must name the host to which the client connects.
    #[default]
    Https,
    /// Empty: any certificate of a trusted CA is accepted.
    Off,
}

/// The TLS settings of a client.
#[derive(Clone, Debug, Default)]
pub struct ClientTls {
    /// The trusted CAs; `None` for those of the system, or of `SSL_CERT_FILE` and `SSL_CERT_DIR`.
    pub authorities: Option<CertificateStore>,
    /// The client's own key and certificate, for servers that request one.
    pub identity: Option<Identity>,
    /// Whether the server's certificate must name the host.
    pub host_check: HostCheck,
    /// The enabled versions.
    pub versions: TlsVersions,
}

/// Builds the configuration of a client.
///
/// # Errors
/// When the key, the certificates or the truststore cannot be used.
pub fn client_config(settings: &ClientTls) -> Result<Arc<ClientConfig>, TlsError> {
    let identity = settings.identity.clone().map(|identity| LiveIdentity::new(identity, None));
    let truststore =
        LiveTruststore::new(settings.authorities.as_ref(), TruststoreFiles::default())?;
    let suites = settings.versions.cipher_suites();
    build(identity.transpose()?, truststore, settings.host_check, &suites).map(Arc::new)
}

/// Builds the configuration of a client whose certificate and truststore can be replaced.
///
/// # Errors
/// When no cipher suite is enabled.
pub fn live_client_config(
    identity: Option<Arc<LiveIdentity>>,
    truststore: Arc<LiveTruststore>,
    host_check: HostCheck,
    suites: &CipherSuites,
) -> Result<Arc<ClientConfig>, TlsError> {
    let mut config = build(identity, truststore, host_check, suites)?;
    // A resumed session would keep the old certificates of both ends.
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

fn build(
    identity: Option<Arc<LiveIdentity>>,
    truststore: Arc<LiveTruststore>,
    host_check: HostCheck,
    suites: &CipherSuites,
) -> Result<ClientConfig, TlsError> {
    let verifier = ServerVerifier { truststore, checks_host: host_check == HostCheck::Https };
    let builder = ClientConfig::builder_with_provider(suites.restrict(client_provider()))
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    Ok(match identity {
        Some(identity) => builder.with_client_cert_resolver(identity),
        None => builder.with_no_client_auth(),
    })
}
