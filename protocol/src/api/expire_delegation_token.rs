//! ExpireDelegationToken (40), versions 1–2: changes when a delegation token expires.

use super::request;
use crate::codec::SecretBytes;
use crate::error_code::ErrorCode;
use crate::ids::Timestamp;
use crate::message;

message! {
    pub struct ExpireDelegationTokenRequest: 1..=2, flexible 2 {
        hmac: SecretBytes [0..],
        /// Milliseconds until the token expires. A negative value expires it immediately.
        expiry_time_period_ms: i64 [0..],
    }

    /// The token's new expiry time.
    pub struct ExpireDelegationTokenResponse: 1..=2, flexible 2 {
        error_code: ErrorCode [0..],
        /// When it expires unless renewed.
        expiry_timestamp_ms: Timestamp [0..],
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
    }
}

request!(ExpireDelegationToken, ExpireDelegationTokenRequest => ExpireDelegationTokenResponse);
