//! The certificate authority (CA) of a cluster that runs with `--secure`. It signs the certificates
//! of the nodes, and clients trust it.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use data_encoding::HEXLOWER;
use openssl::nid::Nid;
use openssl::x509::{X509, X509Req};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SerialNumber,
    SignatureAlgorithm,
};
use ring::rand::{SecureRandom as _, SystemRandom};
use ring::{digest, hmac};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use time::OffsetDateTime;

pub use crate::fingerprint::Fingerprint;
use crate::node_certificate::{CLOCK_TOLERANCE, NODE_NAME, is_certifiable, key_fingerprint, pem};

/// The principal of every node. All nodes have the same permissions.
pub const NODE_PRINCIPAL: &str = "User:CN=milena-node";

/// How long a CA is valid. Clients keep its certificate.
const CA_VALIDITY: Duration = Duration::from_secs(20 * 365 * 24 * 3600);
/// The length of an uncompressed point on P-256.
const POINT_BYTES: usize = 65;

/// A CA's certificate and private key.
pub struct Authority {
    certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authority")
            .field("fingerprint", &self.fingerprint())
            .finish_non_exhaustive()
    }
}

/// Why a CA cannot be read, or cannot issue a certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthorityError {
    /// The text is not a certificate in PEM.
    #[error("it has no certificate (BEGIN CERTIFICATE)")]
    NoCertificate,
    /// The text has no private key of the type that [`Authority::create`] generates.
    #[error("it has no private key of a CA (BEGIN PRIVATE KEY)")]
    NoKey,
    /// The private key belongs to another certificate.
    #[error("the key and the certificate belong to different CAs")]
    OtherKey,
    /// Signing failed.
    #[error("cannot issue a certificate: {0}")]
    Signing(String),
}

impl From<rcgen::Error> for AuthorityError {
    fn from(error: rcgen::Error) -> Self {
        Self::Signing(error.to_string())
    }
}

/// The public key in a certificate signing request whose signature is valid.
#[derive(Clone, Debug)]
pub struct RequestedKey {
    point: Vec<u8>,
}

impl RequestedKey {
    /// Reads a request in PEM; `None` unless it is signed with its own key, which is on P-256. Its
    /// subject and extensions are ignored.
    pub fn from_request(text: &str) -> Option<Self> {
        let request = X509Req::from_pem(text.as_bytes()).ok()?;
        let key = request.public_key().ok()?;
        let is_p256 = key.ec_key().ok()?.group().curve_name() == Some(Nid::X9_62_PRIME256V1);
        let encoded = key.public_key_to_der().ok()?;
        let requested = Self { point: encoded.last_chunk::<POINT_BYTES>()?.to_vec() };
        // One key has one fingerprint, so other encodings are rejected.
        let is_canonical = requested.subject_public_key_info() == encoded;
        (is_p256 && is_canonical && request.verify(&key).ok()?).then_some(requested)
    }

    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.subject_public_key_info())
    }
}

impl PublicKeyData for RequestedKey {
    fn der_bytes(&self) -> &[u8] {
        &self.point
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

impl Authority {
    /// Creates a CA.
    pub fn create(now: SystemTime) -> Result<Self, AuthorityError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let mut parameters = ca_parameters(&key);
        (parameters.not_before, parameters.not_after) = validity(now, CA_VALIDITY);
        let certificate = parameters.self_signed(&key)?.der().clone();
        Ok(Self { certificate, issuer: Issuer::new(parameters, key) })
    }

    /// Reads a CA from its certificate and a text with one or more private keys, both in PEM.
    ///
    /// # Errors
    /// When one of them is missing, or no key belongs to the certificate.
    pub fn read(certificate: &str, keys: &str) -> Result<Self, AuthorityError> {
        let public_key = ca_key_fingerprint(certificate).ok_or(AuthorityError::NoCertificate)?;
        let certificate = CertificateDer::from_pem_slice(certificate.as_bytes())
            .map_err(|_| AuthorityError::NoCertificate)?;
        let keys = parse_keys(keys);
        let error = if keys.is_empty() { AuthorityError::NoKey } else { AuthorityError::OtherKey };
        let is_own = |key: &KeyPair| Fingerprint::of(&key.subject_public_key_info()) == public_key;
        let key = keys.into_iter().find(is_own).ok_or(error)?;
        Ok(Self { certificate, issuer: Issuer::new(ca_parameters(&key), key) })
    }

    /// Returns the certificate in PEM, for clients and nodes.
    pub fn certificate_pem(&self) -> String {
        pem("CERTIFICATE", &self.certificate)
    }

    /// The private key in PEM.
    pub fn key_pem(&self) -> String {
        pem("PRIVATE KEY", self.issuer.key().serialized_der())
    }

    /// Returns the fingerprint of the certificate.
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.certificate)
    }

    /// The fingerprint of the public key, which cross certificates share.
    pub fn key_fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.issuer.key().subject_public_key_info())
    }

    /// Generates a key and a certificate with the identity that all nodes share at level 0 of
    /// `milena.version`. Returns a keystore in PEM: the key, its certificate, and the CA's.
    pub fn certify_node(
        &self,
        hosts: &[String],
        now: SystemTime,
        lifetime: Duration,
    ) -> Result<String, AuthorityError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let certificate = self.sign(&key, node_parameters(NODE_NAME, hosts), now, lifetime)?;
        Ok(pem("PRIVATE KEY", key.serialized_der()) + &certificate + &self.certificate_pem())
    }

    /// Issues the certificate of one node, in PEM, for these host names and addresses.
    pub fn certify_key(
        &self,
        (node_id, key): (i32, &RequestedKey),
        hosts: &[String],
        now: SystemTime,
        lifetime: Duration,
    ) -> Result<String, AuthorityError> {
        self.sign(key, node_parameters(&format!("{NODE_NAME}-{node_id}"), hosts), now, lifetime)
    }

    /// Issues a certificate for the CA that replaces this one, in PEM. With it in the chain,
    /// clients that trust only this CA accept what the successor signs.
    pub fn cross_sign(&self, successor: &Self, now: SystemTime) -> Result<String, AuthorityError> {
        let key = successor.issuer.key();
        self.sign(key, ca_parameters(key), now, CA_VALIDITY)
    }

    /// Whether clients accept its cross certificates. The CAs of storage format 2 have a path
    /// length constraint that forbids them.
    pub fn allows_cross_signing(&self) -> bool {
        X509::from_der(&self.certificate).is_ok_and(|certificate| certificate.pathlen().is_none())
    }

    fn sign(
        &self,
        key: &impl PublicKeyData,
        mut parameters: CertificateParams,
        now: SystemTime,
        lifetime: Duration,
    ) -> Result<String, AuthorityError> {
        // By default the serial number follows from the key, which is the same after a renewal.
        let mut serial = [0; 16];
        let filled = SystemRandom::new().fill(&mut serial);
        filled.map_err(|_| AuthorityError::Signing("no random bytes".to_owned()))?;
        parameters.serial_number = Some(SerialNumber::from_slice(&serial));
        (parameters.not_before, parameters.not_after) = validity(now, lifetime);
        parameters.use_authority_key_identifier_extension = true;
        Ok(pem("CERTIFICATE", parameters.signed_by(key, &self.issuer)?.der()))
    }
}

fn parse_keys(text: &str) -> Vec<KeyPair> {
    PrivatePkcs8KeyDer::pem_slice_iter(text.as_bytes())
        .map_while(Result::ok)
        .filter_map(|key| KeyPair::from_pkcs8_der_and_sign_algo(&key, &PKCS_ECDSA_P256_SHA256).ok())
        .collect()
}

/// Whether a text consists of valid private keys of CAs in PEM. Anything else in it may be what is
/// left of another key.
pub fn has_only_ca_keys(text: &str) -> bool {
    let keys = parse_keys(text);
    let encoded: String = keys.iter().map(|key| pem("PRIVATE KEY", key.serialized_der())).collect();
    let compact = |text: &str| text.split_whitespace().collect::<String>();
    !keys.is_empty() && compact(&encoded) == compact(text)
}

/// The fingerprint of the public key of a certificate in PEM.
pub fn ca_key_fingerprint(certificate: &str) -> Option<Fingerprint> {
    key_fingerprint(&X509::from_pem(certificate.as_bytes()).ok()?)
}

/// The fingerprint of a certificate in PEM.
pub fn ca_fingerprint(certificate: &str) -> Option<Fingerprint> {
    Some(Fingerprint::of(&CertificateDer::from_pem_slice(certificate.as_bytes()).ok()?))
}

/// Derives a secret for one purpose from a CA's private key.
pub fn common_secret(key_pem: &str, purpose: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key_pem.trim().as_bytes());
    BASE64.encode(hmac::sign(&key, purpose.as_bytes()))
}

/// The name follows from the key, so that no other cluster's CA has it.
fn ca_parameters(key: &KeyPair) -> CertificateParams {
    let hash = digest::digest(&digest::SHA256, key.public_key_raw());
    let hash = HEXLOWER.encode(&hash.as_ref()[..4]);
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = common_name(&format!("Milena authority {hash}"));
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    parameters
}

fn node_parameters(name: &str, hosts: &[String]) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = common_name(name);
    let hosts = hosts.iter().filter(|host| is_certifiable(host));
    parameters.subject_alt_names = hosts.filter_map(|host| alternative_name(host)).collect();
    parameters.is_ca = IsCa::ExplicitNoCa;
    parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    parameters.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    parameters
}

fn common_name(name: &str) -> DistinguishedName {
    let mut names = DistinguishedName::new();
    names.push(DnType::CommonName, name);
    names
}

fn alternative_name(host: &str) -> Option<SanType> {
    match host.parse() {
        Ok(address) => Some(SanType::IpAddress(address)),
        Err(_) => host.try_into().ok().map(SanType::DnsName),
    }
}

/// The first and the last moment of a certificate that is issued now.
fn validity(now: SystemTime, lifetime: Duration) -> (OffsetDateTime, OffsetDateTime) {
    let seconds = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    let at = |seconds: Duration| {
        let seconds = i64::try_from(seconds.as_secs()).unwrap_or(i64::MAX);
        OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH)
    };
    (at(seconds.saturating_sub(CLOCK_TOLERANCE)), at(seconds.saturating_add(lifetime)))
}

#[cfg(test)]
mod tests;
