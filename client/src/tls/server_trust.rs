//! Verifies the server of an open connection again when the truststore or a CRL has changed.

use std::sync::Arc;
use std::time::SystemTime;

use milena_auth::tls::{LiveTruststore, PeerRole};
use tokio::sync::watch;
use tokio_rustls::rustls::pki_types::CertificateDer;

/// Follows the truststore with which a connection was opened.
#[derive(Debug)]
pub(crate) struct ServerTrust {
    pub(crate) truststore: Arc<LiveTruststore>,
    pub(crate) changes: watch::Receiver<()>,
}

impl ServerTrust {
    /// Waits until the truststore rejects the server's chain, leaf first. Returns the reason.
    pub(crate) async fn until_rejected(mut self, chain: Vec<CertificateDer<'static>>) -> String {
        while self.changes.changed().await.is_ok()
            && let Some((leaf, intermediates)) = chain.split_first()
        {
            // The handshake has checked the host name.
            let (role, now) = (PeerRole::Server(None), SystemTime::now());
            if let Err(error) = self.truststore.current().verify(leaf, intermediates, role, now) {
                return format!("the server's certificate is not accepted any more: {error}");
            }
        }
        std::future::pending().await
    }
}
