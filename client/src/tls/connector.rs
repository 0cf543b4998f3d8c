//! The TLS settings of a client, and its handshake.

use std::io;
use std::sync::Arc;

use milena_auth::tls::{AllowedChanges, LiveIdentity, LiveTruststore};
use tokio::sync::watch;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{self, AlertDescription, CertificateError, ClientConfig};

use super::retirement::Retirement;
use super::server_trust::ServerTrust;
use crate::error::HANDSHAKE_FAILED;
use crate::stream::{ReadHalf, WriteHalf, join_for_tls};
use crate::tcp::TcpStream;

/// A server's certificates, leaf first.
pub(crate) type CertificateChain = Vec<CertificateDer<'static>>;

#[derive(Clone)]
pub(crate) struct Tls {
    pub config: Arc<ClientConfig>,
    pub identity: Option<Arc<LiveIdentity>>,
    pub truststore: Arc<LiveTruststore>,
    /// Notifies open connections of a change of the truststore.
    pub trust_changes: watch::Sender<()>,
    pub follows_files: bool,
}

impl Tls {
    /// Call it before the handshake. `None` without a client certificate.
    pub(crate) fn retirement(&self) -> Option<Retirement> {
        self.identity.as_ref().map(Retirement::new)
    }

    /// Call it before the handshake, so that no change of the truststore is missed.
    pub(crate) fn server_trust(&self) -> ServerTrust {
        let changes = self.trust_changes.subscribe();
        ServerTrust { truststore: Arc::clone(&self.truststore), changes }
    }

    /// Encrypts a new connection to `HOST:PORT`.
    pub(crate) async fn handshake(
        &self,
        address: &str,
        stream: TcpStream,
    ) -> Result<(ReadHalf, WriteHalf, CertificateChain), String> {
        let (read, write) = stream.into_split();
        if self.follows_files {
            let tls = self.clone();
            let _ = tokio::task::spawn_blocking(move || tls.reload_files()).await;
        }
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| format!("{host:?} is not a valid host name for TLS"))?;
        let connector = TlsConnector::from(Arc::clone(&self.config));
        let stream = connector.connect(name, join_for_tls(read, write)).await;
        let stream = stream.map_err(|error| describe_handshake_failure(&error))?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let (read, write) = tokio::io::split(stream);
        Ok((ReadHalf::Tls(read), WriteHalf::Tls(write), chain))
    }

    fn reload_files(&self) {
        let _ = self.truststore.reload();
        if let Some(identity) = &self.identity {
            let _ = identity.reload(AllowedChanges { subject: true, alternative_names: true });
        }
    }
}

fn describe_handshake_failure(error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::UnexpectedEof {
        return format!(
            "{HANDSHAKE_FAILED}: the server closed the connection; check that this port uses TLS"
        );
    }
    let remedy = match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(cause)) => match cause {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                "; set ssl.ca.location or ssl.truststore.location to the cluster's CA certificate"
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                "; connect by a name that the broker's certificate lists"
            }
            _ => "",
        },
        Some(rustls::Error::AlertReceived(
            AlertDescription::HandshakeFailure | AlertDescription::ProtocolVersion,
        )) => "; compare ssl.enabled.protocols and ssl.cipher.suites with those of the broker",
        _ => "",
    };
    format!("{HANDSHAKE_FAILED}: {error}{remedy}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_issuer_names_the_setting_and_does_not_doubt_the_broker() {
        let cause = rustls::Error::from(CertificateError::UnknownIssuer);
        let why = describe_handshake_failure(&io::Error::new(io::ErrorKind::InvalidData, cause));
        let error = crate::ClientError::Unreachable { tried: vec![("a:1".to_owned(), why)] };
        let message = error.to_string();
        assert!(message.contains("ssl.ca.location") && !message.contains("running"), "{message}");
    }

    #[test]
    fn a_handshake_without_a_common_suite_names_the_settings() {
        for alert in [AlertDescription::HandshakeFailure, AlertDescription::ProtocolVersion] {
            let error = io::Error::other(rustls::Error::AlertReceived(alert));
            assert!(describe_handshake_failure(&error).contains("ssl.cipher.suites"));
        }
    }
}
