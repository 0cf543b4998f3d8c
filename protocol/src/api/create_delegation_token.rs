//! CreateDelegationToken (38), versions 1–3: creates a delegation token (KIP-48).
//!
//! Version 3 may create it for another owner.

use super::request;
use crate::codec::{SecretBytes, Text};
use crate::error_code::ErrorCode;
use crate::ids::Timestamp;
use crate::message;

message! {
    /// Creates a delegation token.
    pub struct CreateDelegationTokenRequest: 1..=3, flexible 2 {
        /// The owner's type; null for the caller.
        owner_principal_type: Option<Text> [3.., nullable 3..],
        /// The owner's name; null for the caller.
        owner_principal_name: Option<Text> [3.., nullable 3..],
        /// The principals that may renew it, in addition to the owner.
        renewers: Vec<CreateDelegationTokenRenewer> [0..],
        /// The maximum lifetime of the token in milliseconds, or −1 for the broker's limit.
        max_lifetime_ms: i64 [0..],
        /// Set by the node that forwards the request: how its client has authenticated.
        origin: Text [2.., tag 10000],
    }

    /// A principal that may renew.
    pub struct CreateDelegationTokenRenewer {
        /// The principal's type, such as `User`.
        principal_type: Text [0..],
        principal_name: Text [0..],
    }

    pub struct CreateDelegationTokenResponse: 1..=3, flexible 2 {
        error_code: ErrorCode [0..],
        /// The principal's type, such as `User`.
        principal_type: Text [0..],
        principal_name: Text [0..],
        /// The type of the principal that requested the token.
        token_requester_principal_type: Text [3..],
        /// The name of the principal that requested the token.
        token_requester_principal_name: Text [3..],
        /// When it was created.
        issue_timestamp_ms: Timestamp [0..],
        /// When it expires unless renewed.
        expiry_timestamp_ms: Timestamp [0..],
        /// The time beyond which the token cannot be renewed.
        max_timestamp_ms: Timestamp [0..],
        token_id: Text [0..],
        hmac: SecretBytes [0..],
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
    }
}

request!(CreateDelegationToken, CreateDelegationTokenRequest => CreateDelegationTokenResponse);
