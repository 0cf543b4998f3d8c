//! Secrets of delegation tokens (KIP-48).
//!
//! A token's secret is the HMAC-SHA-512 of its id under a key that all nodes of a cluster share, so
//! that no node has to store it. A client authenticates with SCRAM, using the id as user and the
//! base64-encoded secret as password.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ring::hmac;

use super::decoy::{CredentialShape, DecoyKey};
use super::scram::{MIN_ITERATIONS, ScramCredential, ScramMechanism};

/// The key that all nodes share.
#[derive(Clone)]
pub struct TokenKey(hmac::Key);

impl TokenKey {
    /// Creates the key from the value of `delegation.token.secret.key`.
    pub fn new(key: &str) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA512, key.as_bytes()))
    }

    /// Computes the secret of a token.
    pub fn secret_of(&self, token_id: &str) -> Vec<u8> {
        hmac::sign(&self.0, token_id.as_bytes()).as_ref().to_vec()
    }

    /// Returns whether this is the secret of a token, in constant time.
    pub fn is_secret_of(&self, secret: &[u8], token_id: &str) -> bool {
        hmac::verify(&self.0, token_id.as_bytes(), secret).is_ok()
    }

    /// Derives the SCRAM credential of a token. This is as expensive as verifying a password, so
    /// call it only for tokens that exist.
    pub fn credential(&self, mechanism: ScramMechanism, token_id: &str) -> ScramCredential {
        // A salt that changed with each attempt would reveal that the token exists.
        let decoys = DecoyKey::new(&self.secret_of(token_id));
        let salt = decoys.credential(mechanism, token_id, CredentialShape::default()).salt;
        let password = BASE64.encode(self.secret_of(token_id));
        let salted = mechanism.salted_password(&password, &salt, MIN_ITERATIONS);
        ScramCredential::of_salted_password(mechanism, &salted, &salt, MIN_ITERATIONS)
    }
}

impl fmt::Debug for TokenKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenKey([hidden])")
    }
}

#[cfg(test)]
mod tests {
    use super::super::SaslError;
    use super::super::scram::{ClientFirst, ScramClient, ScramServer};
    use super::*;

    const ID: &str = "AAAAAAAAAAAAAAAAAAAAAQ";

    /// Apache Kafka and Milena nodes must accept each other's tokens.
    #[test]
    fn secrets_are_those_of_kafka() {
        let secret = TokenKey::new("secret").secret_of(ID);
        let expected = "xTJBwtVP5JNhppiw+KHFKsYEbcw7X2vc1YVK3TlL5ZFBLAc5Kwwb4WJdiKHhBhHKTXDNFanZ\
                        wp6zChegY0OEFw==";
        assert_eq!(BASE64.encode(&secret), expected);
        assert!(TokenKey::new("secret").is_secret_of(&secret, ID));
        assert!(!TokenKey::new("secret").is_secret_of(&secret[1..], ID));
        assert!(!TokenKey::new("other").is_secret_of(&secret, ID));
    }

    #[test]
    fn only_a_valid_token_authenticates() {
        let key = TokenKey::new("secret");
        for mechanism in ScramMechanism::ALL {
            let login = |password: &str| {
                let (mut client, first) =
                    ScramClient::begin_by_token(mechanism, ID, password, "here");
                let first = ClientFirst::read(&first)?;
                assert!(first.is_token && first.user == ID);
                let credential = key.credential(mechanism, ID);
                let (server, challenge) =
                    ScramServer::challenge(mechanism, &first, credential, "there");
                let proof = client.prove(&challenge)?;
                client.finish(&server.finish(&proof)?)
            };
            assert_eq!(login(&BASE64.encode(key.secret_of(ID))), Ok(()));
            assert_eq!(login("another"), Err(SaslError::InvalidCredentials));
        }
    }
}
