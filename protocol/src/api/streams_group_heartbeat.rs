//! StreamsGroupHeartbeat (88), versions 0–1: a member of a streams group joins, heartbeats and
//! leaves (KIP-1071).
//!
//! Version 1 widens the recovery lag to 64 bits and lets the broker request a topology description
//! (KIP-1331).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{Offset, PartitionIndex};
use crate::message;

message! {
    /// The member's heartbeat. Fields that have not changed are null.
    pub struct StreamsGroupHeartbeatRequest: 0..=1, flexible 0 {
        group_id: Text [0..],
        member_id: Text [0..],
        member_epoch: i32 [0..],
        /// The epoch of the endpoint information that the member has.
        endpoint_information_epoch: i32 [0..],
        /// The instance id of a static member; null for a dynamic one.
        instance_id: Option<Text> [0.., nullable 0..],
        rack_id: Option<Text> [0.., nullable 0..],
        /// How long a member may take to revoke its partitions, in milliseconds.
        rebalance_timeout_ms: i32 [0.., default -1],
        topology: Option<StreamsGroupHeartbeatTopology> [0.., nullable 0..],
        /// Tasks that process records.
        active_tasks: Option<Vec<StreamsGroupHeartbeatTaskIds>> [0.., nullable 0..],
        /// Tasks that maintain a replica of the state.
        standby_tasks: Option<Vec<StreamsGroupHeartbeatTaskIds>> [0.., nullable 0..],
        /// Tasks that restore state so that an active task can move to this member.
        warmup_tasks: Option<Vec<StreamsGroupHeartbeatTaskIds>> [0.., nullable 0..],
        /// Identifies the process that runs the member.
        process_id: Option<Text> [0.., nullable 0..],
        /// The address at which the member can be queried.
        user_endpoint: Option<StreamsGroupHeartbeatEndpoint> [0.., nullable 0..],
        /// Client tags for rack-aware assignment.
        client_tags: Option<Vec<StreamsGroupHeartbeatKeyValue>> [0.., nullable 0..],
        /// The offsets up to which its tasks have read the changelogs.
        task_offsets: Option<Vec<StreamsGroupHeartbeatTaskOffset>> [0.., nullable 0..],
        /// The end offsets of the changelogs of its tasks.
        task_end_offsets: Option<Vec<StreamsGroupHeartbeatTaskOffset>> [0.., nullable 0..],
        /// Whether all members should stop.
        shutdown_application: bool [0..],
    }

    /// The topology that the members run.
    pub struct StreamsGroupHeartbeatTopology {
        epoch: i32 [0..],
        /// The subtopologies, which run as tasks of their own.
        subtopologies: Vec<StreamsGroupHeartbeatSubtopology> [0..],
    }

    /// Tasks of one subtopology.
    pub struct StreamsGroupHeartbeatTaskIds {
        subtopology_id: Text [0..],
        partitions: Vec<PartitionIndex> [0..],
    }

    /// The endpoint for interactive queries.
    pub struct StreamsGroupHeartbeatEndpoint {
        host: Text [0..],
        port: u16 [0..],
    }

    /// A key and its value.
    pub struct StreamsGroupHeartbeatKeyValue {
        key: Text [0..],
        value: Text [0..],
    }

    /// The offset that a task has reached.
    pub struct StreamsGroupHeartbeatTaskOffset {
        subtopology_id: Text [0..],
        partition: PartitionIndex [0..],
        offset: Offset [0..],
    }

    /// A subtopology: a part of the topology that runs as tasks of its own.
    pub struct StreamsGroupHeartbeatSubtopology {
        subtopology_id: Text [0..],
        /// The topics that the subtopology reads.
        source_topics: Vec<Text> [0..],
        /// Regular expressions that match source topics.
        source_topic_regex: Vec<Text> [0..],
        /// The changelog topics of the subtopology's state stores.
        state_changelog_topics: Vec<StreamsGroupHeartbeatTopicInfo> [0..],
        /// The repartition topics that the subtopology writes to.
        repartition_sink_topics: Vec<Text> [0..],
        /// The repartition topics that the subtopology reads.
        repartition_source_topics: Vec<StreamsGroupHeartbeatTopicInfo> [0..],
        /// Source topics that must have the same number of partitions.
        copartition_groups: Vec<StreamsGroupHeartbeatCopartitionGroup> [0..],
    }

    /// An internal topic of the topology.
    pub struct StreamsGroupHeartbeatTopicInfo {
        name: Text [0..],
        /// The number of partitions.
        partitions: PartitionIndex [0..],
        /// The number of replicas of each partition.
        replication_factor: i16 [0..],
        /// Configuration entries for the topic.
        topic_configs: Vec<StreamsGroupHeartbeatKeyValue> [0..],
    }

    /// Topics that must have the same number of partitions.
    pub struct StreamsGroupHeartbeatCopartitionGroup {
        /// Indexes into the subtopology's `source_topics`.
        source_topics: Vec<i16> [0..],
        /// Indexes into the subtopology's `source_topic_regex`.
        source_topic_regex: Vec<i16> [0..],
        /// Indexes into the subtopology's `repartition_source_topics`.
        repartition_source_topics: Vec<i16> [0..],
    }

    /// The member's epoch and its tasks.
    pub struct StreamsGroupHeartbeatResponse: 0..=1, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        member_id: Text [0..],
        member_epoch: i32 [0..],
        /// Milliseconds until the next heartbeat.
        heartbeat_interval_ms: i32 [0..],
        /// The largest lag at which a warm-up task counts as caught up.
        narrow_acceptable_recovery_lag: i32 [0..=0],
        /// Milliseconds between two reports of task offsets.
        task_offset_interval_ms: i32 [0..],
        /// The largest lag at which a warm-up task counts as caught up; −1 if there are none.
        acceptable_recovery_lag: i64 [1.., default -1],
        /// Conditions of the group that the member should know.
        status: Option<Vec<StreamsGroupHeartbeatStatus>> [0.., nullable 0..],
        /// Tasks that process records.
        active_tasks: Option<Vec<StreamsGroupHeartbeatResponseTaskIds>> [0.., nullable 0..],
        /// Tasks that maintain a replica of the state.
        standby_tasks: Option<Vec<StreamsGroupHeartbeatResponseTaskIds>> [0.., nullable 0..],
        /// Tasks that restore state so that an active task can move to this member.
        warmup_tasks: Option<Vec<StreamsGroupHeartbeatResponseTaskIds>> [0.., nullable 0..],
        /// Whether the member should send a description of its topology.
        topology_description_required: bool [1..],
        /// The epoch of the endpoint information that the member has.
        endpoint_information_epoch: i32 [0..],
        /// The partitions that can be queried, by endpoint.
        partitions_by_user_endpoint:
            Option<Vec<StreamsGroupHeartbeatEndpointToPartitions>> [0.., nullable 0..],
    }

    /// A condition of the group.
    pub struct StreamsGroupHeartbeatStatus {
        /// The code of the condition.
        status_code: i8 [0..],
        /// A description of the condition.
        status_detail: Text [0..],
    }

    /// Tasks of one subtopology.
    pub struct StreamsGroupHeartbeatResponseTaskIds {
        subtopology_id: Text [0..],
        partitions: Vec<PartitionIndex> [0..],
    }

    /// The partitions that can be queried at an endpoint.
    pub struct StreamsGroupHeartbeatEndpointToPartitions {
        /// The address at which the member can be queried.
        user_endpoint: StreamsGroupHeartbeatResponseEndpoint [0..],
        /// Partitions whose active tasks run at the endpoint.
        active_partitions: Vec<StreamsGroupHeartbeatTopicPartition> [0..],
        /// Partitions whose standby tasks run at the endpoint.
        standby_partitions: Vec<StreamsGroupHeartbeatTopicPartition> [0..],
    }

    /// The endpoint for interactive queries.
    pub struct StreamsGroupHeartbeatResponseEndpoint {
        host: Text [0..],
        port: u16 [0..],
    }

    /// A topic and a set of its partitions.
    pub struct StreamsGroupHeartbeatTopicPartition {
        topic: Text [0..],
        partitions: Vec<PartitionIndex> [0..],
    }
}

request!(StreamsGroupHeartbeat, StreamsGroupHeartbeatRequest => StreamsGroupHeartbeatResponse);
