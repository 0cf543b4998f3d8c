//! Verifies the signatures of tokens (JWS, RFC 7515) with the algorithms of RFC 7518, RFC 8037 and
//! RFC 9864.

use openssl::bn::{BigNum, BigNumContext};
use openssl::ec::{EcGroup, EcKey, EcPoint};
use openssl::ecdsa::EcdsaSig;
use openssl::error::ErrorStack;
use openssl::nid::Nid;
use openssl::pkey::{Id, PKey};
use openssl::sign::Verifier;
use ring::digest;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};

/// A signature algorithm. `HS256`, its relatives and `none` are missing on purpose: with them,
/// every client could sign its own tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SignatureAlgorithm {
    Rs256,
    Rs384,
    Rs512,
    Ps256,
    Ps384,
    Ps512,
    Es256,
    Es384,
    Es512,
    /// Ed25519 or Ed448, depending on the key.
    EdDsa,
    Ed25519,
    Ed448,
}

impl SignatureAlgorithm {
    /// The algorithm with this `alg` value, which is case-sensitive.
    pub(super) fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "RS256" => Self::Rs256,
            "RS384" => Self::Rs384,
            "RS512" => Self::Rs512,
            "PS256" => Self::Ps256,
            "PS384" => Self::Ps384,
            "PS512" => Self::Ps512,
            "ES256" => Self::Es256,
            "ES384" => Self::Es384,
            "ES512" => Self::Es512,
            "EdDSA" => Self::EdDsa,
            "Ed25519" => Self::Ed25519,
            "Ed448" => Self::Ed448,
            _ => return None,
        })
    }
}

/// An elliptic curve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Curve {
    P256,
    P384,
    P521,
    Ed25519,
    Ed448,
}

impl Curve {
    /// The size of a coordinate.
    pub(super) fn coordinate_bytes(self) -> usize {
        match self {
            Self::P256 | Self::Ed25519 => 32,
            Self::P384 => 48,
            Self::P521 => 66,
            Self::Ed448 => 57,
        }
    }
}

/// A public key in canonical form: equal keys have equal bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PublicKey {
    /// Big-endian numbers without leading zeros.
    Rsa { modulus: Vec<u8>, exponent: Vec<u8> },
    /// An uncompressed SEC 1 point, or the RFC 8032 encoding on an Edwards curve.
    Point(Curve, Vec<u8>),
}

/// Identifies a signing key by its key material, so a new key under an old `kid` has a new id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SigningKeyId(pub [u8; 32]);

impl PublicKey {
    pub(super) fn id(&self) -> SigningKeyId {
        let (Self::Rsa { modulus: material, .. } | Self::Point(_, material)) = self;
        let mut id = [0; 32];
        id.copy_from_slice(digest::digest(&digest::SHA256, material).as_ref());
        SigningKeyId(id)
    }

    /// Whether the signature is valid; `None` if the algorithm is for another type of key.
    pub(super) fn verify(
        &self,
        algorithm: SignatureAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> Option<bool> {
        use SignatureAlgorithm as Algorithm;
        let (curve, point) = match self {
            Self::Point(curve, point) => (curve, point),
            Self::Rsa { modulus, exponent } => {
                let parameters = match algorithm {
                    Algorithm::Rs256 => &signature::RSA_PKCS1_2048_8192_SHA256,
                    Algorithm::Rs384 => &signature::RSA_PKCS1_2048_8192_SHA384,
                    Algorithm::Rs512 => &signature::RSA_PKCS1_2048_8192_SHA512,
                    Algorithm::Ps256 => &signature::RSA_PSS_2048_8192_SHA256,
                    Algorithm::Ps384 => &signature::RSA_PSS_2048_8192_SHA384,
                    Algorithm::Ps512 => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return None,
                };
                let key = RsaPublicKeyComponents { n: modulus, e: exponent };
                return Some(key.verify(parameters, message, signature).is_ok());
            }
        };
        let with_ring = |algorithm: &'static dyn VerificationAlgorithm| {
            UnparsedPublicKey::new(algorithm, point).verify(message, signature).is_ok()
        };
        Some(match (curve, algorithm) {
            (Curve::P256, Algorithm::Es256) => with_ring(&signature::ECDSA_P256_SHA256_FIXED),
            (Curve::P384, Algorithm::Es384) => with_ring(&signature::ECDSA_P384_SHA384_FIXED),
            (Curve::Ed25519, Algorithm::EdDsa | Algorithm::Ed25519) => {
                with_ring(&signature::ED25519)
            }
            // ring has neither P-521 nor Ed448.
            (Curve::P521, Algorithm::Es512) => {
                verify_p521(point, message, signature).unwrap_or(false)
            }
            (Curve::Ed448, Algorithm::EdDsa | Algorithm::Ed448) => {
                verify_ed448(point, message, signature).unwrap_or(false)
            }
            _ => return None,
        })
    }
}

fn verify_p521(point: &[u8], message: &[u8], signature: &[u8]) -> Result<bool, ErrorStack> {
    let halves = signature.split_at_checked(Curve::P521.coordinate_bytes());
    let Some((r, s)) = halves.filter(|(r, s)| r.len() == s.len()) else { return Ok(false) };
    let group = EcGroup::from_curve_name(Nid::SECP521R1)?;
    let mut context = BigNumContext::new()?;
    let point = EcPoint::from_bytes(&group, point, &mut context)?;
    let key = EcKey::from_public_key(&group, &point)?;
    EcdsaSig::from_private_components(BigNum::from_slice(r)?, BigNum::from_slice(s)?)?
        .verify(digest::digest(&digest::SHA512, message).as_ref(), &key)
}

fn verify_ed448(point: &[u8], message: &[u8], signature: &[u8]) -> Result<bool, ErrorStack> {
    let key = PKey::public_key_from_raw_bytes(point, Id::ED448)?;
    Verifier::new_without_digest(&key)?.verify_oneshot(signature, message)
}
