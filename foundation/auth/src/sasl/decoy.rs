//! Decoy SCRAM credentials for users that do not exist.
//!
//! A challenge contains the user's salt and iteration count. To keep user names secret, an unknown
//! user gets values that never change and that look like those of real users. Each tool generates
//! salts in its own format, so decoys copy the formats in use, in the same proportions.

use std::collections::BTreeMap;
use std::fmt;

use ring::hmac;

use super::scram::{MIN_ITERATIONS, ScramCredential, ScramMechanism, salt_of};

const HEX: &[u8] = b"0123456789abcdef";
const BASE64: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
const BASE64_URL: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
/// The longest salt of a decoy, in bytes.
const MAX_SALT_BYTES: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SaltFormat {
    /// 130 bits in base 36, as Kafka's tools generate it. Its length varies.
    Kafka,
    Text {
        alphabet: &'static [u8],
        length: usize,
        padding: usize,
    },
    Binary {
        length: usize,
    },
}

impl SaltFormat {
    fn of(salt: &[u8]) -> Self {
        let salt = salt.get(..MAX_SALT_BYTES).unwrap_or(salt);
        let is_base36 = |digit: &u8| digit.is_ascii_digit() || digit.is_ascii_lowercase();
        if (20..=26).contains(&salt.len()) && salt.iter().all(is_base36) {
            return Self::Kafka;
        }
        let padding = salt.iter().rev().take_while(|byte| **byte == b'=').count();
        let length = salt.len() - padding;
        let fits = |alphabet: &&[u8]| salt.iter().take(length).all(|byte| alphabet.contains(byte));
        match [HEX, BASE64, BASE64_URL].into_iter().find(fits) {
            Some(alphabet) => Self::Text { alphabet, length, padding },
            None => Self::Binary { length: salt.len() },
        }
    }

    fn generate(self, random: impl Iterator<Item = u8>) -> Vec<u8> {
        match self {
            Self::Kafka => salt_of(&random.take(32).collect::<Vec<_>>()),
            Self::Binary { length } => random.take(length).collect(),
            Self::Text { alphabet, length, padding } => random
                .filter_map(|byte| alphabet.get(usize::from(byte) % alphabet.len()).copied())
                .take(length)
                .chain(std::iter::repeat_n(b'=', padding))
                .collect(),
        }
    }
}

/// What a challenge reveals about a credential, apart from the random part of its salt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CredentialShape {
    salt: SaltFormat,
    iterations: u32,
}

impl CredentialShape {
    /// The shape of a credential with this salt and iteration count.
    pub fn of(salt: &[u8], iterations: u32) -> Self {
        Self { salt: SaltFormat::of(salt), iterations }
    }
}

/// The shape that Kafka's tools produce, and that delegation tokens have.
impl Default for CredentialShape {
    fn default() -> Self {
        Self { salt: SaltFormat::Kafka, iterations: MIN_ITERATIONS }
    }
}

/// How many users have each pair of shapes, for SCRAM-SHA-256 and SCRAM-SHA-512.
#[derive(Clone, Debug, Default)]
pub struct ShapeDistribution(BTreeMap<[CredentialShape; 2], u64>);

impl ShapeDistribution {
    /// Counts a user.
    pub fn add(&mut self, sha256: CredentialShape, sha512: CredentialShape) {
        *self.0.entry([sha256, sha512]).or_default() += 1;
    }

    /// The shapes at the fraction `point / 2^64` of all users. A new user moves the boundaries
    /// only slightly, so most points keep their shapes.
    fn at(&self, point: u64) -> [CredentialShape; 2] {
        let users: u64 = self.0.values().sum();
        let index = (u128::from(point) * u128::from(users)) >> 64;
        let mut end = 0;
        let found = self.0.iter().find(|(_, count)| {
            end += u128::from(**count);
            index < end
        });
        found.map(|(shapes, _)| *shapes).unwrap_or_default()
    }
}

/// Derives decoys from a secret that clients do not know.
#[derive(Clone)]
pub struct DecoyKey(hmac::Key);

impl fmt::Debug for DecoyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DecoyKey([hidden])")
    }
}

impl DecoyKey {
    /// Nodes with the same secret derive the same decoys.
    pub fn new(secret: &[u8]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA512, secret))
    }

    /// Selects the shape of an unknown user's credential.
    pub fn shape(
        &self,
        mechanism: ScramMechanism,
        user: &str,
        users: &ShapeDistribution,
    ) -> CredentialShape {
        let point = self.random("shape", user).take(8);
        let [sha256, sha512] = users.at(point.fold(0, |point, byte| point << 8 | u64::from(byte)));
        match mechanism {
            ScramMechanism::Sha256 => sha256,
            ScramMechanism::Sha512 => sha512,
        }
    }

    /// A credential that no password matches.
    pub fn credential(
        &self,
        mechanism: ScramMechanism,
        user: &str,
        shape: CredentialShape,
    ) -> ScramCredential {
        let salt = shape.salt.generate(self.random(mechanism.name(), user));
        let salted: Vec<u8> = self.random("password", user).take(64).collect();
        ScramCredential::of_salted_password(mechanism, &salted, &salt, shape.iterations)
    }

    /// Pseudorandom bytes for one purpose and user.
    fn random(&self, purpose: &str, user: &str) -> impl Iterator<Item = u8> + use<> {
        let seed = hmac::sign(&self.0, format!("{purpose}\0{user}").as_bytes());
        let key = hmac::Key::new(hmac::HMAC_SHA512, seed.as_ref());
        (0..=u8::MAX).flat_map(move |block| hmac::sign(&key, &[block]).as_ref().to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHA256: ScramMechanism = ScramMechanism::Sha256;

    fn salt(secret: &[u8], mechanism: ScramMechanism, user: &str) -> Vec<u8> {
        DecoyKey::new(secret).credential(mechanism, user, CredentialShape::default()).salt
    }

    #[test]
    fn a_salt_depends_only_on_secret_mechanism_and_user() {
        let first = salt(b"secret", SHA256, "ghost");
        assert_eq!(first, salt(b"secret", SHA256, "ghost"));
        assert_ne!(first, salt(b"other", SHA256, "ghost"));
        assert_ne!(first, salt(b"secret", ScramMechanism::Sha512, "ghost"));
        assert_ne!(first, salt(b"secret", SHA256, "phantom"));
    }

    #[test]
    fn a_decoy_has_the_shape_of_its_model() {
        let salts: [&[u8]; 5] = [
            b"1k5jq0wz8c3v7n2m9x4b6h1gft",
            b"W22ZaJ0SNY7soEsUEjb6gQW22ZaJ0SN+",
            b"W22ZaJ0SNY7soEsUEjb6gQ==",
            b"00112233445566778899aabbccddeeff",
            &[200; 64],
        ];
        for salt in salts {
            let shape = CredentialShape::of(salt, 8192);
            let decoy = DecoyKey::new(b"secret").credential(SHA256, "ghost", shape);
            assert_eq!(CredentialShape::of(&decoy.salt, decoy.iterations), shape);
        }
    }

    #[test]
    fn shapes_are_as_frequent_as_among_real_users() {
        let (rare, common) = (CredentialShape::of(&[200; 64], 16384), CredentialShape::default());
        let mut users = ShapeDistribution::default();
        for shape in [rare, common, common, common] {
            users.add(shape, shape);
        }
        let key = DecoyKey::new(b"secret");
        let shapes = (0..1000).map(|user| key.shape(SHA256, &user.to_string(), &users));
        let count = shapes.filter(|shape| *shape == rare).count();
        assert!((200..300).contains(&count), "{count}");
    }
}
