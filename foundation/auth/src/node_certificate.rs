//! The key and the certificate of a node in a cluster that has its own CA.
//!
//! The certificate's subject names the node, and the cluster registers the fingerprint of its key.

use std::fmt;
use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use openssl::asn1::{Asn1Time, Asn1TimeRef};
use openssl::nid::Nid;
use openssl::x509::X509;
use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData as _};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject as _;

use crate::fingerprint::Fingerprint;

/// The common name of the identity that all nodes share at level 0 of `milena.version`. From
/// then on it is followed by a hyphen and the node id.
pub(crate) const NODE_NAME: &str = "milena-node";
/// Certificates are valid from this long before they are issued, because clocks may be behind.
pub(crate) const CLOCK_TOLERANCE: Duration = Duration::from_secs(24 * 3600);

/// A node's private key (ECDSA on P-256).
pub struct NodeKey(KeyPair);

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("NodeKey").field(&self.fingerprint()).finish()
    }
}

impl NodeKey {
    /// Generates a key; `None` if the system provides no random bytes.
    pub fn generate() -> Option<Self> {
        KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).ok().map(Self)
    }

    /// The first private key in a PEM text, if it is of this type.
    pub fn from_pem(text: &str) -> Option<Self> {
        let key = PrivatePkcs8KeyDer::from_pem_slice(text.as_bytes()).ok()?;
        KeyPair::from_pkcs8_der_and_sign_algo(&key, &PKCS_ECDSA_P256_SHA256).ok().map(Self)
    }

    pub fn to_pem(&self) -> String {
        pem("PRIVATE KEY", self.0.serialized_der())
    }

    /// The fingerprint of the public key.
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.0.subject_public_key_info())
    }

    /// A certificate signing request in PEM, which proves possession of the key; `None` if the
    /// system provides no random bytes.
    pub fn signing_request(&self) -> Option<String> {
        let request = CertificateParams::default().serialize_request(&self.0).ok()?;
        Some(pem("CERTIFICATE REQUEST", request.der()))
    }
}

/// The certificate of a node. Reading one does not verify it.
#[derive(Clone, Debug)]
pub struct NodeCertificate {
    /// The node that it names; `None` for the shared identity.
    pub node_id: Option<i32>,
    /// The fingerprint of its public key.
    pub key: Fingerprint,
    x509: X509,
}

impl NodeCertificate {
    /// Reads a certificate in DER; `None` if it is malformed or names no node.
    pub fn from_der(der: &[u8]) -> Option<Self> {
        Self::from_x509(X509::from_der(der).ok()?)
    }

    /// Reads the first certificate in a PEM text; `None` if it is malformed or names no node.
    pub fn from_pem(text: &str) -> Option<Self> {
        Self::from_x509(X509::from_pem(text.as_bytes()).ok()?)
    }

    fn from_x509(x509: X509) -> Option<Self> {
        let name = x509.subject_name().entries_by_nid(Nid::COMMONNAME).next()?;
        let node_id = match str::from_utf8(name.data().as_slice()).ok()?.strip_prefix(NODE_NAME)? {
            "" => None,
            suffix => Some(suffix.strip_prefix('-')?.parse().ok()?),
        };
        Some(Self { node_id, key: key_fingerprint(&x509)?, x509 })
    }

    /// Whether the CA with this certificate, in PEM, has signed it. Expiry is not checked.
    pub fn is_signed_by(&self, ca: &str) -> bool {
        let key = X509::from_pem(ca.as_bytes()).and_then(|ca| ca.public_key());
        key.and_then(|key| self.x509.verify(&key)).unwrap_or(false)
    }

    /// Whether it has all of these host names and addresses that a certificate can have.
    pub fn covers(&self, hosts: &[String]) -> bool {
        let names = self.x509.subject_alt_names();
        let has = |host: &String| {
            let address = host.parse().ok().map(|address| match address {
                IpAddr::V4(address) => address.octets().to_vec(),
                IpAddr::V6(address) => address.octets().to_vec(),
            });
            names.iter().flatten().any(|name| match &address {
                Some(address) => name.ipaddress() == Some(address.as_slice()),
                None => name.dnsname() == Some(host.as_str()),
            })
        };
        hosts.iter().filter(|host| is_certifiable(host)).all(has)
    }

    /// Whether a third of its lifetime has passed, or it is not valid yet.
    pub fn needs_renewal(&self, now: SystemTime) -> bool {
        let validity = system_time(self.x509.not_before()).zip(system_time(self.x509.not_after()));
        validity.is_none_or(|(not_before, not_after)| {
            let issued_at = not_before + CLOCK_TOLERANCE;
            let lifetime = not_after.duration_since(issued_at).unwrap_or_default();
            now < not_before || now >= issued_at + lifetime / 3
        })
    }
}

/// Whether a node's certificate may have this name: an address, or a host name without wildcards.
pub(crate) fn is_certifiable(host: &str) -> bool {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    host.parse::<IpAddr>().is_ok() || (1..=253).contains(&host.len()) && host.bytes().all(is_valid)
}

/// The fingerprint of a certificate's public key.
pub(crate) fn key_fingerprint(certificate: &X509) -> Option<Fingerprint> {
    Some(Fingerprint::of(&certificate.public_key().ok()?.public_key_to_der().ok()?))
}

fn system_time(time: &Asn1TimeRef) -> Option<SystemTime> {
    let since_epoch = Asn1Time::from_unix(0).ok()?.diff(time).ok()?;
    let seconds = i64::from(since_epoch.days) * 86_400 + i64::from(since_epoch.secs);
    UNIX_EPOCH.checked_add(Duration::from_secs(seconds.try_into().ok()?))
}

/// Encodes bytes as a PEM block (RFC 7468).
pub(crate) fn pem(label: &str, bytes: &[u8]) -> String {
    let text = BASE64.encode(bytes);
    let mut out = format!("-----BEGIN {label}-----\n");
    let mut rest = text.as_str();
    while !rest.is_empty() {
        let (line, remainder) = rest.split_at(rest.len().min(64));
        out.push_str(line);
        out.push('\n');
        rest = remainder;
    }
    out + &format!("-----END {label}-----\n")
}
