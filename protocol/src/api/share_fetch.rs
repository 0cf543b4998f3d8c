//! ShareFetch (78), versions 1–2: record batches for a share group, acquired for one member
//! (KIP-932).
//!
//! Version 2 added acquisition modes and the renewal of locks.

use super::request;
use crate::codec::{Records, Text};
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};
use crate::message;

message! {
    /// Fetches records of a share group, and acknowledges earlier ones.
    pub struct ShareFetchRequest: 1..=2, flexible 0 {
        group_id: Option<Text> [0.., nullable 0..],
        member_id: Option<Text> [0.., nullable 0..],
        /// The number of this request in the session; 0 opens a session, −1 ends it.
        share_session_epoch: i32 [0..],
        /// The maximum time to wait for `min_bytes`, in milliseconds.
        max_wait_ms: i32 [0..],
        /// The minimum number of bytes to accumulate before responding.
        min_bytes: i32 [0..],
        /// The maximum response size in bytes.
        max_bytes: i32 [0.., default i32::MAX],
        /// The maximum number of records to acquire.
        max_records: i32 [1..],
        /// The largest number of records in one acquired batch.
        batch_size: i32 [1..],
        /// 0 whole batches, 1 never more than `max_records`.
        share_acquire_mode: i8 [2..],
        /// Whether locks are renewed too.
        is_renew_ack: bool [2..],
        topics: Vec<ShareFetchTopic> [0..],
        /// Partitions to drop from the session.
        forgotten_topics_data: Vec<ShareFetchForgottenTopic> [0..],
    }

    pub struct ShareFetchTopic {
        topic_id: Uuid [0..],
        partitions: Vec<ShareFetchPartition> [0..],
    }

    /// A topic that leaves the session.
    pub struct ShareFetchForgottenTopic {
        topic_id: Uuid [0..],
        partitions: Vec<PartitionIndex> [0..],
    }

    pub struct ShareFetchPartition {
        partition_index: PartitionIndex [0..],
        /// The maximum number of bytes to return for this partition.
        partition_max_bytes: i32 [0..=0],
        /// Acknowledgements of records delivered earlier.
        acknowledgement_batches: Vec<ShareFetchAcknowledgementBatch> [0..],
    }

    /// A range of records.
    pub struct ShareFetchAcknowledgementBatch {
        first_offset: Offset [0..],
        /// The last offset, inclusive.
        last_offset: Offset [0..],
        /// One for all offsets or one per offset: 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
        acknowledge_types: Vec<i8> [0..],
    }

    /// Record batches, and the records that the member has acquired.
    pub struct ShareFetchResponse: 1..=2, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        /// Milliseconds for which acquired records stay locked.
        acquisition_lock_timeout_ms: i32 [1..],
        responses: Vec<ShareFetchTopicResponse> [0..],
        /// The addresses of the leaders in this response.
        node_endpoints: Vec<ShareFetchNodeEndpoint> [0..],
    }

    pub struct ShareFetchTopicResponse {
        topic_id: Uuid [0..],
        partitions: Vec<ShareFetchPartitionResponse> [0..],
    }

    /// The address of a node.
    pub struct ShareFetchNodeEndpoint {
        node_id: NodeId [0..],
        host: Text [0..],
        port: i32 [0..],
        rack: Option<Text> [0.., nullable 0..],
    }

    pub struct ShareFetchPartitionResponse {
        partition_index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        /// The error of the acknowledgement, or NONE.
        acknowledge_error_code: ErrorCode [0..],
        /// The error message of the acknowledgement, or null.
        acknowledge_error_message: Option<Text> [0.., nullable 0..],
        /// The leader and its epoch, if another broker leads the partition.
        current_leader: ShareFetchCurrentLeader [0..],
        /// The record batches.
        records: Option<Records> [0.., nullable 0..=0],
        /// Ranges that the member has acquired.
        acquired_records: Vec<ShareFetchAcquiredRecords> [0..],
    }

    /// A leader and its epoch.
    pub struct ShareFetchCurrentLeader {
        /// The node id of the leader, or −1 if there is none.
        leader_id: NodeId [0..],
        leader_epoch: LeaderEpoch [0..],
    }

    /// A range of records that was acquired.
    pub struct ShareFetchAcquiredRecords {
        first_offset: Offset [0..],
        /// The last offset, inclusive.
        last_offset: Offset [0..],
        /// The number of delivery attempts.
        delivery_count: i16 [0..],
    }
}

request!(ShareFetch, ShareFetchRequest => ShareFetchResponse);
