//! DescribeProducers (61), version 0: the active producers of partitions (KIP-664).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{Offset, PartitionIndex, ProducerId, Sequence, Timestamp};
use crate::message;

message! {
    /// The partitions.
    pub struct DescribeProducersRequest: 0..=0, flexible 0 {
        topics: Vec<DescribeProducersTopicRequest> [0..],
    }

    pub struct DescribeProducersTopicRequest {
        name: Text [0..],
        partition_indexes: Vec<PartitionIndex> [0..],
    }

    /// The producers of the requested partitions.
    pub struct DescribeProducersResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        topics: Vec<DescribeProducersTopicResponse> [0..],
    }

    pub struct DescribeProducersTopicResponse {
        name: Text [0..],
        partitions: Vec<DescribeProducersPartitionResponse> [0..],
    }

    pub struct DescribeProducersPartitionResponse {
        partition_index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        active_producers: Vec<DescribeProducersProducer> [0..],
    }

    pub struct DescribeProducersProducer {
        producer_id: ProducerId [0..],
        producer_epoch: i32 [0..],
        /// The sequence of its last record, or −1 if there is none.
        last_sequence: Sequence [0.., default Sequence::NONE],
        /// The time of its last batch, or −1 if there is none.
        last_timestamp: Timestamp [0.., default Timestamp::NONE],
        /// The epoch of the coordinator that wrote it.
        coordinator_epoch: i32 [0..],
        /// The first offset of the open transaction; −1 if none is open.
        current_txn_start_offset: Offset [0.., default Offset::NONE],
    }
}

request!(DescribeProducers, DescribeProducersRequest => DescribeProducersResponse);
