//! DescribeUserScramCredentials (50), version 0: which SCRAM credentials users have (KIP-554).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::Timestamp;
use crate::message;

message! {
    pub struct DescribeUserScramCredentialsRequest: 0..=0, flexible 0 {
        /// The users; null or empty means all.
        users: Option<Vec<DescribeUserScramCredentialsUser>> [0.., nullable 0..],
    }

    pub struct DescribeUserScramCredentialsUser {
        name: Text [0..],
    }

    /// The credentials, without their secrets.
    pub struct DescribeUserScramCredentialsResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        results: Vec<DescribeUserScramCredentialsResult> [0..],
    }

    pub struct DescribeUserScramCredentialsResult {
        user: Text [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        credential_infos: Vec<DescribeUserScramCredentialsCredential> [0..],
    }

    pub struct DescribeUserScramCredentialsCredential {
        /// The SCRAM mechanism: 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.
        mechanism: i8 [0..],
        /// The number of hash iterations.
        iterations: i32 [0..],
        /// Until when the user's previous password is valid too; −1 if it is not. Only Milena has
        /// this field.
        old_password_expires_at: Timestamp [0.., tag 10000, default Timestamp::NONE],
    }
}

request!(
    DescribeUserScramCredentials,
    DescribeUserScramCredentialsRequest => DescribeUserScramCredentialsResponse
);
