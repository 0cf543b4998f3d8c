//! AllocateProducerIds (67), version 0: a broker requests a block of producer ids (KIP-730).

use super::request;
use crate::error_code::ErrorCode;
use crate::ids::{BrokerEpoch, NodeId, ProducerId};
use crate::message;

message! {
    /// The broker.
    pub struct AllocateProducerIdsRequest: 0..=0, flexible 0 {
        broker_id: NodeId [0..],
        broker_epoch: BrokerEpoch [0.., default BrokerEpoch(-1)],
    }

    /// The block.
    pub struct AllocateProducerIdsResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The first id of the block.
        producer_id_start: ProducerId [0..],
        /// The number of ids in the block.
        producer_id_len: i32 [0..],
    }
}

request!(AllocateProducerIds, AllocateProducerIdsRequest => AllocateProducerIdsResponse);
