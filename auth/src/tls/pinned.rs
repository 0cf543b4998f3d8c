//! A connection whose client knows the authority of the server by its fingerprint only.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, ServerConfig, SignatureScheme,
};

use super::chain::PeerRole;
use super::error::TlsError;
use super::live_identity::LiveIdentity;
use super::provider::provider;
use super::stores::CertificateStore;
use super::truststore::Truststore;
use super::verifier::{
    supported_schemes, system_time, verify_tls12_signature, verify_tls13_signature,
};
use crate::fingerprint::Fingerprint;

/// Makes the configuration of a client that trusts one authority, whichever host the server's
/// certificate names. The server has to send the authority's certificate too.
///
/// # Errors
/// [`TlsError`].
pub fn pinned_client_config(authority: Fingerprint) -> Result<ClientConfig, TlsError> {
    let builder =
        ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    let verifier = Arc::new(PinnedAuthority(authority));
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

/// Makes the configuration of a server for such clients, which have no certificate.
///
/// # Errors
/// [`TlsError`].
pub fn pinned_server_config(identity: Arc<LiveIdentity>) -> Result<ServerConfig, TlsError> {
    let builder =
        ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    Ok(builder.with_no_client_auth().with_cert_resolver(identity))
}

#[derive(Debug)]
struct PinnedAuthority(Fingerprint);

impl ServerCertVerifier for PinnedAuthority {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let authority = intermediates.iter().find(|one| Fingerprint::of(one) == self.0);
        let authority =
            authority.ok_or(Error::InvalidCertificate(CertificateError::UnknownIssuer))?;
        let trusted = Truststore::new(&CertificateStore(vec![authority.clone().into_owned()]));
        let trusted = trusted.map_err(|_| CertificateError::BadEncoding)?;
        trusted.verify(end_entity, intermediates, PeerRole::Server(None), system_time(now))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;
    use crate::authority::Authority;
    use crate::tls::{Identity, try_handshake};

    /// A new node would send its secret to a stranger, or not know that its clock is wrong.
    #[test]
    fn only_the_pinned_authority_is_trusted() {
        const DAY: Duration = Duration::from_secs(24 * 3600);
        let now = SystemTime::now();
        let (ours, other) = (Authority::create(now).unwrap(), Authority::create(now).unwrap());
        let outcome = |authority: &Authority, made_at: SystemTime| {
            let pem = authority.certify_node(&[], made_at, DAY).unwrap();
            let identity = Identity::read(pem.as_bytes(), pem.as_bytes()).unwrap();
            let identity = LiveIdentity::new(identity, None).unwrap();
            let server = Arc::new(pinned_server_config(identity).unwrap());
            let client = Arc::new(pinned_client_config(ours.fingerprint()).unwrap());
            try_handshake(&server, &client, "node.example").map(|_| ())
        };
        assert_eq!(outcome(&ours, now), Ok(()));
        assert!(outcome(&other, now).unwrap_err().contains("UnknownIssuer"));
        assert!(outcome(&ours, now - 2 * DAY).unwrap_err().contains("expired"));
        assert!(outcome(&ours, now + 2 * DAY).unwrap_err().contains("not valid yet"));
    }
}
