//! EndTxn (26), versions 0–5: commits or aborts a transaction.
//!
//! From version 5, the producer epoch is bumped after every transaction (KIP-890).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{ProducerEpoch, ProducerId};
use crate::message;

message! {
    /// Ends a transaction.
    pub struct EndTxnRequest: 0..=5, flexible 3 {
        transactional_id: Text [0..],
        producer_id: ProducerId [0..],
        producer_epoch: ProducerEpoch [0..],
        /// True to commit, false to abort.
        committed: bool [0..],
    }

    /// The result of ending the transaction.
    pub struct EndTxnResponse: 0..=5, flexible 3 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        producer_id: ProducerId [5.., default ProducerId::NONE],
        producer_epoch: ProducerEpoch [5.., default ProducerEpoch::NONE],
    }
}

request!(EndTxn, EndTxnRequest => EndTxnResponse);
