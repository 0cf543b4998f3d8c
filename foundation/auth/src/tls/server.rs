//! The TLS configuration of a listener.

use std::sync::Arc;

use rustls::ServerConfig;
use rustls::server::NoServerSessionStorage;

use super::cipher_suites::CipherSuites;
use super::error::TlsError;
use super::live_identity::LiveIdentity;
use super::live_truststore::{LiveTruststore, TruststoreFiles};
use super::provider::provider;
use super::stores::{CertificateStore, Identity};
use super::verifier::ClientVerifier;

/// `ssl.client.auth`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// Clients need no certificate, and none is requested.
    #[default]
    None,
    /// Clients may connect without a certificate, but not with an untrusted one.
    Requested,
    /// Every client needs a trusted certificate.
    Required,
}

/// `ssl.enabled.protocols`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TlsVersions {
    /// TLS 1.2, with forward secrecy and authenticated encryption only.
    pub tls12: bool,
    /// TLS 1.3.
    pub tls13: bool,
}

impl Default for TlsVersions {
    fn default() -> Self {
        Self { tls12: true, tls13: true }
    }
}

impl TlsVersions {
    /// Parses the names in `ssl.enabled.protocols`. Older versions are never supported and are
    /// ignored; returns `None` if no other is listed.
    pub fn of_names<'a>(names: impl IntoIterator<Item = &'a str>) -> Option<Self> {
        let mut versions = Self { tls12: false, tls13: false };
        for name in names {
            match name.trim() {
                "TLSv1.2" => versions.tls12 = true,
                "TLSv1.3" => versions.tls13 = true,
                _ => {}
            }
        }
        (versions.tls12 || versions.tls13).then_some(versions)
    }

    /// The supported cipher suites of these versions.
    pub fn cipher_suites(self) -> CipherSuites {
        let mut suites = CipherSuites::default();
        suites.0.retain(|suite| if suite.tls13().is_some() { self.tls13 } else { self.tls12 });
        suites
    }
}

/// The TLS settings of a listener.
#[derive(Clone, Debug)]
pub struct ServerTls {
    /// The listener's key and certificate.
    pub identity: Identity,
    /// Whether clients need a certificate.
    pub client_auth: ClientAuth,
    /// The CAs that are trusted to sign client certificates.
    pub authorities: Option<CertificateStore>,
    /// The enabled versions.
    pub versions: TlsVersions,
}

/// Builds the configuration of a listener.
///
/// # Errors
/// When the key, the certificates or the truststore cannot be used.
pub fn server_config(settings: &ServerTls) -> Result<Arc<ServerConfig>, TlsError> {
    let identity = LiveIdentity::new(settings.identity.clone(), None)?;
    let trusted =
        settings.authorities.as_ref().filter(|_| settings.client_auth != ClientAuth::None);
    let truststore =
        trusted.map(|store| LiveTruststore::new(Some(store), TruststoreFiles::default()));
    let suites = settings.versions.cipher_suites();
    live_server_config(identity, truststore.transpose()?, settings.client_auth, &suites)
}

/// Builds the configuration of a listener whose certificate and truststore can be replaced.
///
/// # Errors
/// When client certificates are requested without a truststore, or no suite fits the key.
pub fn live_server_config(
    identity: Arc<LiveIdentity>,
    truststore: Option<Arc<LiveTruststore>>,
    client_auth: ClientAuth,
    suites: &CipherSuites,
) -> Result<Arc<ServerConfig>, TlsError> {
    identity.serve_with(suites)?;
    // rustls negotiates only the versions for which it has a suite.
    let builder = ServerConfig::builder_with_provider(suites.restrict(provider()))
        .with_safe_default_protocol_versions()?;
    if client_auth == ClientAuth::None {
        return Ok(Arc::new(builder.with_no_client_auth().with_cert_resolver(identity)));
    }
    let verifier = Arc::new(ClientVerifier {
        truststore: truststore.ok_or(TlsError::NoAuthorities)?,
        is_required: client_auth == ClientAuth::Required,
    });
    let mut config = builder.with_client_cert_verifier(verifier).with_cert_resolver(identity);
    // A resumed session is not verified again, so it would outlive a revocation or an expiry.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}
