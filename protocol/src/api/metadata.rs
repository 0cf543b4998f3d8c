//! Metadata (3), versions 0–13: brokers, topics, partitions and their leaders.
//!
//! Version 0 requests all topics with an empty array, later ones with null. Version 4 lets the
//! client forbid auto-creation, 10 returns topic ids, 12 accepts topic ids in the request, 13 has a
//! top-level error.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, NodeId, PartitionIndex, Uuid};
use crate::message;

message! {
    /// Requests the brokers, and the partitions and leaders of topics.
    pub struct MetadataRequest: 0..=13, flexible 9 {
        /// The topics. Null means all from version 1 on; in version 0, an empty list does.
        topics: Option<Vec<MetadataRequestTopic>> [0.., nullable 1..],
        /// Whether unknown topics may be created.
        allow_auto_topic_creation: bool [4.., default true],
        /// Whether to include the operations that the caller is authorized to perform on the
        /// cluster.
        include_cluster_authorized_operations: bool [8..=10],
        /// Whether to include the operations that the caller is authorized to perform on each
        /// topic.
        include_topic_authorized_operations: bool [8..],
    }

    /// A topic by name, or from version 12 on by id.
    pub struct MetadataRequestTopic {
        /// The topic id, or zero if the topic is requested by name.
        topic_id: Uuid [10..],
        /// The topic name, or null if the topic is requested by id.
        name: Option<Text> [0.., nullable 10..],
    }

    /// Brokers and topics.
    pub struct MetadataResponse: 0..=13, flexible 9 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [3..],
        /// Live brokers that the caller's listener can reach.
        brokers: Vec<MetadataBroker> [0..],
        cluster_id: Option<Text> [2.., nullable 2.., default None],
        /// A live broker that takes administrative requests, or −1 if there is none.
        controller_id: NodeId [1.., default NodeId::NONE],
        /// The requested topics.
        topics: Vec<MetadataTopic> [0..],
        /// The operations that the caller is authorized to perform on the cluster, as a bit field.
        cluster_authorized_operations: i32 [8..=10, default i32::MIN],
        /// The top-level error, or NONE.
        error_code: ErrorCode [13..],
    }

    /// A broker and the address advertised to the caller.
    pub struct MetadataBroker {
        node_id: NodeId [0..],
        host: Text [0..],
        port: i32 [0..],
        rack: Option<Text> [1.., nullable 1.., default None],
    }

    pub struct MetadataTopic {
        error_code: ErrorCode [0..],
        /// The topic name, or null if an unknown topic id was requested.
        name: Option<Text> [0.., nullable 12..],
        topic_id: Uuid [10..],
        /// Whether it is an internal topic.
        is_internal: bool [1..],
        partitions: Vec<MetadataPartition> [0..],
        /// The operations that the caller is authorized to perform on it, as a bit field.
        topic_authorized_operations: i32 [8.., default i32::MIN],
    }

    pub struct MetadataPartition {
        error_code: ErrorCode [0..],
        partition_index: PartitionIndex [0..],
        /// The node id of the leader, or −1 if there is none.
        leader_id: NodeId [0..],
        leader_epoch: LeaderEpoch [7.., default LeaderEpoch::NONE],
        /// All replicas.
        replica_nodes: Vec<NodeId> [0..],
        /// The in-sync replicas.
        isr_nodes: Vec<NodeId> [0..],
        /// The replicas that are offline.
        offline_replicas: Vec<NodeId> [5..],
    }
}

request!(Metadata, MetadataRequest => MetadataResponse);
