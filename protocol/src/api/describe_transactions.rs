//! DescribeTransactions (65), version 0: the state of transactions (KIP-664).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{PartitionIndex, ProducerEpoch, ProducerId, Timestamp};
use crate::message;

message! {
    /// The transactional ids.
    pub struct DescribeTransactionsRequest: 0..=0, flexible 0 {
        transactional_ids: Vec<Text> [0..],
    }

    /// The requested transactions.
    pub struct DescribeTransactionsResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        transaction_states: Vec<DescribeTransactionsTransaction> [0..],
    }

    pub struct DescribeTransactionsTransaction {
        error_code: ErrorCode [0..],
        transactional_id: Text [0..],
        /// The name of the transaction state.
        transaction_state: Text [0..],
        /// Milliseconds after which an open transaction is aborted.
        transaction_timeout_ms: i32 [0..],
        /// When the transaction began, or −1 if there is none.
        transaction_start_time_ms: Timestamp [0..],
        producer_id: ProducerId [0..],
        producer_epoch: ProducerEpoch [0..],
        topics: Vec<DescribeTransactionsTopic> [0..],
    }

    pub struct DescribeTransactionsTopic {
        topic: Text [0..],
        partitions: Vec<PartitionIndex> [0..],
    }
}

request!(DescribeTransactions, DescribeTransactionsRequest => DescribeTransactionsResponse);
