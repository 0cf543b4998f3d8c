//! RelayZooKeeper (24001), version 0: how brokers relay ZooKeeper clients to the leader.
//!
//! A broker opens a link with two connections. On one it sends the input of all its clients,
//! without responses. On the other it polls for their output. If either fails, it closes all those
//! clients, so none continues after a gap. Only nodes use this API; ApiVersions does not list it.

use bytes::Bytes;

use super::{ApiKey, Request};
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// Input for the leader, or a poll for output.
    pub struct RelayZooKeeperRequest: 0..=0, flexible none {
        /// A random id, chosen by the relaying broker.
        link: i64 [0..],
        /// Whether this poll opens the link.
        is_new: bool [0..],
        /// Encoded inputs, which get no response; empty in a poll.
        inputs: Bytes [0..],
    }

    /// The response to a poll.
    pub struct RelayZooKeeperResponse: 0..=0, flexible none {
        /// NOT_LEADER_OR_FOLLOWER if this broker does not serve the link.
        error_code: ErrorCode [0..],
        /// The encoded counters of the leader, followed by outputs.
        outputs: Bytes [0..],
    }
}

impl Request for RelayZooKeeperRequest {
    const KEY: ApiKey = ApiKey::Envelope;
    const NUMBER: i16 = 24_001;
    type Response = RelayZooKeeperResponse;
}
