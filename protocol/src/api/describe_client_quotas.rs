//! DescribeClientQuotas (48), versions 0–1: the quotas that match a filter (KIP-546).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// The filter.
    pub struct DescribeClientQuotasRequest: 0..=1, flexible 1 {
        /// The conditions, which must all match.
        components: Vec<DescribeClientQuotasComponent> [0..],
        /// Whether to leave out entities with additional components.
        strict: bool [0..],
    }

    /// A condition for one component of an entity.
    pub struct DescribeClientQuotasComponent {
        /// The type, such as `user`, `client-id` or `ip`.
        entity_type: Text [0..],
        /// 0 this name, 1 the default, 2 any name.
        match_type: i8 [0..],
        /// The name to match, if the match type needs one.
        match_value: Option<Text> [0.., nullable 0..],
    }

    pub struct DescribeClientQuotasResponse: 0..=1, flexible 1 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        entries: Option<Vec<DescribeClientQuotasEntry>> [0.., nullable 0..],
    }

    /// An entity and its quotas.
    pub struct DescribeClientQuotasEntry {
        /// The components that identify the entity, such as a user and a client id.
        entity: Vec<DescribeClientQuotasEntity> [0..],
        values: Vec<DescribeClientQuotasValue> [0..],
    }

    /// One component of an entity, such as the user.
    pub struct DescribeClientQuotasEntity {
        /// The type, such as `user`, `client-id` or `ip`.
        entity_type: Text [0..],
        /// The name; null means the default of this type.
        entity_name: Option<Text> [0.., nullable 0..],
    }

    pub struct DescribeClientQuotasValue {
        /// The quota key, such as `producer_byte_rate`.
        key: Text [0..],
        value: f64 [0..],
    }
}

request!(DescribeClientQuotas, DescribeClientQuotasRequest => DescribeClientQuotasResponse);
