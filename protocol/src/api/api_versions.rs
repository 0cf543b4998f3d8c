//! ApiVersions (18), versions 0–5: the APIs that the broker serves; the first request of every
//! client.
//!
//! Version 3 adds the client's name and the features; version 4 lets a feature's minimum be 0;
//! version 5 identifies the node that the client expects to reach (KIP-1242).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::NodeId;
use crate::message;

message! {
    /// Requests the APIs and versions that the broker serves.
    pub struct ApiVersionsRequest: 0..=5, flexible 3 {
        /// The client's software, such as `apache-kafka-java`.
        client_software_name: Text [3..],
        client_software_version: Text [3..],
        /// The cluster id that the client expects, or null if unknown.
        cluster_id: Option<Text> [5.., nullable 5..],
        /// The node id that the client expects, or −1 if unknown.
        node_id: NodeId [5.., default NodeId::NONE],
    }

    /// The served APIs, the supported features and the finalized levels.
    pub struct ApiVersionsResponse: 0..=5, flexible 3 {
        /// UNSUPPORTED_VERSION, INVALID_REQUEST, REBOOTSTRAP_REQUIRED or none.
        error_code: ErrorCode [0..],
        /// Every API that this listener serves.
        api_keys: Vec<ApiVersion> [0..],
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [1..],
        /// The features that the broker supports.
        supported_features: Vec<SupportedFeature> [3.., tag 0],
        /// The metadata offset at which the finalized features were read, or −1 if unknown.
        finalized_features_epoch: i64 [3.., tag 1, default -1],
        /// Features in use in the whole cluster.
        finalized_features: Vec<FinalizedFeature> [3.., tag 2],
        /// Whether a migration from ZooKeeper may continue; always false.
        zk_migration_ready: bool [3.., tag 3],
    }

    /// The versions of one API.
    pub struct ApiVersion {
        api_key: i16 [0..],
        /// The lowest version.
        min_version: i16 [0..],
        /// The highest version.
        max_version: i16 [0..],
    }

    /// The levels of one feature that the broker supports.
    pub struct SupportedFeature {
        /// Its name, such as `metadata.version`.
        name: Text [3..],
        /// The lowest level.
        min_version: i16 [3..],
        /// The highest level.
        max_version: i16 [3..],
    }

    /// The level of one feature in the cluster.
    pub struct FinalizedFeature {
        name: Text [3..],
        /// The highest level in use.
        max_version_level: i16 [3..],
        /// The lowest level in use.
        min_version_level: i16 [3..],
    }
}

request!(ApiVersions, ApiVersionsRequest => ApiVersionsResponse);
