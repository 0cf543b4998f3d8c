//! Records of `__consumer_offsets` about consumer groups (KIP-848).

use bytes::Bytes;

use crate::codec::Text;
use crate::ids::{PartitionIndex, Timestamp, Uuid};
use crate::message;

message! {
    /// Key of a consumer group (3).
    pub struct ConsumerGroupMetadataKey: 0..=0, flexible none {
        group_id: Text [0..=0],
    }

    /// The epoch of a consumer group.
    pub struct ConsumerGroupMetadataValue: 0..=0, flexible 0 {
        epoch: i32 [0..],
        /// A hash of the subscribed topics, or 0 if there is none.
        metadata_hash: i64 [0.., tag 0],
    }

    /// Key of the topics that a consumer group reads (4).
    pub struct ConsumerGroupPartitionMetadataKey: 0..=0, flexible none {
        group_id: Text [0..=0],
    }

    /// The topics that a consumer group reads. Current versions do not write it.
    pub struct ConsumerGroupPartitionMetadataValue: 0..=0, flexible 0 {
        topics: Vec<ConsumerGroupPartitionMetadataTopic> [0..],
    }

    pub struct ConsumerGroupPartitionMetadataTopic {
        topic_id: Uuid [0..],
        topic_name: Text [0..],
        /// The number of partitions.
        num_partitions: i32 [0..],
        /// The partitions and the racks of their replicas.
        partition_metadata: Vec<ConsumerGroupPartitionMetadataPartition> [0..],
    }

    pub struct ConsumerGroupPartitionMetadataPartition {
        partition: PartitionIndex [0..],
        /// The racks of the replicas.
        racks: Vec<Text> [0..],
    }

    /// Key of a member of a consumer group (5).
    pub struct ConsumerGroupMemberMetadataKey: 0..=0, flexible none {
        group_id: Text [0..=0],
        member_id: Text [0..=0],
    }

    /// A member of a consumer group.
    pub struct ConsumerGroupMemberMetadataValue: 0..=0, flexible 0 {
        /// The instance id of a static member; null for a dynamic one.
        instance_id: Option<Text> [0.., nullable 0..],
        rack_id: Option<Text> [0.., nullable 0..],
        client_id: Text [0..],
        /// The host that the client connects from.
        client_host: Text [0..],
        subscribed_topic_names: Vec<Text> [0..],
        /// The regular expression that the member subscribes to.
        subscribed_topic_regex: Option<Text> [0.., nullable 0..],
        /// How long a member may take to revoke its partitions, in milliseconds.
        rebalance_timeout_ms: i32 [0.., default -1],
        /// The member's preferred server-side assignor, or null to let the broker choose.
        server_assignor: Option<Text> [0.., nullable 0..],
        /// Additional state of a member that uses the classic protocol.
        classic_member_metadata: Option<ConsumerGroupMemberMetadataClassic>
            [0.., nullable 0.., tag 0, default Some(Default::default())],
    }

    /// Additional state of a member that uses the classic protocol.
    pub struct ConsumerGroupMemberMetadataClassic {
        /// Milliseconds without a heartbeat after which the member is removed.
        session_timeout_ms: i32 [0..],
        /// The classic protocols that the member supports.
        supported_protocols: Vec<ConsumerGroupMemberMetadataClassicProtocol> [0..],
    }

    /// A protocol and the member's metadata for it.
    pub struct ConsumerGroupMemberMetadataClassicProtocol {
        name: Text [0..],
        /// The member's metadata, encoded by the group protocol.
        metadata: Bytes [0..],
    }

    /// Key of a consumer group's target assignment (6).
    pub struct ConsumerGroupTargetAssignmentMetadataKey: 0..=0, flexible none {
        group_id: Text [0..=0],
    }

    /// When the target assignment of a consumer group was computed.
    pub struct ConsumerGroupTargetAssignmentMetadataValue: 0..=0, flexible 0 {
        /// The group epoch that the assignment belongs to.
        assignment_epoch: i32 [0..],
        /// When the assignment was computed.
        assignment_timestamp: Timestamp [0.., tag 0],
    }

    /// Key of a member's target assignment (7).
    pub struct ConsumerGroupTargetAssignmentMemberKey: 0..=0, flexible none {
        group_id: Text [0..=0],
        member_id: Text [0..=0],
    }

    /// The target assignment of a member of a consumer group.
    pub struct ConsumerGroupTargetAssignmentMemberValue: 0..=0, flexible 0 {
        /// The assigned partitions, by topic.
        topic_partitions: Vec<ConsumerGroupTargetAssignmentMemberTopicPartition> [0..],
    }

    /// A topic and a set of its partitions.
    pub struct ConsumerGroupTargetAssignmentMemberTopicPartition {
        topic_id: Uuid [0..],
        partitions: Vec<PartitionIndex> [0..],
    }

    /// Key of a member's current assignment (8).
    pub struct ConsumerGroupCurrentMemberAssignmentKey: 0..=0, flexible none {
        group_id: Text [0..=0],
        member_id: Text [0..=0],
    }

    /// The current assignment of a member of a consumer group.
    pub struct ConsumerGroupCurrentMemberAssignmentValue: 0..=0, flexible 0 {
        member_epoch: i32 [0..],
        previous_member_epoch: i32 [0..],
        state: i8 [0..],
        assigned_partitions: Vec<ConsumerGroupCurrentMemberAssignmentTopicPartitions> [0..],
        /// Partitions that the member has yet to revoke.
        partitions_pending_revocation:
            Vec<ConsumerGroupCurrentMemberAssignmentTopicPartitions> [0..],
    }

    /// A topic and a set of its partitions.
    pub struct ConsumerGroupCurrentMemberAssignmentTopicPartitions {
        topic_id: Uuid [0..],
        partitions: Vec<PartitionIndex> [0..],
        /// The epoch at which each partition was assigned.
        assignment_epochs:
            Option<Vec<i32>> [0.., nullable 0.., tag 0, default Some(Default::default())],
    }

    /// Key of a resolved regular expression (16).
    pub struct ConsumerGroupRegularExpressionKey: 0..=0, flexible none {
        group_id: Text [0..=0],
        regular_expression: Text [0..=0],
    }

    /// The topics that a regular expression matched.
    pub struct ConsumerGroupRegularExpressionValue: 0..=0, flexible 0 {
        topics: Vec<Text> [0..],
        /// The version of the metadata image against which the expression was resolved.
        version: i64 [0..],
        /// When the expression was resolved.
        timestamp: Timestamp [0..],
    }
}
