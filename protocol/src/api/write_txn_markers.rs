//! WriteTxnMarkers (27), versions 1–2: writes the markers that end transactions in partitions'
//! logs.
//!
//! Version 2 added the finalized transaction version.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{PartitionIndex, ProducerEpoch, ProducerId};
use crate::message;

message! {
    /// Markers to write.
    pub struct WriteTxnMarkersRequest: 1..=2, flexible 1 {
        markers: Vec<WriteTxnMarkersMarker> [0..],
    }

    /// The end of one transaction.
    pub struct WriteTxnMarkersMarker {
        producer_id: ProducerId [0..],
        producer_epoch: ProducerEpoch [0..],
        /// True for a commit, false for an abort.
        transaction_result: bool [0..],
        topics: Vec<WriteTxnMarkersTopic> [0..],
        /// The epoch of the coordinator that wrote it.
        coordinator_epoch: i32 [0..],
        /// The finalized `transaction.version`.
        transaction_version: i8 [2..],
    }

    pub struct WriteTxnMarkersTopic {
        name: Text [0..],
        partition_indexes: Vec<PartitionIndex> [0..],
    }

    pub struct WriteTxnMarkersResponse: 1..=2, flexible 1 {
        markers: Vec<WriteTxnMarkersMarkerResult> [0..],
    }

    pub struct WriteTxnMarkersMarkerResult {
        producer_id: ProducerId [0..],
        topics: Vec<WriteTxnMarkersTopicResult> [0..],
    }

    pub struct WriteTxnMarkersTopicResult {
        name: Text [0..],
        partitions: Vec<WriteTxnMarkersPartitionResult> [0..],
    }

    pub struct WriteTxnMarkersPartitionResult {
        partition_index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
    }
}

request!(WriteTxnMarkers, WriteTxnMarkersRequest => WriteTxnMarkersResponse);
