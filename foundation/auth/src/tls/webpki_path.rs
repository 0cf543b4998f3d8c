//! Validates with webpki the paths that OpenSSL rejects although Java accepts them: those with a
//! certificate that looks self-signed, and those whose trusted CA has other purposes.
//!
//! webpki needs version 3 certificates, and a server's name among the alternative names.

use openssl::x509::{X509, X509KeyUsage};
use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};

use super::asn1::{Asn1, Tag};
use super::certificate::parse_cached;
use super::chain::PeerRole;
use super::provider::provider;

const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1D, 0x13];
/// OpenSSL counts versions from 0.
const VERSION_1: i32 = 0;

/// Returns the verified path from the leaf to one of `anchors`. One call covers all of them, so
/// that webpki's limit on its work holds for the whole handshake.
pub(super) fn verify(
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    anchors: &[&X509],
    role: PeerRole<'_>,
    now: UnixTime,
) -> Result<Vec<X509>, webpki::Error> {
    // webpki takes any trusted certificate for a CA.
    let authorities = anchors.iter().filter(|anchor| is_ca(anchor));
    let encoded: Vec<_> = authorities
        .filter_map(|anchor| Some((*anchor, CertificateDer::from(anchor.to_der().ok()?))))
        .collect();
    let (authorities, trusted): (Vec<&X509>, Vec<_>) = encoded
        .iter()
        .filter_map(|(anchor, der)| Some((*anchor, anchor_from_trusted_cert(der).ok()?)))
        .unzip();
    let usage = match role {
        PeerRole::Client => KeyUsage::client_auth(),
        PeerRole::Server(_) => KeyUsage::server_auth(),
    };
    let algorithms = provider().signature_verification_algorithms.all;
    let end_entity = EndEntityCert::try_from(leaf)?;
    let verified =
        end_entity.verify_for_usage(algorithms, &trusted, intermediates, now, usage, None, None)?;
    if let PeerRole::Server(Some(name)) = role {
        end_entity.verify_is_valid_for_subject_name(name)?;
    }
    let index = trusted.iter().position(|anchor| anchor == verified.anchor());
    let anchor = index.map(|index| authorities[index].clone());
    let issuers = verified.intermediate_certificates().map(|one| parse_cached(&one.der()));
    let path = [parse_cached(leaf)].into_iter().chain(issuers).chain([anchor]);
    let path = path.collect::<Option<Vec<X509>>>().ok_or(webpki::Error::BadDer)?;
    // webpki ignores key usage.
    let may_issue = |issuer: &X509| {
        issuer.key_usage().is_none_or(|usage| usage.contains(X509KeyUsage::KEY_CERT_SIGN))
    };
    if path.iter().skip(1).all(may_issue) { Ok(path) } else { Err(webpki::Error::UnknownIssuer) }
}

/// Translates an error that says more than OpenSSL's did.
pub(super) fn specific_error(error: &webpki::Error) -> Option<CertificateError> {
    match *error {
        webpki::Error::CertExpired { time, not_after } => {
            Some(CertificateError::ExpiredContext { time, not_after })
        }
        webpki::Error::CertNotValidYet { time, not_before } => {
            Some(CertificateError::NotValidYetContext { time, not_before })
        }
        webpki::Error::CertNotValidForName(_) => Some(CertificateError::NotValidForName),
        webpki::Error::RequiredEkuNotFoundContext(_) => Some(CertificateError::InvalidPurpose),
        _ => None,
    }
}

/// Whether a trusted certificate has `CA:TRUE` or is a root of version 1.
fn is_ca(certificate: &X509) -> bool {
    if certificate.version() == VERSION_1 {
        let order = certificate.subject_name().try_cmp(certificate.issuer_name());
        return order.is_ok_and(|order| order.is_eq());
    }
    let constraints = basic_constraints(certificate);
    let flag = constraints.as_ref().and_then(|constraints| constraints.at(&[0]));
    flag.is_some_and(|flag| flag.tag() == Tag::BOOLEAN && flag.octets() != [0])
}

/// The `openssl` crate does not expose this extension.
fn basic_constraints(certificate: &X509) -> Option<Asn1> {
    let certificate = Asn1::parse(&certificate.to_der().ok()?)?;
    let extensions = certificate.at(&[0])?.fields().last()?.at(&[0])?.fields();
    let is_wanted = |one: &&Asn1| one.at(&[0]).and_then(Asn1::oid) == Some(BASIC_CONSTRAINTS);
    Asn1::parse(&extensions.iter().find(is_wanted)?.fields().last()?.octets())
}
