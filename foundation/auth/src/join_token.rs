//! The text with which a new node joins a cluster that has its own CA: the address of a node, the
//! CA's fingerprint, and a secret that expires.
//!
//! The cluster stores the hash of each secret.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::digest;
use ring::rand::{SecureRandom as _, SystemRandom};

use crate::authority::Fingerprint;
use crate::sasl::SaslError;

/// How tokens begin, so that they are not mistaken for addresses.
const PREFIX: &str = "milena-join-";
/// The length of the checksum, which detects incompletely copied tokens.
const CHECKSUM_BYTES: usize = 4;

/// The longest lifetime of a token.
pub const MAX_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);

/// The secret part of a token, which a new node sends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct JoinSecret {
    /// When it expires, in seconds since 1970.
    pub expires_at: u64,
    /// Distinguishes it from others.
    pub id: [u8; 8],
    code: [u8; 16],
}

impl fmt::Debug for JoinSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinSecret").field("expires_at", &self.expires_at).finish_non_exhaustive()
    }
}

/// The length of a secret in bytes.
pub const SECRET_BYTES: usize = 32;

impl JoinSecret {
    /// A random secret, which is valid once the cluster has stored its [hash](Self::hash).
    pub fn random(now: SystemTime, lifetime: Duration) -> Result<Self, SaslError> {
        let (mut id, mut code) = ([0; 8], [0; 16]);
        let random = SystemRandom::new();
        random.fill(&mut id).and(random.fill(&mut code)).map_err(|_| SaslError::NoEntropy)?;
        Ok(Self { expires_at: seconds(now).saturating_add(lifetime.as_secs()), id, code })
    }

    /// The SHA-256 of the secret, in hexadecimal. It identifies the token and is not secret.
    pub fn hash(&self) -> String {
        Fingerprint::of(&self.to_bytes()).to_hex()
    }

    /// Encodes the secret for transmission.
    pub fn to_bytes(&self) -> [u8; SECRET_BYTES] {
        let mut bytes = [0; SECRET_BYTES];
        let parts = self.expires_at.to_be_bytes().into_iter().chain(self.id).chain(self.code);
        bytes.iter_mut().zip(parts).for_each(|(byte, part)| *byte = part);
        bytes
    }

    /// Decodes a secret; `None` if the length is wrong.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (expires_at, rest) = bytes.split_first_chunk::<8>()?;
        let (id, rest) = rest.split_first_chunk::<8>()?;
        let code = rest.try_into().ok()?;
        Some(Self { expires_at: u64::from_be_bytes(*expires_at), id: *id, code })
    }
}

fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

/// A token that `milena cluster token` prints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinToken {
    /// `HOST:PORT` of the node at which it is valid.
    pub address: String,
    /// The fingerprint of the certificate or the key of the cluster's CA.
    pub authority: Fingerprint,
    /// The secret that the new node must send.
    pub secret: JoinSecret,
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes =
            [&self.authority.0[..], &self.secret.to_bytes(), self.address.as_bytes()].concat();
        bytes.extend(checksum(&bytes));
        write!(f, "{PREFIX}{}", BASE64.encode(bytes))
    }
}

/// The text is not a complete token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the token is truncated or mistyped; copy the whole token that `milena cluster token` printed"
)]
pub struct MalformedToken;

impl JoinToken {
    /// Returns whether a text looks like a token rather than an address.
    pub fn is_meant(text: &str) -> bool {
        text.starts_with(PREFIX)
    }
}

impl FromStr for JoinToken {
    type Err = MalformedToken;

    fn from_str(text: &str) -> Result<Self, MalformedToken> {
        let text = text.trim().strip_prefix(PREFIX).ok_or(MalformedToken)?;
        let bytes = BASE64.decode(text).map_err(|_| MalformedToken)?;
        let (bytes, sum) = bytes.split_last_chunk::<CHECKSUM_BYTES>().ok_or(MalformedToken)?;
        if checksum(bytes) != *sum {
            return Err(MalformedToken);
        }
        let (authority, rest) = bytes.split_first_chunk::<32>().ok_or(MalformedToken)?;
        let (secret, address) = rest.split_at_checked(SECRET_BYTES).ok_or(MalformedToken)?;
        Ok(Self {
            address: String::from_utf8(address.to_vec()).map_err(|_| MalformedToken)?,
            authority: Fingerprint(*authority),
            secret: JoinSecret::from_bytes(secret).ok_or(MalformedToken)?,
        })
    }
}

fn checksum(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let hash = digest::digest(&digest::SHA256, bytes);
    let mut sum = [0; CHECKSUM_BYTES];
    sum.iter_mut().zip(hash.as_ref()).for_each(|(byte, part)| *byte = *part);
    sum
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authority::Authority;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn a_copied_token_is_accepted_and_a_truncated_one_is_reported() {
        let now = SystemTime::now();
        let authority = Authority::create(now).unwrap();
        let secret = JoinSecret::random(now, HOUR).unwrap();
        let address = "kafka1.example:9093".to_owned();
        let token = JoinToken { address, authority: authority.fingerprint(), secret };
        let text = token.to_string();
        assert!(JoinToken::is_meant(&text) && !JoinToken::is_meant("milena-join:9092"), "{text}");
        assert_eq!(format!(" {text}\n").parse(), Ok(token.clone()));
        for wrong in [&text[..text.len() - 1], &text[1..], "milena-join-", &text.replace('A', "B")]
        {
            assert_eq!(wrong.parse::<JoinToken>(), Err(MalformedToken), "{wrong}");
        }
        assert!(!format!("{token:?}").contains("code"));
        assert_eq!(JoinSecret::from_bytes(&[0; SECRET_BYTES + 1]), None);
    }
}
