//! Records about ACLs, SCRAM credentials and delegation tokens.

use crate::codec::{SecretBytes, Text};
use crate::ids::{Timestamp, Uuid};
use crate::message;

message! {
    /// Adds an access control entry.
    pub struct AccessControlEntryRecord: 0..=0, flexible 0 {
        id: Uuid [0..],
        /// The `AclResourceType` code.
        resource_type: i8 [0..],
        resource_name: Text [0..],
        /// The pattern's type: 3 literal, 4 prefixed.
        pattern_type: i8 [0..],
        /// The principal, such as `User:alice`.
        principal: Text [0..],
        /// The client host that the ACL applies to, or `*` for all hosts.
        host: Text [0..],
        /// The `AclOperation` code.
        operation: i8 [0..],
        /// 2 deny, 3 allow; in filters 1 any.
        permission_type: i8 [0..],
    }

    /// Removes an access control entry.
    pub struct RemoveAccessControlEntryRecord: 0..=0, flexible 0 {
        id: Uuid [0..],
    }

    /// Sets a user's SCRAM credential.
    pub struct UserScramCredentialRecord: 0..=0, flexible 0 {
        name: Text [0..],
        /// The SCRAM mechanism: 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.
        mechanism: i8 [0..],
        salt: SecretBytes [0..],
        stored_key: SecretBytes [0..],
        server_key: SecretBytes [0..],
        /// The number of hash iterations.
        iterations: i32 [0..],
    }

    /// Removes a user's SCRAM credential.
    pub struct RemoveUserScramCredentialRecord: 0..=0, flexible 0 {
        name: Text [0..],
        /// The SCRAM mechanism: 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.
        mechanism: i8 [0..],
    }

    /// Creates or renews a delegation token.
    pub struct DelegationTokenRecord: 0..=0, flexible 0 {
        /// The principal that owns the token.
        owner: Text [0..],
        /// The principal that requested the token.
        requester: Text [0..],
        /// The principals that may renew it, in addition to the owner.
        renewers: Vec<Text> [0..],
        /// When it was created.
        issue_timestamp: Timestamp [0..],
        /// The time beyond which the token cannot be renewed.
        max_timestamp: Timestamp [0..],
        /// When it expires.
        expiration_timestamp: Timestamp [0..],
        token_id: Text [0..],
        /// How the requester had authenticated, in JSON; empty if that is unknown. Apache Kafka
        /// skips this field.
        origin: Text [0.., tag 10000],
    }

    /// Removes a delegation token.
    pub struct RemoveDelegationTokenRecord: 0..=0, flexible 0 {
        token_id: Text [0..],
    }
}
