//! SASL mechanisms (RFC 4422). Each step takes a message from the peer and returns the response.

pub mod decoy;
mod error;
mod names;
pub mod oauthbearer;
pub mod plain;
pub mod scram;
pub mod token;

pub use error::SaslError;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ring::rand::{SecureRandom as _, SystemRandom};

/// Generates a random nonce without commas, for one exchange.
pub fn nonce() -> Result<String, SaslError> {
    let mut bytes = [0u8; 24];
    SystemRandom::new().fill(&mut bytes).map_err(|_| SaslError::NoEntropy)?;
    Ok(BASE64.encode(bytes))
}
