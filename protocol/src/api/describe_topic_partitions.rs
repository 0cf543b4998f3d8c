//! DescribeTopicPartitions (75), version 0: topics and partitions, page by page (KIP-966).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, NodeId, PartitionIndex, Uuid};
use crate::message;

message! {
    /// Describes topics, one page at a time.
    pub struct DescribeTopicPartitionsRequest: 0..=0, flexible 0 {
        /// The topics; empty means all.
        topics: Vec<DescribeTopicPartitionsTopicRequest> [0..],
        /// The maximum number of partitions in the response.
        response_partition_limit: i32 [0.., default 2000],
        /// The start of the page; null for the first one.
        cursor: Option<DescribeTopicPartitionsCursor> [0.., nullable 0..],
    }

    pub struct DescribeTopicPartitionsTopicRequest {
        name: Text [0..],
    }

    /// The position between two pages.
    pub struct DescribeTopicPartitionsCursor {
        topic_name: Text [0..],
        partition_index: PartitionIndex [0..],
    }

    /// One page of topics.
    pub struct DescribeTopicPartitionsResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        topics: Vec<DescribeTopicPartitionsResponseTopic> [0..],
        /// The start of the next page; null after the last one.
        next_cursor: Option<DescribeTopicPartitionsResponseCursor> [0.., nullable 0..],
    }

    pub struct DescribeTopicPartitionsResponseTopic {
        error_code: ErrorCode [0..],
        name: Option<Text> [0.., nullable 0..],
        topic_id: Uuid [0..],
        /// Whether it is an internal topic.
        is_internal: bool [0..],
        partitions: Vec<DescribeTopicPartitionsResponsePartition> [0..],
        /// The operations that the caller is authorized to perform on the topic, as a bit field.
        topic_authorized_operations: i32 [0.., default i32::MIN],
    }

    /// The position between two pages.
    pub struct DescribeTopicPartitionsResponseCursor {
        topic_name: Text [0..],
        partition_index: PartitionIndex [0..],
    }

    pub struct DescribeTopicPartitionsResponsePartition {
        error_code: ErrorCode [0..],
        partition_index: PartitionIndex [0..],
        /// The node id of the leader, or −1 if there is none.
        leader_id: NodeId [0..],
        leader_epoch: LeaderEpoch [0.., default LeaderEpoch::NONE],
        /// All replicas.
        replica_nodes: Vec<NodeId> [0..],
        /// The in-sync replicas.
        isr_nodes: Vec<NodeId> [0..],
        /// Replicas outside of the ISR that still have every acknowledged record.
        eligible_leader_replicas: Option<Vec<NodeId>> [0.., nullable 0..],
        /// The last known eligible leader replicas.
        last_known_elr: Option<Vec<NodeId>> [0.., nullable 0..],
        /// The replicas that are offline.
        offline_replicas: Vec<NodeId> [0..],
    }
}

request!(
    DescribeTopicPartitions,
    DescribeTopicPartitionsRequest => DescribeTopicPartitionsResponse
);
