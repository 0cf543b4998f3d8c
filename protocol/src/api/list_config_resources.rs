//! ListConfigResources (74), versions 0–1: the resources that have a configuration.
//!
//! Version 0 lists only client metrics resources, version 1 every type (KIP-1142).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// Lists the resources that have configurations, by type.
    pub struct ListConfigResourcesRequest: 0..=1, flexible 0 {
        /// The types; empty means all.
        resource_types: Vec<i8> [1..],
    }

    pub struct ListConfigResourcesResponse: 0..=1, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        config_resources: Vec<ListConfigResourcesResource> [0..],
    }

    pub struct ListConfigResourcesResource {
        resource_name: Text [0..],
        /// The resource type: 2 topic, 4 broker, 8 broker logger, 16 client metrics, 32 group.
        resource_type: i8 [1.., default 16],
    }
}

request!(ListConfigResources, ListConfigResourcesRequest => ListConfigResourcesResponse);
