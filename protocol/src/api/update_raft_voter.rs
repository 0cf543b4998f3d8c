//! UpdateRaftVoter (82), version 0: a voter reports its endpoints and versions (KIP-853).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, NodeId, Uuid};
use crate::message;

message! {
    pub struct UpdateRaftVoterRequest: 0..=0, flexible 0 {
        cluster_id: Option<Text> [0.., nullable 0..],
        /// The leader epoch that the client knows; −1 to skip the check.
        current_leader_epoch: LeaderEpoch [0..],
        voter_id: NodeId [0..],
        voter_directory_id: Uuid [0..],
        /// The node's listeners.
        listeners: Vec<UpdateRaftVoterListener> [0..],
        /// The levels that it supports.
        kraft_version_feature: UpdateRaftVoterKRaftVersionFeature [0..],
    }

    /// A named listener and its address.
    pub struct UpdateRaftVoterListener {
        name: Text [0..],
        host: Text [0..],
        port: u16 [0..],
    }

    /// The levels of `kraft.version` that a voter supports.
    pub struct UpdateRaftVoterKRaftVersionFeature {
        /// The lowest supported level.
        min_supported_version: i16 [0..],
        /// The highest supported level.
        max_supported_version: i16 [0..],
    }

    pub struct UpdateRaftVoterResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The leader and its epoch, if another broker leads the partition.
        current_leader: UpdateRaftVoterCurrentLeader [0.., tag 0],
    }

    /// A leader and its epoch.
    pub struct UpdateRaftVoterCurrentLeader {
        /// The node id of the leader, or −1 if there is none.
        leader_id: NodeId [0.., default NodeId::NONE],
        leader_epoch: LeaderEpoch [0.., default LeaderEpoch::NONE],
        host: Text [0..],
        port: i32 [0..],
    }
}

request!(UpdateRaftVoter, UpdateRaftVoterRequest => UpdateRaftVoterResponse);
