//! GetTelemetrySubscriptions (71), version 0: which metrics the broker wants from a client
//! (KIP-714).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::Uuid;
use crate::message;

message! {
    /// The client.
    pub struct GetTelemetrySubscriptionsRequest: 0..=0, flexible 0 {
        client_instance_id: Uuid [0..],
    }

    /// The metrics to push, and the interval.
    pub struct GetTelemetrySubscriptionsResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        client_instance_id: Uuid [0..],
        /// The id of the subscription; changes with the requested metrics.
        subscription_id: i32 [0..],
        /// The codecs that the broker accepts, in order of preference.
        accepted_compression_types: Vec<i8> [0..],
        /// Milliseconds between two pushes.
        push_interval_ms: i32 [0..],
        /// The maximum size of a push, in bytes.
        telemetry_max_bytes: i32 [0..],
        /// Whether counters are sent as deltas rather than cumulative values.
        delta_temporality: bool [0..],
        /// Name prefixes of the requested metrics; one empty string means all.
        requested_metrics: Vec<Text> [0..],
    }
}

request!(
    GetTelemetrySubscriptions,
    GetTelemetrySubscriptionsRequest => GetTelemetrySubscriptionsResponse
);
