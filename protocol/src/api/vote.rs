//! Vote (52), versions 0–2: requests votes from the voters of a quorum (KIP-595).
//!
//! Version 1 added directory ids, 2 pre-votes (KIP-996).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};
use crate::message;

message! {
    /// A candidate's request for a vote.
    pub struct VoteRequest: 0..=2, flexible 0 {
        cluster_id: Option<Text> [0.., nullable 0..],
        voter_id: NodeId [1.., default NodeId::NONE],
        topics: Vec<VoteTopic> [0..],
    }

    pub struct VoteTopic {
        topic_name: Text [0..],
        partitions: Vec<VotePartition> [0..],
    }

    pub struct VotePartition {
        partition_index: PartitionIndex [0..],
        /// The epoch of the candidate.
        replica_epoch: LeaderEpoch [0..],
        /// The node id of the candidate.
        replica_id: NodeId [0..],
        /// The directory id of the candidate.
        replica_directory_id: Uuid [1..],
        voter_directory_id: Uuid [1..],
        /// The epoch of the last record of the candidate's log.
        last_offset_epoch: LeaderEpoch [0..],
        /// The end offset of the candidate's log.
        last_offset: Offset [0..],
        /// Whether this is a pre-vote, which does not change the epoch.
        pre_vote: bool [2..],
    }

    /// Whether the vote is granted.
    pub struct VoteResponse: 0..=2, flexible 0 {
        error_code: ErrorCode [0..],
        topics: Vec<VoteTopicResponse> [0..],
        /// The addresses of the leaders in this response.
        node_endpoints: Vec<VoteNodeEndpoint> [1.., tag 0],
    }

    pub struct VoteTopicResponse {
        topic_name: Text [0..],
        partitions: Vec<VotePartitionResponse> [0..],
    }

    /// The address of a node.
    pub struct VoteNodeEndpoint {
        node_id: NodeId [1..],
        host: Text [1..],
        port: u16 [1..],
    }

    pub struct VotePartitionResponse {
        partition_index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The node id of the leader, or −1 if there is none.
        leader_id: NodeId [0..],
        leader_epoch: LeaderEpoch [0..],
        vote_granted: bool [0..],
    }
}

request!(Vote, VoteRequest => VoteResponse);
