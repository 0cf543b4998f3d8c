//! Records of `__consumer_offsets` about streams groups (KIP-1071).

use crate::codec::Text;
use crate::ids::{PartitionIndex, Timestamp};
use crate::message;

message! {
    /// Key of a streams group (17).
    pub struct StreamsGroupMetadataKey: 0..=0, flexible none {
        group_id: Text [0..=0],
    }

    /// The epoch of a streams group.
    pub struct StreamsGroupMetadataValue: 0..=0, flexible 0 {
        epoch: i32 [0..],
        /// A hash of the subscribed topics, or 0 if there is none.
        metadata_hash: i64 [0..],
        /// The topology epoch that was validated.
        validated_topology_epoch: i32 [0.., tag 0, default -1],
        /// The configuration that the last assignment was computed with.
        last_assignment_configs: Option<Vec<StreamsGroupMetadataLastAssignmentConfig>>
            [0.., nullable 0.., tag 1, default Some(Default::default())],
        /// The epoch of the topology whose description is stored; −1 none, −2 uncertain.
        stored_description_topology_epoch: i32 [0.., tag 2, default -1],
        /// The epoch of the topology whose description could not be stored, or −1 if there is none.
        failed_description_topology_epoch: i32 [0.., tag 3, default -1],
    }

    /// A configuration entry.
    pub struct StreamsGroupMetadataLastAssignmentConfig {
        key: Text [0..],
        value: Text [0..],
    }

    /// Key of a member of a streams group (19).
    pub struct StreamsGroupMemberMetadataKey: 0..=0, flexible none {
        group_id: Text [0..=0],
        member_id: Text [0..=0],
    }

    /// A member of a streams group.
    pub struct StreamsGroupMemberMetadataValue: 0..=0, flexible 0 {
        /// The instance id of a static member; null for a dynamic one.
        instance_id: Option<Text> [0.., nullable 0..],
        rack_id: Option<Text> [0.., nullable 0..],
        client_id: Text [0..],
        /// The host that the client connects from.
        client_host: Text [0..],
        /// How long a member may take to revoke its partitions, in milliseconds.
        rebalance_timeout_ms: i32 [0.., default -1],
        topology_epoch: i32 [0..],
        /// Identifies the process that runs the member.
        process_id: Text [0..],
        /// The address at which the member can be queried.
        user_endpoint: Option<StreamsGroupMemberMetadataEndpoint> [0.., nullable 0..],
        /// Client tags for rack-aware assignment.
        client_tags: Vec<StreamsGroupMemberMetadataKeyValue> [0..],
    }

    /// The endpoint for interactive queries.
    pub struct StreamsGroupMemberMetadataEndpoint {
        host: Text [0..],
        port: u16 [0..],
    }

    /// A key and its value.
    pub struct StreamsGroupMemberMetadataKeyValue {
        key: Text [0..],
        value: Text [0..],
    }

    /// Key of a streams group's target assignment (20).
    pub struct StreamsGroupTargetAssignmentMetadataKey: 0..=0, flexible none {
        group_id: Text [0..=0],
    }

    /// When the target assignment of a streams group was computed.
    pub struct StreamsGroupTargetAssignmentMetadataValue: 0..=0, flexible 0 {
        /// The group epoch that the assignment belongs to.
        assignment_epoch: i32 [0..],
        /// When the assignment was computed.
        assignment_timestamp: Timestamp [0.., tag 0],
    }

    /// Key of a member's target assignment (21).
    pub struct StreamsGroupTargetAssignmentMemberKey: 0..=0, flexible none {
        group_id: Text [0..=0],
        member_id: Text [0..=0],
    }

    /// The target tasks of a member of a streams group.
    pub struct StreamsGroupTargetAssignmentMemberValue: 0..=0, flexible 0 {
        /// Tasks that process records.
        active_tasks: Vec<StreamsGroupTargetAssignmentMemberTaskIds> [0..],
        /// Tasks that maintain a replica of the state.
        standby_tasks: Vec<StreamsGroupTargetAssignmentMemberTaskIds> [0..],
        /// Tasks that restore state so that an active task can move to this member.
        warmup_tasks: Vec<StreamsGroupTargetAssignmentMemberTaskIds> [0..],
    }

    /// Tasks of one subtopology.
    pub struct StreamsGroupTargetAssignmentMemberTaskIds {
        subtopology_id: Text [0..],
        partitions: Vec<PartitionIndex> [0..],
    }

    /// Key of a member's current assignment (22).
    pub struct StreamsGroupCurrentMemberAssignmentKey: 0..=0, flexible none {
        group_id: Text [0..=0],
        member_id: Text [0..=0],
    }

    /// The current tasks of a member of a streams group.
    pub struct StreamsGroupCurrentMemberAssignmentValue: 0..=0, flexible 0 {
        member_epoch: i32 [0..],
        previous_member_epoch: i32 [0..],
        state: i8 [0..],
        /// Tasks that process records.
        active_tasks: Vec<StreamsGroupCurrentMemberAssignmentTaskIds> [0..],
        /// Tasks that maintain a replica of the state.
        standby_tasks: Vec<StreamsGroupCurrentMemberAssignmentTaskIds> [0..],
        /// Tasks that restore state so that an active task can move to this member.
        warmup_tasks: Vec<StreamsGroupCurrentMemberAssignmentTaskIds> [0..],
        /// Active tasks that the member has yet to revoke.
        active_tasks_pending_revocation: Vec<StreamsGroupCurrentMemberAssignmentTaskIds> [0..],
        /// Standby tasks that the member has yet to revoke.
        standby_tasks_pending_revocation: Vec<StreamsGroupCurrentMemberAssignmentTaskIds> [0..],
        /// Warm-up tasks that the member has yet to revoke.
        warmup_tasks_pending_revocation: Vec<StreamsGroupCurrentMemberAssignmentTaskIds> [0..],
    }

    /// Tasks of one subtopology.
    pub struct StreamsGroupCurrentMemberAssignmentTaskIds {
        subtopology_id: Text [0..],
        partitions: Vec<PartitionIndex> [0..],
        /// The epoch at which each partition was assigned.
        assignment_epochs:
            Option<Vec<i32>> [0.., nullable 0.., tag 0, default Some(Default::default())],
    }

    /// Key of a streams group's topology (23).
    pub struct StreamsGroupTopologyKey: 0..=0, flexible none {
        group_id: Text [0..=0],
    }

    /// A streams group's topology.
    pub struct StreamsGroupTopologyValue: 0..=0, flexible 0 {
        epoch: i32 [0..],
        /// The subtopologies, which run as tasks of their own.
        subtopologies: Vec<StreamsGroupTopologySubtopology> [0..],
    }

    /// A subtopology: a part of the topology that runs as tasks of its own.
    pub struct StreamsGroupTopologySubtopology {
        subtopology_id: Text [0..],
        /// The topics that the subtopology reads.
        source_topics: Vec<Text> [0..],
        /// Regular expressions that match source topics.
        source_topic_regex: Vec<Text> [0..],
        /// The changelog topics of the subtopology's state stores.
        state_changelog_topics: Vec<StreamsGroupTopologyTopicInfo> [0..],
        /// The repartition topics that the subtopology writes to.
        repartition_sink_topics: Vec<Text> [0..],
        /// The repartition topics that the subtopology reads.
        repartition_source_topics: Vec<StreamsGroupTopologyTopicInfo> [0..],
        /// Source topics that must have the same number of partitions.
        copartition_groups: Vec<StreamsGroupTopologyCopartitionGroup> [0..],
    }

    /// An internal topic of the topology.
    pub struct StreamsGroupTopologyTopicInfo {
        name: Text [0..],
        /// The number of partitions.
        partitions: PartitionIndex [0..],
        /// The number of replicas of each partition.
        replication_factor: i16 [0..],
        /// Configuration entries for the topic.
        topic_configs: Vec<StreamsGroupTopologyTopicConfig> [0..],
    }

    /// Topics that must have the same number of partitions.
    pub struct StreamsGroupTopologyCopartitionGroup {
        /// Indexes into the subtopology's `source_topics`.
        source_topics: Vec<i16> [0..],
        /// Indexes into the subtopology's `source_topic_regex`.
        source_topic_regex: Vec<i16> [0..],
        /// Indexes into the subtopology's `repartition_source_topics`.
        repartition_source_topics: Vec<i16> [0..],
    }

    /// A configuration entry.
    pub struct StreamsGroupTopologyTopicConfig {
        key: Text [0..],
        value: Text [0..],
    }
}
