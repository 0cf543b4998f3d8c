//! CreateTopics (19), versions 2–7: creates topics.
//!
//! Version 4 allows defaults for the partition count and replication factor, 5 returns the
//! configuration, 7 the topic id.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, PartitionIndex, Uuid};
use crate::message;

message! {
    /// Topics to create.
    pub struct CreateTopicsRequest: 2..=7, flexible 5 {
        topics: Vec<CreateTopicsTopic> [0..],
        /// How long to wait for the change to complete, in milliseconds.
        timeout_ms: i32 [0.., default 60_000],
        /// Whether to validate without making changes.
        validate_only: bool [1..],
    }

    pub struct CreateTopicsTopic {
        name: Text [0..],
        /// The number of partitions; −1 for the default or if `assignments` is set.
        num_partitions: i32 [0..],
        /// The replication factor; −1 for the default or if `assignments` is set.
        replication_factor: i16 [0..],
        /// Which brokers get the replicas; empty leaves it to the controller.
        assignments: Vec<CreateTopicsReplicaAssignment> [0..],
        configs: Vec<CreateTopicsConfig> [0..],
    }

    /// The replicas of one new partition.
    pub struct CreateTopicsReplicaAssignment {
        partition_index: PartitionIndex [0..],
        /// The brokers that get a replica, the preferred leader first.
        broker_ids: Vec<NodeId> [0..],
    }

    /// A configuration entry.
    pub struct CreateTopicsConfig {
        name: Text [0..],
        value: Option<Text> [0.., nullable 0..],
    }

    pub struct CreateTopicsResponse: 2..=7, flexible 5 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [2..],
        topics: Vec<CreateTopicsTopicResult> [0..],
    }

    /// The result for a topic.
    pub struct CreateTopicsTopicResult {
        name: Text [0..],
        topic_id: Uuid [7..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [1.., nullable 0..],
        /// Why the configuration is left out, or NONE.
        topic_config_error_code: ErrorCode [5.., tag 0],
        /// The number of partitions, or −1 if the caller is not authorized to see it.
        num_partitions: i32 [5.., default -1],
        /// The replication factor, or −1 if the caller is not authorized to see it.
        replication_factor: i16 [5.., default -1],
        /// The configuration of the new topic, or null if the caller is not authorized to see it.
        configs: Option<Vec<CreateTopicsConfigResult>> [5.., nullable 5..],
    }

    /// A configuration entry of the new topic.
    pub struct CreateTopicsConfigResult {
        /// The configuration key.
        name: Text [5..],
        value: Option<Text> [5.., nullable 5..],
        /// Whether the value cannot be changed at runtime.
        read_only: bool [5..],
        /// Where the value is set, as a code of Kafka's `ConfigSource`.
        config_source: i8 [5.., default -1],
        /// Whether the value is secret and left out.
        is_sensitive: bool [5..],
    }
}

request!(CreateTopics, CreateTopicsRequest => CreateTopicsResponse);
