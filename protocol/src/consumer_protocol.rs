//! The metadata and assignments that classic consumers exchange as opaque bytes in JoinGroup and
//! SyncGroup.
//!
//! The bytes begin with the version as an `int16`. Newer versions are accepted; their additional
//! fields are skipped.

use bytes::Bytes;

use crate::codec::Text;
use crate::ids::PartitionIndex;
use crate::message;
use crate::message::Shape;

message! {
    /// The subscription of a classic consumer.
    pub struct ConsumerProtocolSubscription: 0..=3, flexible none {
        topics: Vec<Text> [0..],
        /// Opaque data for the assignor.
        user_data: Option<Bytes> [0.., nullable 0..],
        /// The partitions that the consumer currently owns.
        owned_partitions: Vec<ConsumerProtocolSubscriptionTopicPartition> [1..],
        /// The generation, or −1 if there is none.
        generation_id: i32 [2.., default -1],
        rack_id: Option<Text> [3.., nullable 3..],
    }

    /// A topic and a set of its partitions.
    pub struct ConsumerProtocolSubscriptionTopicPartition {
        topic: Text [1..],
        partitions: Vec<PartitionIndex> [1..],
    }

    /// The assignment of a classic consumer.
    pub struct ConsumerProtocolAssignment: 0..=3, flexible none {
        assigned_partitions: Vec<ConsumerProtocolAssignmentTopicPartition> [0..],
        /// Opaque data for the assignor.
        user_data: Option<Bytes> [0.., nullable 0..],
    }

    /// A topic and a set of its partitions.
    pub struct ConsumerProtocolAssignmentTopicPartition {
        topic: Text [0..],
        partitions: Vec<PartitionIndex> [0..],
    }
}

/// The shapes of all messages in this file.
pub const ALL: &[Shape] =
    &[Shape::of::<ConsumerProtocolSubscription>(), Shape::of::<ConsumerProtocolAssignment>()];
