//! The keys and signature algorithms that are accepted, and the signatures of handshakes.

use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{HasPublic, Id, PKeyRef, Private, Public};
use openssl::rsa::Padding;
use openssl::sign::{RsaPssSaltlen, Signer, Verifier};
use openssl::x509::X509Ref;
use rustls::SignatureScheme;

use super::asn1::Asn1;

/// The accepted keys, for error messages.
pub(super) const ACCEPTED_KEYS: &str =
    "RSA with 2048 to 8192 bits, EC on P-256, P-384 or P-521, Ed25519, or Ed448";

const NID_ED25519: Nid = Nid::from_raw(1087);
const NID_ED448: Nid = Nid::from_raw(1088);
const CERTIFICATE_SIGNATURES: [Nid; 8] = [
    Nid::SHA256WITHRSAENCRYPTION,
    Nid::SHA384WITHRSAENCRYPTION,
    Nid::SHA512WITHRSAENCRYPTION,
    Nid::ECDSA_WITH_SHA256,
    Nid::ECDSA_WITH_SHA384,
    Nid::ECDSA_WITH_SHA512,
    NID_ED25519,
    NID_ED448,
];

/// An accepted type of key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyType {
    Rsa,
    /// An RSA key that is restricted to PSS.
    RsaPss,
    P256,
    P384,
    P521,
    Ed25519,
    Ed448,
}

impl KeyType {
    /// The type of a key; `None` if it is not one of [`ACCEPTED_KEYS`].
    pub fn of<T: HasPublic>(key: &PKeyRef<T>) -> Option<Self> {
        match key.id() {
            Id::RSA | Id::RSA_PSS if !(2048..=8192).contains(&key.bits()) => None,
            Id::RSA => Some(Self::Rsa),
            Id::RSA_PSS => Some(Self::RsaPss),
            Id::EC => match key.ec_key().ok()?.group().curve_name()? {
                Nid::X9_62_PRIME256V1 => Some(Self::P256),
                Nid::SECP384R1 => Some(Self::P384),
                Nid::SECP521R1 => Some(Self::P521),
                _ => None,
            },
            Id::ED25519 => Some(Self::Ed25519),
            Id::ED448 => Some(Self::Ed448),
            _ => None,
        }
    }

    pub fn is_ecdsa(self) -> bool {
        matches!(self, Self::P256 | Self::P384 | Self::P521)
    }
}

/// Whether a certificate is signed with SHA-256, SHA-384, SHA-512 or EdDSA.
pub(super) fn has_strong_signature(certificate: &X509Ref) -> bool {
    let algorithm = certificate.signature_algorithm().object().nid();
    if algorithm != Nid::RSASSAPSS {
        return CERTIFICATE_SIGNATURES.contains(&algorithm);
    }
    // PSS names its hash in its parameters.
    let fields = certificate.to_der().ok().and_then(|der| Asn1::parse(&der));
    let hash = fields.as_ref().and_then(|fields| fields.at(&[1, 1, 0, 0, 0])?.oid());
    matches!(hash, Some([0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02, 1..=3]))
}

/// A signature scheme of TLS handshakes.
#[derive(Clone, Copy, Debug)]
pub(super) struct HandshakeScheme {
    pub name: SignatureScheme,
    pub key_type: KeyType,
    /// `None` for EdDSA, which hashes by itself.
    hash: Option<Nid>,
    is_pss: bool,
}

/// The supported schemes, in order of preference.
pub(super) const SCHEMES: [HandshakeScheme; 14] = {
    use KeyType::{Ed448, Ed25519, P256, P384, P521, Rsa, RsaPss};
    const fn scheme(
        name: SignatureScheme,
        key_type: KeyType,
        hash: Option<Nid>,
        is_pss: bool,
    ) -> HandshakeScheme {
        HandshakeScheme { name, key_type, hash, is_pss }
    }
    let (sha256, sha384, sha512) = (Some(Nid::SHA256), Some(Nid::SHA384), Some(Nid::SHA512));
    [
        scheme(SignatureScheme::ECDSA_NISTP256_SHA256, P256, sha256, false),
        scheme(SignatureScheme::ECDSA_NISTP384_SHA384, P384, sha384, false),
        scheme(SignatureScheme::ECDSA_NISTP521_SHA512, P521, sha512, false),
        scheme(SignatureScheme::ED25519, Ed25519, None, false),
        scheme(SignatureScheme::ED448, Ed448, None, false),
        scheme(SignatureScheme::RSA_PSS_SHA256, Rsa, sha256, true),
        scheme(SignatureScheme::RSA_PSS_SHA384, Rsa, sha384, true),
        scheme(SignatureScheme::RSA_PSS_SHA512, Rsa, sha512, true),
        // rsa_pss_pss_*, for which rustls has no names.
        scheme(SignatureScheme::Unknown(0x0809), RsaPss, sha256, true),
        scheme(SignatureScheme::Unknown(0x080A), RsaPss, sha384, true),
        scheme(SignatureScheme::Unknown(0x080B), RsaPss, sha512, true),
        scheme(SignatureScheme::RSA_PKCS1_SHA256, Rsa, sha256, false),
        scheme(SignatureScheme::RSA_PKCS1_SHA384, Rsa, sha384, false),
        scheme(SignatureScheme::RSA_PKCS1_SHA512, Rsa, sha512, false),
    ]
};

impl HandshakeScheme {
    /// Whether a key may use this scheme. TLS 1.3 forbids PKCS#1 and ties each curve to one hash.
    pub fn allows(self, key_type: KeyType, is_tls13: bool) -> bool {
        if is_tls13 {
            key_type == self.key_type && (key_type != KeyType::Rsa || self.is_pss)
        } else {
            key_type == self.key_type || (key_type.is_ecdsa() && self.key_type.is_ecdsa())
        }
    }

    pub fn sign(self, key: &PKeyRef<Private>, message: &[u8]) -> Result<Vec<u8>, ErrorStack> {
        let mut signer = match self.hash.and_then(MessageDigest::from_nid) {
            Some(hash) => Signer::new(hash, key)?,
            None => Signer::new_without_digest(key)?,
        };
        if self.is_pss {
            signer.set_rsa_padding(Padding::PKCS1_PSS)?;
            signer.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
        }
        signer.sign_oneshot_to_vec(message)
    }

    pub fn verify(
        self,
        key: &PKeyRef<Public>,
        message: &[u8],
        signature: &[u8],
    ) -> Result<bool, ErrorStack> {
        let mut verifier = match self.hash.and_then(MessageDigest::from_nid) {
            Some(hash) => Verifier::new(hash, key)?,
            None => Verifier::new_without_digest(key)?,
        };
        if self.is_pss {
            verifier.set_rsa_padding(Padding::PKCS1_PSS)?;
            verifier.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
        }
        verifier.verify_oneshot(signature, message)
    }
}
