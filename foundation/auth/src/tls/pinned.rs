//! TLS between a node and the cluster's CA service, which must work when ordinary connections do
//! not: before the node has a certificate, after it has expired, and after a CA rotation.
//!
//! The client knows the CA by a fingerprint or by an earlier CA that cross-signed it. The server
//! only checks that the client has the key of its certificate; the service looks that key up.

use std::sync::Arc;

use openssl::x509::X509;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, ParsedCertificate};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    ServerConfig, SignatureScheme,
};

use super::error::TlsError;
use super::live_identity::LiveIdentity;
use super::provider::provider;
use super::stores::Identity;
use crate::fingerprint::Fingerprint;
use crate::node_certificate::key_fingerprint;

/// How a client knows the cluster's CA.
#[derive(Clone, Debug)]
pub enum PinnedCa {
    /// By the fingerprint of its certificate or its key. The server has to send the certificate.
    Fingerprint(Fingerprint),
    /// By its certificate, or by that of a predecessor.
    Certificates(Vec<CertificateDer<'static>>),
}

/// The configuration of a client that trusts this CA, whichever host the server's certificate
/// names.
pub fn pinned_client_config(
    ca: PinnedCa,
    identity: Option<Identity>,
) -> Result<ClientConfig, TlsError> {
    let verifier = Arc::new(PinnedVerifier(ca, provider().signature_verification_algorithms));
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    Ok(match identity {
        Some(Identity { chain, key }) => builder.with_client_auth_cert(chain, key)?,
        None => builder.with_no_client_auth(),
    })
}

/// The configuration of a server for such clients. It accepts any certificate, or none, and has
/// the cipher suites of the listener to which `identity` belongs.
pub fn pinned_server_config(identity: Arc<LiveIdentity>) -> Result<ServerConfig, TlsError> {
    let verifier = Arc::new(AnyCertificate(provider().signature_verification_algorithms));
    let provider = identity.server_suites().restrict(provider());
    let builder =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(without_resumption(builder.with_client_cert_verifier(verifier).with_cert_resolver(identity)))
}

/// Turns session resumption off. A resumed session keeps the certificate that its client had when
/// the session began.
pub fn without_resumption(mut config: ServerConfig) -> ServerConfig {
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config
}

#[derive(Debug)]
struct PinnedVerifier(PinnedCa, WebPkiSupportedAlgorithms);

impl ServerCertVerifier for PinnedVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let mut roots = RootCertStore::empty();
        match &self.0 {
            PinnedCa::Certificates(trusted) => {
                roots.add_parsable_certificates(trusted.iter().cloned());
            }
            PinnedCa::Fingerprint(pin) => {
                let key = |der: &[u8]| key_fingerprint(&X509::from_der(der).ok()?);
                let is_pinned =
                    |ca: &&CertificateDer<'_>| Fingerprint::of(ca) == *pin || key(ca) == Some(*pin);
                let ca = intermediates.iter().find(is_pinned);
                roots.add(ca.ok_or(CertificateError::UnknownIssuer)?.clone())?;
            }
        }
        // A trust anchor's path length constraint is not applied here, so a node that was down
        // also follows the rotation of a CA of storage format 2.
        let leaf = ParsedCertificate::try_from(end_entity)?;
        verify_server_cert_signed_by_trust_anchor(&leaf, &roots, intermediates, now, self.1.all)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss, &self.1)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &self.1)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.1.supported_schemes()
    }
}

#[derive(Debug)]
struct AnyCertificate(WebPkiSupportedAlgorithms);

impl ClientCertVerifier for AnyCertificate {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;
    use crate::authority::Authority;
    use crate::tls::try_handshake;

    const DAY: Duration = Duration::from_secs(24 * 3600);

    fn handshake(keystore: &str, pin: Fingerprint) -> Result<(), String> {
        let identity = Identity::read(keystore.as_bytes(), keystore.as_bytes()).unwrap();
        let identity = LiveIdentity::new(identity, None).unwrap();
        let server = Arc::new(pinned_server_config(identity).unwrap());
        let client = Arc::new(pinned_client_config(PinnedCa::Fingerprint(pin), None).unwrap());
        try_handshake(&server, &client, "node.example").map(|_| ())
    }

    #[test]
    fn only_valid_certificates_of_the_pinned_ca_are_accepted() {
        let now = SystemTime::now();
        let (ours, other) = (Authority::create(now).unwrap(), Authority::create(now).unwrap());
        for pin in [ours.fingerprint(), ours.key_fingerprint()] {
            let outcome = |ca: &Authority, issued_at: SystemTime| {
                handshake(&ca.certify_node(&[], issued_at, DAY).unwrap(), pin)
            };
            assert_eq!(outcome(&ours, now), Ok(()));
            assert!(outcome(&other, now).unwrap_err().contains("UnknownIssuer"));
            assert!(outcome(&ours, now - 2 * DAY).unwrap_err().contains("expired"));
            assert!(outcome(&ours, now + 2 * DAY).unwrap_err().contains("not valid yet"));
        }
    }

    #[test]
    fn sending_the_pinned_certificate_is_not_enough() {
        let now = SystemTime::now();
        let (ours, other) = (Authority::create(now).unwrap(), Authority::create(now).unwrap());
        let keystore = other.certify_node(&[], now, DAY).unwrap() + &ours.certificate_pem();
        assert!(handshake(&keystore, ours.fingerprint()).is_err());
    }
}
