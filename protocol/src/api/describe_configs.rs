//! DescribeConfigs (32), versions 1–4: the configuration of topics, brokers and other resources.
//!
//! Version 1 added synonyms, 3 types and documentation.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// Describes configurations.
    pub struct DescribeConfigsRequest: 1..=4, flexible 4 {
        resources: Vec<DescribeConfigsResource> [0..],
        /// Whether to include all sources that have a value.
        include_synonyms: bool [1..],
        /// Whether to include documentation.
        include_documentation: bool [3..],
    }

    pub struct DescribeConfigsResource {
        /// The resource type: 2 topic, 4 broker, 8 broker logger, 16 client metrics, 32 group.
        resource_type: i8 [0..],
        resource_name: Text [0..],
        /// The requested names; null means all.
        configuration_keys: Option<Vec<Text>> [0.., nullable 0..],
    }

    /// The configurations.
    pub struct DescribeConfigsResponse: 1..=4, flexible 4 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        results: Vec<DescribeConfigsResult> [0..],
    }

    /// A resource and its configuration.
    pub struct DescribeConfigsResult {
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        /// The resource type: 2 topic, 4 broker, 8 broker logger, 16 client metrics, 32 group.
        resource_type: i8 [0..],
        resource_name: Text [0..],
        configs: Vec<DescribeConfigsConfig> [0..],
    }

    /// A configuration entry.
    pub struct DescribeConfigsConfig {
        /// The configuration key.
        name: Text [0..],
        /// The value; null for a secret.
        value: Option<Text> [0.., nullable 0..],
        /// Whether the value cannot be changed at runtime.
        read_only: bool [0..],
        /// Where the value is set, as a code of Kafka's `ConfigSource`.
        config_source: i8 [1.., default -1],
        /// Whether the value is secret and left out.
        is_sensitive: bool [0..],
        /// Every source that has a value, the effective one first.
        synonyms: Vec<DescribeConfigsSynonym> [1..],
        /// The data type, as a code of Kafka's `ConfigType`.
        config_type: i8 [3..],
        /// The documentation of the entry.
        documentation: Option<Text> [3.., nullable 0..],
    }

    /// A source that has a value.
    pub struct DescribeConfigsSynonym {
        /// The configuration key.
        name: Text [1..],
        /// The value; null for a secret.
        value: Option<Text> [1.., nullable 0..],
        /// Where the value is set, as a code of Kafka's `ConfigSource`.
        source: i8 [1..],
    }
}

request!(DescribeConfigs, DescribeConfigsRequest => DescribeConfigsResponse);
