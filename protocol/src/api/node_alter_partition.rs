//! AlterPartition as nodes send and decode it, with a tagged field that only Milena knows. Apache
//! Kafka and earlier releases skip that field.
//!
//! The types in [`super::alter_partition`] are released, so they cannot gain a field.

use super::alter_partition::{AlterPartitionBrokerState, AlterPartitionResponse, alter_request};
use super::request;
use crate::ids::{BrokerEpoch, LeaderEpoch, NodeId, PartitionIndex, Uuid};
use crate::message;

alter_request! {
    /// If it is above the leader epoch, the leader continues in it, and the ISR stays.
    min_leader_epoch: LeaderEpoch [0.., tag 10000, default LeaderEpoch::NONE],
}

request!(AlterPartition, AlterPartitionRequest => AlterPartitionResponse);
