//! The public keys of an identity provider (JWKS, RFC 7517).

use std::fmt;

use serde_json::{Map, Value};

use super::signature::{SignatureAlgorithm, SigningKeyId};
use super::web_key::VerifyingKey;

/// The keys with which an identity provider signs its tokens. An empty set rejects all tokens.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct KeySet {
    keys: Vec<VerifyingKey>,
}

impl fmt::Debug for KeySet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.keys.iter().map(|key| key.kid.as_deref())).finish()
    }
}

/// Why a document is not a key set. The message quotes nothing of it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeySetError {
    /// The document is not a JSON object.
    #[error("expected a JSON Web Key Set, but this is not a JSON object (line {line})")]
    NotJson {
        /// The line of the error, from 1.
        line: usize,
    },
    /// The object has no array `keys`.
    #[error("expected a JSON Web Key Set, but there is no array \"keys\"")]
    MissingKeys,
    /// The document is the provider's metadata.
    #[error("this is an OIDC discovery document; use the URL in its \"jwks_uri\"")]
    DiscoveryDocument,
}

/// Why a signature is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SignatureError {
    /// The set lacks the token's key. A newer set may have it.
    UnknownKey,
    /// The algorithm is never accepted, or the token's key is not for it.
    Algorithm,
    /// The signature does not match the token's key.
    Invalid,
}

impl KeySet {
    /// Reads `{"keys":[…]}`. Keys that cannot verify signatures are ignored, so the set may be
    /// empty.
    pub fn read(json: &[u8]) -> Result<Self, KeySetError> {
        let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
        let document: Map<String, Value> = serde_json::from_slice(json)
            .map_err(|error| KeySetError::NotJson { line: error.line() })?;
        match document.get("keys") {
            Some(Value::Array(keys)) => {
                Ok(Self { keys: keys.iter().filter_map(VerifyingKey::read).collect() })
            }
            // Go writes an empty list as null.
            Some(Value::Null) => Ok(Self::default()),
            None if document.contains_key("jwks_uri") => Err(KeySetError::DiscoveryDocument),
            _ => Err(KeySetError::MissingKeys),
        }
    }

    /// Whether the set has no usable key.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub fn contains(&self, id: &SigningKeyId) -> bool {
        self.keys.iter().any(|key| key.id == *id)
    }

    /// Verifies a signature with the keys that have this `kid`, which need not be unique, or with
    /// all keys if the token has none. Returns the key that made it.
    pub(super) fn verify(
        &self,
        kid: Option<&str>,
        algorithm: &str,
        message: &[u8],
        signature: &[u8],
    ) -> Result<SigningKeyId, SignatureError> {
        let algorithm =
            SignatureAlgorithm::from_name(algorithm).ok_or(SignatureError::Algorithm)?;
        let mut error = SignatureError::UnknownKey;
        for key in self.keys.iter().filter(|key| kid.is_none() || key.kid.as_deref() == kid) {
            match key.verify(algorithm, message, signature) {
                Some(true) => return Ok(key.id),
                Some(false) => error = SignatureError::Invalid,
                None if error == SignatureError::UnknownKey => error = SignatureError::Algorithm,
                None => {}
            }
        }
        // Without a kid, a token of a new key looks like a forged one.
        Err(if kid.is_some() { error } else { SignatureError::UnknownKey })
    }
}
