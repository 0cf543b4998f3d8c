//! DescribeDelegationToken (41), versions 1–3: the delegation tokens of some owners.
//!
//! Version 3 also returns who requested the token.

use super::request;
use crate::codec::{SecretBytes, Text};
use crate::error_code::ErrorCode;
use crate::ids::Timestamp;
use crate::message;

message! {
    /// The owners.
    pub struct DescribeDelegationTokenRequest: 1..=3, flexible 2 {
        /// The owners; null means all.
        owners: Option<Vec<DescribeDelegationTokenOwner>> [0.., nullable 0..],
    }

    /// A principal that owns tokens.
    pub struct DescribeDelegationTokenOwner {
        /// The principal's type, such as `User`.
        principal_type: Text [0..],
        principal_name: Text [0..],
    }

    pub struct DescribeDelegationTokenResponse: 1..=3, flexible 2 {
        error_code: ErrorCode [0..],
        tokens: Vec<DescribeDelegationTokenToken> [0..],
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
    }

    /// A delegation token.
    pub struct DescribeDelegationTokenToken {
        /// The principal's type, such as `User`.
        principal_type: Text [0..],
        principal_name: Text [0..],
        /// The type of the principal that requested the token.
        token_requester_principal_type: Text [3..],
        /// The name of the principal that requested the token.
        token_requester_principal_name: Text [3..],
        /// When it was created.
        issue_timestamp: Timestamp [0..],
        /// When it expires unless renewed.
        expiry_timestamp: Timestamp [0..],
        /// The time beyond which the token cannot be renewed.
        max_timestamp: Timestamp [0..],
        token_id: Text [0..],
        hmac: SecretBytes [0..],
        /// The principals that may renew it, in addition to the owner.
        renewers: Vec<DescribeDelegationTokenRenewer> [0..],
    }

    /// A principal that may renew.
    pub struct DescribeDelegationTokenRenewer {
        /// The principal's type, such as `User`.
        principal_type: Text [0..],
        principal_name: Text [0..],
    }
}

request!(
    DescribeDelegationToken,
    DescribeDelegationTokenRequest => DescribeDelegationTokenResponse
);
