//! AddOffsetsToTxn (25), versions 0–4: adds a group's offsets to a transaction.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{ProducerEpoch, ProducerId};
use crate::message;

message! {
    /// Adds the committed offsets of a group to a transaction.
    pub struct AddOffsetsToTxnRequest: 0..=4, flexible 3 {
        transactional_id: Text [0..],
        producer_id: ProducerId [0..],
        producer_epoch: ProducerEpoch [0..],
        group_id: Text [0..],
    }

    /// The result of adding the group.
    pub struct AddOffsetsToTxnResponse: 0..=4, flexible 3 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
    }
}

request!(AddOffsetsToTxn, AddOffsetsToTxnRequest => AddOffsetsToTxnResponse);
