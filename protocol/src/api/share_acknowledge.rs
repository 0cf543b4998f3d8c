//! ShareAcknowledge (79), versions 1–2: acknowledges records of a share group (KIP-932).
//!
//! Version 2 can renew locks.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};
use crate::message;

message! {
    /// The acknowledgements.
    pub struct ShareAcknowledgeRequest: 1..=2, flexible 0 {
        group_id: Option<Text> [0.., nullable 0..],
        member_id: Option<Text> [0.., nullable 0..],
        /// The number of this request in the session; 0 opens a session, −1 ends it.
        share_session_epoch: i32 [0..],
        /// Whether locks are renewed too.
        is_renew_ack: bool [2..],
        topics: Vec<ShareAcknowledgeTopic> [0..],
    }

    pub struct ShareAcknowledgeTopic {
        topic_id: Uuid [0..],
        partitions: Vec<ShareAcknowledgePartition> [0..],
    }

    pub struct ShareAcknowledgePartition {
        partition_index: PartitionIndex [0..],
        /// Acknowledgements of records delivered earlier.
        acknowledgement_batches: Vec<ShareAcknowledgeBatch> [0..],
    }

    /// A range of records.
    pub struct ShareAcknowledgeBatch {
        first_offset: Offset [0..],
        /// The last offset, inclusive.
        last_offset: Offset [0..],
        /// One for all offsets or one per offset: 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
        acknowledge_types: Vec<i8> [0..],
    }

    pub struct ShareAcknowledgeResponse: 1..=2, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        /// Milliseconds for which acquired records stay locked.
        acquisition_lock_timeout_ms: i32 [2..],
        responses: Vec<ShareAcknowledgeTopicResponse> [0..],
        /// The addresses of the leaders in this response.
        node_endpoints: Vec<ShareAcknowledgeNodeEndpoint> [0..],
    }

    pub struct ShareAcknowledgeTopicResponse {
        topic_id: Uuid [0..],
        partitions: Vec<ShareAcknowledgePartitionResponse> [0..],
    }

    /// The address of a node.
    pub struct ShareAcknowledgeNodeEndpoint {
        node_id: NodeId [0..],
        host: Text [0..],
        port: i32 [0..],
        rack: Option<Text> [0.., nullable 0..],
    }

    pub struct ShareAcknowledgePartitionResponse {
        partition_index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        /// The leader and its epoch, if another broker leads the partition.
        current_leader: ShareAcknowledgeCurrentLeader [0..],
    }

    /// A leader and its epoch.
    pub struct ShareAcknowledgeCurrentLeader {
        /// The node id of the leader, or −1 if there is none.
        leader_id: NodeId [0..],
        leader_epoch: LeaderEpoch [0..],
    }
}

request!(ShareAcknowledge, ShareAcknowledgeRequest => ShareAcknowledgeResponse);
