//! AlterUserScramCredentials (51), version 0: sets and removes SCRAM credentials (KIP-554).

use super::request;
use crate::codec::{SecretBytes, Text};
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// The changes.
    pub struct AlterUserScramCredentialsRequest: 0..=0, flexible 0 {
        /// Credentials to remove.
        deletions: Vec<AlterUserScramCredentialsDeletion> [0..],
        /// Credentials to set.
        upsertions: Vec<AlterUserScramCredentialsUpsertion> [0..],
    }

    /// A credential to remove.
    pub struct AlterUserScramCredentialsDeletion {
        name: Text [0..],
        /// The SCRAM mechanism: 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.
        mechanism: i8 [0..],
    }

    /// A credential to set.
    pub struct AlterUserScramCredentialsUpsertion {
        name: Text [0..],
        /// The SCRAM mechanism: 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.
        mechanism: i8 [0..],
        /// The number of hash iterations.
        iterations: i32 [0..],
        salt: SecretBytes [0..],
        /// The password, salted and hashed.
        salted_password: SecretBytes [0..],
    }

    pub struct AlterUserScramCredentialsResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        /// One per user.
        results: Vec<AlterUserScramCredentialsResult> [0..],
    }

    pub struct AlterUserScramCredentialsResult {
        user: Text [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
    }
}

request!(
    AlterUserScramCredentials,
    AlterUserScramCredentialsRequest => AlterUserScramCredentialsResponse
);
