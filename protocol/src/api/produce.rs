//! Produce (0), versions 3–13: record batches for partitions, acknowledged according to `acks`.
//!
//! Version 3 added transactional ids and record batches of format 2, 7 zstd, 8 per-record errors,
//! 10 returns the new leader, 12 adds a partition to its transaction implicitly, 13 names topics by
//! id.

use super::request;
use crate::codec::specialized::specialized;
use crate::codec::{Records, Text};
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, Uuid};
use crate::message;

message! {
    /// Record batches to append.
    pub struct ProduceRequest: 3..=13, flexible 9, codec specialized {
        /// The transactional id; null outside transactions.
        transactional_id: Option<Text> [3.., nullable 3..],
        /// The required acknowledgements: 0 none, 1 the leader, −1 all in-sync replicas.
        acks: i16 [0..],
        /// Milliseconds to wait for replicas.
        timeout_ms: i32 [0..],
        topic_data: Vec<ProduceTopicData> [0..],
    }

    /// A topic to append to.
    pub struct ProduceTopicData, codec specialized {
        name: Text [0..=12],
        topic_id: Uuid [13..],
        partition_data: Vec<ProducePartitionData> [0..],
    }

    /// A partition to append to.
    pub struct ProducePartitionData, codec specialized {
        index: PartitionIndex [0..],
        /// The record batches.
        records: Option<Records> [0.., nullable 0..],
    }

    /// The offsets of the appended batches, or the errors.
    pub struct ProduceResponse: 3..=13, flexible 9, codec specialized {
        responses: Vec<ProduceTopicResponse> [0..],
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [1..],
        /// The addresses of the leaders in this response.
        node_endpoints: Vec<ProduceNodeEndpoint> [10.., tag 0],
    }

    pub struct ProduceTopicResponse, codec specialized {
        name: Text [0..=12],
        topic_id: Uuid [13..],
        partition_responses: Vec<ProducePartitionResponse> [0..],
    }

    /// The address of a node.
    pub struct ProduceNodeEndpoint {
        node_id: NodeId [10..],
        host: Text [10..],
        port: i32 [10..],
        rack: Option<Text> [10.., nullable 10..],
    }

    pub struct ProducePartitionResponse, codec specialized {
        index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The offset of the first record; −1 if nothing was appended.
        base_offset: Offset [0..],
        /// When the leader appended it; −1 if the records keep the producer's timestamps.
        log_append_time_ms: Timestamp [2.., default Timestamp::NONE],
        /// The first offset of the partition's log.
        log_start_offset: Offset [5.., default Offset::NONE],
        /// The invalid records that caused the batch to be rejected.
        record_errors: Vec<ProduceBatchError> [8..],
        /// The error message; null if there is none.
        error_message: Option<Text> [8.., nullable 8..],
        /// The leader and its epoch, if another broker leads the partition.
        current_leader: ProduceCurrentLeader [10.., tag 0],
    }

    /// An invalid record.
    pub struct ProduceBatchError {
        /// The index of the invalid record in the batch.
        batch_index: i32 [8..],
        /// The error message for the record.
        batch_index_error_message: Option<Text> [8.., nullable 8..],
    }

    /// A leader and its epoch.
    pub struct ProduceCurrentLeader {
        /// The node id of the leader, or −1 if there is none.
        leader_id: NodeId [10.., default NodeId::NONE],
        leader_epoch: LeaderEpoch [10.., default LeaderEpoch::NONE],
    }
}

specialized! { except ProduceNodeEndpoint, ProduceBatchError, ProduceCurrentLeader }

request!(Produce, ProduceRequest => ProduceResponse);
