//! EndQuorumEpoch (54), versions 0–1: a leader of a quorum steps down (KIP-595).
//!
//! Version 1 added directory ids and the leader's endpoints.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, NodeId, PartitionIndex, Uuid};
use crate::message;

message! {
    /// The leader that resigns, its epoch and its preferred successors.
    pub struct EndQuorumEpochRequest: 0..=1, flexible 1 {
        cluster_id: Option<Text> [0.., nullable 0..],
        topics: Vec<EndQuorumEpochTopic> [0..],
        /// The leader's listeners.
        leader_endpoints: Vec<EndQuorumEpochLeaderEndpoint> [1..],
    }

    pub struct EndQuorumEpochTopic {
        topic_name: Text [0..],
        partitions: Vec<EndQuorumEpochPartition> [0..],
    }

    /// A named listener and its address.
    pub struct EndQuorumEpochLeaderEndpoint {
        /// The listener name.
        name: Text [1..],
        host: Text [1..],
        port: u16 [1..],
    }

    pub struct EndQuorumEpochPartition {
        partition_index: PartitionIndex [0..],
        /// The node id of the leader, or −1 if there is none.
        leader_id: NodeId [0..],
        leader_epoch: LeaderEpoch [0..],
        /// The preferred successors, best first.
        preferred_successors: Vec<NodeId> [0..=0],
        /// The preferred successors, best first.
        preferred_candidates: Vec<EndQuorumEpochCandidate> [1..],
    }

    /// A preferred successor.
    pub struct EndQuorumEpochCandidate {
        candidate_id: NodeId [1..],
        candidate_directory_id: Uuid [1..],
    }

    /// A voter's response to the leader's resignation.
    pub struct EndQuorumEpochResponse: 0..=1, flexible 1 {
        error_code: ErrorCode [0..],
        topics: Vec<EndQuorumEpochTopicResponse> [0..],
        /// The addresses of the leaders in this response.
        node_endpoints: Vec<EndQuorumEpochNodeEndpoint> [1.., tag 0],
    }

    pub struct EndQuorumEpochTopicResponse {
        topic_name: Text [0..],
        partitions: Vec<EndQuorumEpochPartitionResponse> [0..],
    }

    /// The address of a node.
    pub struct EndQuorumEpochNodeEndpoint {
        node_id: NodeId [1..],
        host: Text [1..],
        port: u16 [1..],
    }

    pub struct EndQuorumEpochPartitionResponse {
        partition_index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The node id of the leader, or −1 if there is none.
        leader_id: NodeId [0..],
        leader_epoch: LeaderEpoch [0..],
    }
}

request!(EndQuorumEpoch, EndQuorumEpochRequest => EndQuorumEpochResponse);
