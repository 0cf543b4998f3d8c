//! BeginQuorumEpoch (53), versions 0–1: a new leader of a quorum announces itself (KIP-595).
//!
//! Version 1 added directory ids and the leader's endpoints.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, NodeId, PartitionIndex, Uuid};
use crate::message;

message! {
    /// The leader and its epoch.
    pub struct BeginQuorumEpochRequest: 0..=1, flexible 1 {
        cluster_id: Option<Text> [0.., nullable 0..],
        voter_id: NodeId [1.., default NodeId::NONE],
        topics: Vec<BeginQuorumEpochTopic> [0..],
        /// The leader's listeners.
        leader_endpoints: Vec<BeginQuorumEpochLeaderEndpoint> [1..],
    }

    pub struct BeginQuorumEpochTopic {
        topic_name: Text [0..],
        partitions: Vec<BeginQuorumEpochPartition> [0..],
    }

    /// A named listener and its address.
    pub struct BeginQuorumEpochLeaderEndpoint {
        /// The listener name.
        name: Text [1..],
        host: Text [1..],
        port: u16 [1..],
    }

    pub struct BeginQuorumEpochPartition {
        partition_index: PartitionIndex [0..],
        voter_directory_id: Uuid [1..],
        /// The node id of the leader, or −1 if there is none.
        leader_id: NodeId [0..],
        leader_epoch: LeaderEpoch [0..],
    }

    /// A voter's response to a new leader.
    pub struct BeginQuorumEpochResponse: 0..=1, flexible 1 {
        error_code: ErrorCode [0..],
        topics: Vec<BeginQuorumEpochTopicResponse> [0..],
        /// The addresses of the leaders in this response.
        node_endpoints: Vec<BeginQuorumEpochNodeEndpoint> [1.., tag 0],
    }

    pub struct BeginQuorumEpochTopicResponse {
        topic_name: Text [0..],
        partitions: Vec<BeginQuorumEpochPartitionResponse> [0..],
    }

    /// The address of a node.
    pub struct BeginQuorumEpochNodeEndpoint {
        node_id: NodeId [1..],
        host: Text [1..],
        port: u16 [1..],
    }

    pub struct BeginQuorumEpochPartitionResponse {
        partition_index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The node id of the leader, or −1 if there is none.
        leader_id: NodeId [0..],
        leader_epoch: LeaderEpoch [0..],
    }
}

request!(BeginQuorumEpoch, BeginQuorumEpochRequest => BeginQuorumEpochResponse);
