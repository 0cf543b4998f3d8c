//! UpdateFeatures (57), versions 0–2: changes the levels of cluster features (KIP-584).
//!
//! Version 1 can validate only, 2 has one error for the whole request.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// The new levels.
    pub struct UpdateFeaturesRequest: 0..=2, flexible 0 {
        /// How long to wait for the change to complete, in milliseconds.
        timeout_ms: i32 [0.., default 60_000],
        /// The new levels.
        feature_updates: Vec<UpdateFeaturesUpdate> [0..],
        /// Whether to validate without making changes.
        validate_only: bool [1..],
    }

    /// The new level of a feature.
    pub struct UpdateFeaturesUpdate {
        /// The feature name.
        feature: Text [0..],
        /// The new finalized level.
        max_version_level: i16 [0..],
        /// Whether the level may decrease; only in version 0.
        allow_downgrade: bool [0..=0],
        /// 1 upgrade only, 2 also a safe downgrade, 3 also a downgrade that loses metadata.
        upgrade_type: i8 [1.., default 1],
    }

    /// The result of the feature updates.
    pub struct UpdateFeaturesResponse: 0..=2, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        results: Vec<UpdateFeaturesResult> [0..=1],
    }

    pub struct UpdateFeaturesResult {
        /// The feature name.
        feature: Text [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
    }
}

request!(UpdateFeatures, UpdateFeaturesRequest => UpdateFeaturesResponse);
