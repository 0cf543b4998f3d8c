//! IncrementalAlterConfigs (44), versions 0–1: changes individual configuration entries of
//! resources (KIP-339).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// The changes.
    pub struct IncrementalAlterConfigsRequest: 0..=1, flexible 1 {
        resources: Vec<IncrementalAlterConfigsResource> [0..],
        /// Whether to validate without making changes.
        validate_only: bool [0..],
    }

    pub struct IncrementalAlterConfigsResource {
        /// The resource type: 2 topic, 4 broker, 8 broker logger, 16 client metrics, 32 group.
        resource_type: i8 [0..],
        resource_name: Text [0..],
        configs: Vec<IncrementalAlterConfigsConfig> [0..],
    }

    /// A configuration entry.
    pub struct IncrementalAlterConfigsConfig {
        /// The configuration key.
        name: Text [0..],
        /// 0 set, 1 delete, 2 append, 3 subtract.
        config_operation: i8 [0..],
        /// The value to set, append or subtract.
        value: Option<Text> [0.., nullable 0..],
    }

    pub struct IncrementalAlterConfigsResponse: 0..=1, flexible 1 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        responses: Vec<IncrementalAlterConfigsResourceResponse> [0..],
    }

    pub struct IncrementalAlterConfigsResourceResponse {
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        /// The resource type: 2 topic, 4 broker, 8 broker logger, 16 client metrics, 32 group.
        resource_type: i8 [0..],
        resource_name: Text [0..],
    }
}

request!(
    IncrementalAlterConfigs,
    IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse
);
