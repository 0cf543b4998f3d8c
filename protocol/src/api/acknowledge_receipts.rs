//! AcknowledgeReceipts (24007), version 0: an HTTP worker's acknowledgements, for the leader of
//! their partitions. Only nodes use this API; ApiVersions does not list it.

use super::{ApiKey, Request};
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{Offset, PartitionIndex, Uuid};
use crate::message;

message! {
    /// Acknowledgements of one type.
    pub struct AcknowledgeReceiptsRequest: 0..=0, flexible 0 {
        group_id: Text [0..],
        /// The worker's principal, which the sender has authorized.
        principal: Text [0..],
        /// As in ShareAcknowledge.
        acknowledge_type: i8 [0..],
        receipts: Vec<Receipt> [0..],
    }

    /// One delivery of a record.
    pub struct Receipt {
        topic_id: Uuid [0..],
        partition_index: PartitionIndex [0..],
        /// The id from the response of AcquireRecords.
        delivery_id: i64 [0..],
        offset: Offset [0..],
    }

    /// The results, once they are stored.
    pub struct AcknowledgeReceiptsResponse: 0..=0, flexible 0 {
        /// One for each receipt. INVALID_RECORD_STATE means that it is stale.
        results: Vec<ErrorCode> [0..],
    }
}

impl Request for AcknowledgeReceiptsRequest {
    const KEY: ApiKey = ApiKey::ShareAcknowledge;
    const NUMBER: i16 = 24_007;
    type Response = AcknowledgeReceiptsResponse;
}
