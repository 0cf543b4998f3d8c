//! Records of `__consumer_offsets` about share groups (KIP-932).

use crate::codec::Text;
use crate::ids::{PartitionIndex, Timestamp, Uuid};
use crate::message;

message! {
    /// Key of a member of a share group (10).
    pub struct ShareGroupMemberMetadataKey: 0..=0, flexible none {
        group_id: Text [0..=0],
        member_id: Text [0..=0],
    }

    /// A member of a share group.
    pub struct ShareGroupMemberMetadataValue: 0..=0, flexible 0 {
        rack_id: Option<Text> [0.., nullable 0..],
        client_id: Text [0..],
        /// The host that the client connects from.
        client_host: Text [0..],
        subscribed_topic_names: Vec<Text> [0..],
    }

    /// Key of a share group (11).
    pub struct ShareGroupMetadataKey: 0..=0, flexible none {
        group_id: Text [0..=0],
    }

    /// The epoch of a share group.
    pub struct ShareGroupMetadataValue: 0..=0, flexible 0 {
        epoch: i32 [0..],
        /// A hash of the subscribed topics, or 0 if there is none.
        metadata_hash: i64 [0..],
    }

    /// Key of a share group's target assignment (12).
    pub struct ShareGroupTargetAssignmentMetadataKey: 0..=0, flexible none {
        group_id: Text [0..=0],
    }

    /// When the target assignment of a share group was computed.
    pub struct ShareGroupTargetAssignmentMetadataValue: 0..=0, flexible 0 {
        /// The group epoch that the assignment belongs to.
        assignment_epoch: i32 [0..],
        /// When the assignment was computed.
        assignment_timestamp: Timestamp [0.., tag 0],
    }

    /// Key of a member's target assignment (13).
    pub struct ShareGroupTargetAssignmentMemberKey: 0..=0, flexible none {
        group_id: Text [0..=0],
        member_id: Text [0..=0],
    }

    /// The target assignment of a member of a share group.
    pub struct ShareGroupTargetAssignmentMemberValue: 0..=0, flexible 0 {
        /// The assigned partitions, by topic.
        topic_partitions: Vec<ShareGroupTargetAssignmentMemberTopicPartition> [0..],
    }

    /// A topic and a set of its partitions.
    pub struct ShareGroupTargetAssignmentMemberTopicPartition {
        topic_id: Uuid [0..],
        partitions: Vec<PartitionIndex> [0..],
    }

    /// Key of a member's current assignment (14).
    pub struct ShareGroupCurrentMemberAssignmentKey: 0..=0, flexible none {
        group_id: Text [0..=0],
        member_id: Text [0..=0],
    }

    /// The current assignment of a member of a share group.
    pub struct ShareGroupCurrentMemberAssignmentValue: 0..=0, flexible 0 {
        member_epoch: i32 [0..],
        previous_member_epoch: i32 [0..],
        state: i8 [0..],
        assigned_partitions: Vec<ShareGroupCurrentMemberAssignmentTopicPartitions> [0..],
    }

    /// A topic and a set of its partitions.
    pub struct ShareGroupCurrentMemberAssignmentTopicPartitions {
        topic_id: Uuid [0..],
        partitions: Vec<PartitionIndex> [0..],
    }

    /// Key of a share group's partitions (15).
    pub struct ShareGroupStatePartitionMetadataKey: 0..=0, flexible none {
        group_id: Text [0..=0],
    }

    /// The partitions of a share group that have a state.
    pub struct ShareGroupStatePartitionMetadataValue: 0..=0, flexible 0 {
        /// Partitions whose state is being created.
        initializing_topics: Vec<ShareGroupStatePartitionMetadataTopicPartitions> [0..],
        /// Partitions that have a state.
        initialized_topics: Vec<ShareGroupStatePartitionMetadataTopicPartitions> [0..],
        /// Topics whose state is being deleted.
        deleting_topics: Vec<ShareGroupStatePartitionMetadataDeletingTopic> [0..],
    }

    /// A topic and a set of its partitions.
    pub struct ShareGroupStatePartitionMetadataTopicPartitions {
        topic_id: Uuid [0..],
        topic_name: Text [0..],
        partitions: Vec<PartitionIndex> [0..],
    }

    /// A topic whose state is being deleted.
    pub struct ShareGroupStatePartitionMetadataDeletingTopic {
        topic_id: Uuid [0..],
        topic_name: Text [0..],
    }
}
