//! AlterConfigs (33), versions 0–2: replaces the whole dynamic configuration of resources.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// The new configurations.
    pub struct AlterConfigsRequest: 0..=2, flexible 2 {
        resources: Vec<AlterConfigsResource> [0..],
        /// Whether to validate without making changes.
        validate_only: bool [0..],
    }

    pub struct AlterConfigsResource {
        /// The resource type: 2 topic, 4 broker, 8 broker logger, 16 client metrics, 32 group.
        resource_type: i8 [0..],
        resource_name: Text [0..],
        configs: Vec<AlterConfigsConfig> [0..],
    }

    /// A configuration entry.
    pub struct AlterConfigsConfig {
        /// The configuration key.
        name: Text [0..],
        value: Option<Text> [0.., nullable 0..],
    }

    pub struct AlterConfigsResponse: 0..=2, flexible 2 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        responses: Vec<AlterConfigsResourceResponse> [0..],
    }

    pub struct AlterConfigsResourceResponse {
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        /// The resource type: 2 topic, 4 broker, 8 broker logger, 16 client metrics, 32 group.
        resource_type: i8 [0..],
        resource_name: Text [0..],
    }
}

request!(AlterConfigs, AlterConfigsRequest => AlterConfigsResponse);
