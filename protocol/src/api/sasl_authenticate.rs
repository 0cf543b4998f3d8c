//! SaslAuthenticate (36), versions 0–2: one step of a SASL exchange.
//!
//! Version 1 added the lifetime of the session.

use bytes::Bytes;

use super::request;
use crate::codec::{SecretBytes, Text};
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// The client's SASL message.
    pub struct SaslAuthenticateRequest: 0..=2, flexible 2 {
        /// Bytes of the exchange, as the mechanism defines them. They may contain a password.
        auth_bytes: SecretBytes [0..],
    }

    /// The server's SASL message, or the reason why authentication failed.
    pub struct SaslAuthenticateResponse: 0..=2, flexible 2 {
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        /// Bytes of the exchange, as the mechanism defines them.
        auth_bytes: Bytes [0..],
        /// Milliseconds after which the client must re-authenticate, or 0 for never.
        session_lifetime_ms: i64 [1..],
    }
}

request!(SaslAuthenticate, SaslAuthenticateRequest => SaslAuthenticateResponse);
