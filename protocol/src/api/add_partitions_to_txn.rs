//! AddPartitionsToTxn (24), versions 0–5: adds partitions to a transaction.
//!
//! Version 4 lets a broker batch multiple transactions in one request (KIP-890).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{PartitionIndex, ProducerEpoch, ProducerId};
use crate::message;

message! {
    /// Partitions that a transaction will write to.
    pub struct AddPartitionsToTxnRequest: 0..=5, flexible 3 {
        transactions: Vec<AddPartitionsToTxnTransaction> [4..],
        /// The transactional id, up to version 3.
        v3_and_below_transactional_id: Text [0..=3],
        /// The producer's id, up to version 3.
        v3_and_below_producer_id: ProducerId [0..=3],
        /// The producer's epoch, up to version 3.
        v3_and_below_producer_epoch: ProducerEpoch [0..=3],
        /// The partitions, up to version 3.
        v3_and_below_topics: Vec<AddPartitionsToTxnTopic> [0..=3],
    }

    pub struct AddPartitionsToTxnTransaction {
        transactional_id: Text [4..],
        producer_id: ProducerId [4..],
        producer_epoch: ProducerEpoch [4..],
        /// Whether to only verify that the partitions are in the transaction.
        verify_only: bool [4..],
        topics: Vec<AddPartitionsToTxnTopic> [4..],
    }

    pub struct AddPartitionsToTxnTopic {
        name: Text [0..],
        partitions: Vec<PartitionIndex> [0..],
    }

    pub struct AddPartitionsToTxnResponse: 0..=5, flexible 3 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [4..],
        /// The transactions, from version 4 on.
        results_by_transaction: Vec<AddPartitionsToTxnResult> [4..],
        /// The topics, up to version 3.
        results_by_topic_v3_and_below: Vec<AddPartitionsToTxnTopicResult> [0..=3],
    }

    pub struct AddPartitionsToTxnResult {
        transactional_id: Text [4..],
        topic_results: Vec<AddPartitionsToTxnTopicResult> [4..],
    }

    pub struct AddPartitionsToTxnTopicResult {
        name: Text [0..],
        results_by_partition: Vec<AddPartitionsToTxnPartitionResult> [0..],
    }

    pub struct AddPartitionsToTxnPartitionResult {
        partition_index: PartitionIndex [0..],
        /// The error of the partition, or NONE.
        partition_error_code: ErrorCode [0..],
    }
}

request!(AddPartitionsToTxn, AddPartitionsToTxnRequest => AddPartitionsToTxnResponse);
