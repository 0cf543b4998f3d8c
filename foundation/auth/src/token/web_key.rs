//! Reads one public key of a key set (JWK, RFC 7517).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use openssl::bn::BigNumContext;
use openssl::ec::PointConversionForm;
use openssl::error::ErrorStack;
use openssl::pkey::{PKey, Public};
use openssl::x509::X509;
use serde::Deserialize;
use serde_json::Value;

use super::signature::{Curve, PublicKey, SignatureAlgorithm, SigningKeyId};

/// The sizes of an RSA modulus: 2048 to 8192 bits.
const MODULUS_BYTES: std::ops::RangeInclusive<usize> = 256..=1024;

/// A key that verifies signatures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct VerifyingKey {
    pub kid: Option<String>,
    pub id: SigningKeyId,
    /// The only algorithm that the key is for; `None` allows all algorithms of its type.
    algorithm: Option<SignatureAlgorithm>,
    key: PublicKey,
}

/// The members of a key that matter for verification.
#[derive(Deserialize)]
struct JsonWebKey {
    kty: String,
    kid: Option<String>,
    r#use: Option<String>,
    key_ops: Option<Vec<String>>,
    alg: Option<String>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
    #[serde(default)]
    x5c: Value,
}

impl VerifyingKey {
    /// Reads a member of `keys`. Returns `None` for a key that is malformed, of an unknown type or
    /// for another purpose, which RFC 7517, section 5, says to ignore.
    pub(super) fn read(member: &Value) -> Option<Self> {
        let jwk = JsonWebKey::deserialize(member).ok()?;
        let allows_verify = |operations: &Vec<String>| operations.iter().any(|one| one == "verify");
        if jwk.r#use.as_deref().is_some_and(|purpose| purpose != "sig")
            || !jwk.key_ops.as_ref().is_none_or(allows_verify)
        {
            return None;
        }
        let algorithm = match &jwk.alg {
            Some(name) => Some(SignatureAlgorithm::from_name(name)?),
            None => None,
        };
        let key = jwk.public_key()?;
        // RFC 7517, section 4.7. The chain is not validated: trust comes from the set's location.
        if jwk.certified_key().is_some_and(|certified| !is_same_key(&key, &certified)) {
            return None;
        }
        Some(Self { kid: jwk.kid, id: key.id(), algorithm, key })
    }

    /// Whether the signature is valid; `None` if the key is not for this algorithm.
    pub(super) fn verify(
        &self,
        algorithm: SignatureAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> Option<bool> {
        if self.algorithm.is_some_and(|only| only != algorithm) {
            return None;
        }
        self.key.verify(algorithm, message, signature)
    }
}

impl JsonWebKey {
    fn public_key(&self) -> Option<PublicKey> {
        match (self.kty.as_str(), self.crv.as_deref()) {
            ("RSA", _) => {
                let (modulus, exponent) = (number(self.n.as_ref()?)?, number(self.e.as_ref()?)?);
                let is_supported = MODULUS_BYTES.contains(&modulus.len());
                is_supported.then_some(PublicKey::Rsa { modulus, exponent })
            }
            ("EC", Some("P-256")) => self.ecdsa_key(Curve::P256),
            ("EC", Some("P-384")) => self.ecdsa_key(Curve::P384),
            ("EC", Some("P-521")) => self.ecdsa_key(Curve::P521),
            ("OKP", Some("Ed25519")) => self.edwards_key(Curve::Ed25519),
            ("OKP", Some("Ed448")) => self.edwards_key(Curve::Ed448),
            _ => None,
        }
    }

    fn ecdsa_key(&self, curve: Curve) -> Option<PublicKey> {
        const UNCOMPRESSED: u8 = 4;
        let mut point = vec![UNCOMPRESSED];
        for coordinate in [&self.x, &self.y] {
            let coordinate = number(coordinate.as_ref()?)?;
            let padding_bytes = curve.coordinate_bytes().checked_sub(coordinate.len())?;
            point.extend(std::iter::repeat_n(0, padding_bytes).chain(coordinate));
        }
        Some(PublicKey::Point(curve, point))
    }

    fn edwards_key(&self, curve: Curve) -> Option<PublicKey> {
        let point = decode(self.x.as_ref()?)?;
        (point.len() == curve.coordinate_bytes()).then_some(PublicKey::Point(curve, point))
    }

    /// The key of the first certificate in `x5c`, if there is a readable one.
    fn certified_key(&self) -> Option<PKey<Public>> {
        X509::from_der(&decode(self.x5c.get(0)?.as_str()?)?).ok()?.public_key().ok()
    }
}

fn is_same_key(key: &PublicKey, certified: &PKey<Public>) -> bool {
    match key {
        PublicKey::Rsa { modulus, exponent } => certified
            .rsa()
            .is_ok_and(|rsa| rsa.n().to_vec() == *modulus && rsa.e().to_vec() == *exponent),
        PublicKey::Point(Curve::Ed25519 | Curve::Ed448, point) => {
            certified.raw_public_key().is_ok_and(|raw| raw == *point)
        }
        PublicKey::Point(_, point) => ecdsa_point(certified).is_ok_and(|raw| raw == *point),
    }
}

fn ecdsa_point(key: &PKey<Public>) -> Result<Vec<u8>, ErrorStack> {
    let (key, mut context) = (key.ec_key()?, BigNumContext::new()?);
    key.public_key().to_bytes(key.group(), PointConversionForm::UNCOMPRESSED, &mut context)
}

/// Decodes base64 in either alphabet, with or without padding and line breaks, as Kafka does.
fn decode(text: &str) -> Option<Vec<u8>> {
    let url_safe = text.bytes().filter_map(|byte| match byte {
        b'+' => Some(b'-'),
        b'/' => Some(b'_'),
        b'=' | b'\r' | b'\n' => None,
        byte => Some(byte),
    });
    URL_SAFE_NO_PAD.decode(url_safe.collect::<Vec<u8>>()).ok()
}

/// A number without leading zeros. Providers that use Java's `BigInteger` add a zero for the sign,
/// and others drop the zeros that pad a coordinate.
fn number(text: &str) -> Option<Vec<u8>> {
    Some(decode(text)?.into_iter().skip_while(|byte| *byte == 0).collect())
}
