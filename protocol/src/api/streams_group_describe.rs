//! StreamsGroupDescribe (89), versions 0–1: states, topologies and members of streams groups
//! (KIP-1071).
//!
//! Version 1 has the description of the topology and the assignor (KIP-1331).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{Offset, PartitionIndex};
use crate::message;

message! {
    pub struct StreamsGroupDescribeRequest: 0..=1, flexible 0 {
        group_ids: Vec<Text> [0..],
        /// Whether to include the operations that the caller is authorized to perform.
        include_authorized_operations: bool [0..],
        /// Whether to include the description of the topology.
        include_topology_description: bool [1..],
    }

    /// The requested groups.
    pub struct StreamsGroupDescribeResponse: 0..=1, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        groups: Vec<StreamsGroupDescribeGroup> [0..],
    }

    pub struct StreamsGroupDescribeGroup {
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        group_id: Text [0..],
        /// The name of the group state.
        group_state: Text [0..],
        group_epoch: i32 [0..],
        /// The group epoch that the assignment belongs to.
        assignment_epoch: i32 [0..],
        topology: Option<StreamsGroupDescribeTopology> [0.., nullable 0..],
        members: Vec<StreamsGroupDescribeMember> [0..],
        /// The operations that the caller is authorized to perform, as a bit field.
        authorized_operations: i32 [0.., default i32::MIN],
        /// The topology description, or null if it was not requested or is not stored.
        topology_description:
            Option<StreamsGroupDescribeTopologyDescription> [1.., nullable 1..],
        /// 0 not requested, 1 not stored, 2 error, 3 present.
        topology_description_status: i8 [1..],
        assignor_name: Option<Text> [1.., nullable 1..],
    }

    /// The topology that the members run.
    pub struct StreamsGroupDescribeTopology {
        epoch: i32 [0..],
        /// The subtopologies, which run as tasks of their own.
        subtopologies: Option<Vec<StreamsGroupDescribeSubtopology>> [0.., nullable 0..],
    }

    pub struct StreamsGroupDescribeMember {
        member_id: Text [0..],
        member_epoch: i32 [0..],
        /// The instance id of a static member; null for a dynamic one.
        instance_id: Option<Text> [0.., nullable 0..],
        rack_id: Option<Text> [0.., nullable 0..],
        client_id: Text [0..],
        /// The host that the client connects from.
        client_host: Text [0..],
        topology_epoch: i32 [0..],
        /// Identifies the process that runs the member.
        process_id: Text [0..],
        /// The address at which the member can be queried.
        user_endpoint: Option<StreamsGroupDescribeEndpoint> [0.., nullable 0..],
        /// Client tags for rack-aware assignment.
        client_tags: Vec<StreamsGroupDescribeKeyValue> [0..],
        /// The offsets up to which its tasks have read the changelogs.
        task_offsets: Vec<StreamsGroupDescribeTaskOffset> [0..],
        /// The end offsets of the changelogs of its tasks.
        task_end_offsets: Vec<StreamsGroupDescribeTaskOffset> [0..],
        /// The member's current assignment.
        assignment: StreamsGroupDescribeAssignment [0..],
        target_assignment: StreamsGroupDescribeAssignment [0..],
        /// Whether the member uses the classic protocol.
        is_classic: bool [0..],
    }

    /// A subtopology: a part of the topology that runs as tasks of its own.
    pub struct StreamsGroupDescribeSubtopology {
        subtopology_id: Text [0..],
        /// The topics that the subtopology reads.
        source_topics: Vec<Text> [0..],
        /// The repartition topics that the subtopology writes to.
        repartition_sink_topics: Vec<Text> [0..],
        /// The changelog topics of the subtopology's state stores.
        state_changelog_topics: Vec<StreamsGroupDescribeTopicInfo> [0..],
        /// The repartition topics that the subtopology reads.
        repartition_source_topics: Vec<StreamsGroupDescribeTopicInfo> [0..],
    }

    /// The endpoint for interactive queries.
    pub struct StreamsGroupDescribeEndpoint {
        host: Text [0..],
        port: u16 [0..],
    }

    /// A key and its value.
    pub struct StreamsGroupDescribeKeyValue {
        key: Text [0..],
        value: Text [0..],
    }

    /// The offset that a task has reached.
    pub struct StreamsGroupDescribeTaskOffset {
        subtopology_id: Text [0..],
        partition: PartitionIndex [0..],
        offset: Offset [0..],
    }

    /// The tasks assigned to a member.
    pub struct StreamsGroupDescribeAssignment {
        /// Tasks that process records.
        active_tasks: Vec<StreamsGroupDescribeTaskIds> [0..],
        /// Tasks that maintain a replica of the state.
        standby_tasks: Vec<StreamsGroupDescribeTaskIds> [0..],
        /// Tasks that restore state so that an active task can move to this member.
        warmup_tasks: Vec<StreamsGroupDescribeTaskIds> [0..],
    }

    /// An internal topic of the topology.
    pub struct StreamsGroupDescribeTopicInfo {
        name: Text [0..],
        /// The number of partitions.
        partitions: PartitionIndex [0..],
        /// The number of replicas of each partition.
        replication_factor: i16 [0..],
        /// Configuration entries for the topic.
        topic_configs: Vec<StreamsGroupDescribeKeyValue> [0..],
    }

    /// Tasks of one subtopology.
    pub struct StreamsGroupDescribeTaskIds {
        subtopology_id: Text [0..],
        partitions: Vec<PartitionIndex> [0..],
    }

    /// The processors of a topology and how they are connected.
    pub struct StreamsGroupDescribeTopologyDescription {
        subtopologies: Vec<StreamsGroupDescribeDescribedSubtopology> [1..],
        global_stores: Vec<StreamsGroupDescribeGlobalStore> [1..],
    }

    /// A subtopology, as its member describes it.
    pub struct StreamsGroupDescribeDescribedSubtopology {
        subtopology_id: Text [1..],
        nodes: Vec<StreamsGroupDescribeNode> [1..],
    }

    /// A global store.
    pub struct StreamsGroupDescribeGlobalStore {
        /// The node that reads its topic.
        source: StreamsGroupDescribeNode [1..],
        /// The node that updates the store.
        processor: StreamsGroupDescribeNode [1..],
    }

    /// A source, a processor or a sink.
    pub struct StreamsGroupDescribeNode {
        name: Text [1..],
        /// 1 source, 2 processor, 3 sink.
        node_type: i8 [1..],
        /// The topics that a source reads.
        source_topics: Vec<Text> [1..],
        /// The topic that a sink writes; null if it is chosen for each record.
        sink_topic: Option<Text> [1.., nullable 1..],
        /// The stores that a processor uses.
        stores: Vec<Text> [1..],
        /// The names of the nodes that follow.
        successors: Vec<Text> [1..],
    }
}

request!(StreamsGroupDescribe, StreamsGroupDescribeRequest => StreamsGroupDescribeResponse);
