//! RenewDelegationToken (39), versions 1–2: renews a delegation token.

use super::request;
use crate::codec::SecretBytes;
use crate::error_code::ErrorCode;
use crate::ids::Timestamp;
use crate::message;

message! {
    pub struct RenewDelegationTokenRequest: 1..=2, flexible 2 {
        hmac: SecretBytes [0..],
        /// The renewal period in milliseconds, or −1 for the broker's default.
        renew_period_ms: i64 [0..],
    }

    /// The token's new expiry time.
    pub struct RenewDelegationTokenResponse: 1..=2, flexible 2 {
        error_code: ErrorCode [0..],
        /// When it expires unless renewed.
        expiry_timestamp_ms: Timestamp [0..],
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
    }
}

request!(RenewDelegationToken, RenewDelegationTokenRequest => RenewDelegationTokenResponse);
