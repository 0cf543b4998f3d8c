//! The TLS configuration of a listener.

use std::sync::Arc;

use rustls::server::NoServerSessionStorage;
use rustls::version::{TLS12, TLS13};
use rustls::{ServerConfig, SupportedProtocolVersion};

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

    pub(super) fn list(self) -> Vec<&'static SupportedProtocolVersion> {
        let all = [(self.tls13, &TLS13), (self.tls12, &TLS12)];
        all.into_iter().filter(|(is_on, _)| *is_on).map(|(_, version)| version).collect()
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
    live_server_config(identity, truststore.transpose()?, settings.client_auth, settings.versions)
}

/// Builds the configuration of a listener whose certificate and truststore can be replaced.
///
/// # Errors
/// When client certificates are requested without a truststore.
pub fn live_server_config(
    identity: Arc<LiveIdentity>,
    truststore: Option<Arc<LiveTruststore>>,
    client_auth: ClientAuth,
    versions: TlsVersions,
) -> Result<Arc<ServerConfig>, TlsError> {
    let builder =
        ServerConfig::builder_with_provider(provider()).with_protocol_versions(&versions.list())?;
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
