//! The BrokerHeartbeat request as nodes send and decode it, with tagged fields that only Milena
//! knows. Apache Kafka and earlier releases skip these fields.
//!
//! The type in [`super::broker_heartbeat`] is released, so it cannot gain a field.

use super::broker_heartbeat::{BrokerHeartbeatResponse, heartbeat_request};
use super::request;
use crate::ids::{BrokerEpoch, NodeId, Offset, Uuid};
use crate::message;

heartbeat_request! {
    /// Directories that are running out of space.
    low_log_dirs: Vec<Uuid> [1.., tag 10000],
    /// Directories that reject records for lack of space.
    full_log_dirs: Vec<Uuid> [1.., tag 10001],
    /// Whether an in-sync replica that replaces another in a reassignment is not synced yet.
    has_unsynced_replacement: bool [1.., tag 10002],
}

request!(BrokerHeartbeat, BrokerHeartbeatRequest => BrokerHeartbeatResponse);
