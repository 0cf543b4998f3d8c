//! AlterClientQuotas (49), versions 0–1: sets and removes quotas (KIP-546).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// The changes.
    pub struct AlterClientQuotasRequest: 0..=1, flexible 1 {
        entries: Vec<AlterClientQuotasEntry> [0..],
        /// Whether to validate without making changes.
        validate_only: bool [0..],
    }

    /// An entity and its quotas.
    pub struct AlterClientQuotasEntry {
        /// The components that identify the entity, such as a user and a client id.
        entity: Vec<AlterClientQuotasEntity> [0..],
        /// The changes.
        ops: Vec<AlterClientQuotasOp> [0..],
    }

    /// One component of an entity, such as the user.
    pub struct AlterClientQuotasEntity {
        /// The type, such as `user`, `client-id` or `ip`.
        entity_type: Text [0..],
        /// The name; null means the default of this type.
        entity_name: Option<Text> [0.., nullable 0..],
    }

    /// A change of one quota.
    pub struct AlterClientQuotasOp {
        /// The quota key, such as `producer_byte_rate`.
        key: Text [0..],
        value: f64 [0..],
        /// Whether to remove the quota instead of setting it.
        remove: bool [0..],
    }

    pub struct AlterClientQuotasResponse: 0..=1, flexible 1 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        entries: Vec<AlterClientQuotasEntryResponse> [0..],
    }

    pub struct AlterClientQuotasEntryResponse {
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        /// The components that identify the entity, such as a user and a client id.
        entity: Vec<AlterClientQuotasEntityResponse> [0..],
    }

    /// One component of an entity, such as the user.
    pub struct AlterClientQuotasEntityResponse {
        /// The type, such as `user`, `client-id` or `ip`.
        entity_type: Text [0..],
        /// The name; null means the default of this type.
        entity_name: Option<Text> [0.., nullable 0..],
    }
}

request!(AlterClientQuotas, AlterClientQuotasRequest => AlterClientQuotasResponse);
