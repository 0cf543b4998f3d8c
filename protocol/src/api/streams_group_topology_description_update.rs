//! StreamsGroupTopologyDescriptionUpdate (93), version 0: a member of a streams group describes its
//! topology (KIP-1331).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    pub struct StreamsGroupTopologyDescriptionUpdateRequest: 0..=0, flexible 0 {
        group_id: Text [0..],
        member_id: Text [0..],
        topology_epoch: i32 [0..],
        topology_description:
            StreamsGroupTopologyDescriptionUpdateTopologyDescription [0..],
    }

    /// The processors of a topology and how they are connected.
    pub struct StreamsGroupTopologyDescriptionUpdateTopologyDescription {
        subtopologies: Vec<StreamsGroupTopologyDescriptionUpdateDescribedSubtopology> [0..],
        global_stores: Vec<StreamsGroupTopologyDescriptionUpdateGlobalStore> [0..],
    }

    /// A subtopology, as its member describes it.
    pub struct StreamsGroupTopologyDescriptionUpdateDescribedSubtopology {
        subtopology_id: Text [0..],
        nodes: Vec<StreamsGroupTopologyDescriptionUpdateNode> [0..],
    }

    /// A global store.
    pub struct StreamsGroupTopologyDescriptionUpdateGlobalStore {
        /// The node that reads its topic.
        source: StreamsGroupTopologyDescriptionUpdateNode [0..],
        processor: StreamsGroupTopologyDescriptionUpdateNode [0..],
    }

    /// A source, a processor or a sink.
    pub struct StreamsGroupTopologyDescriptionUpdateNode {
        name: Text [0..],
        /// 1 source, 2 processor, 3 sink.
        node_type: i8 [0..],
        /// The topics that a source reads.
        source_topics: Vec<Text> [0..],
        /// The topic that a sink writes; null if it is chosen for each record.
        sink_topic: Option<Text> [0.., nullable 0..],
        /// The stores that a processor uses.
        stores: Vec<Text> [0..],
        /// The names of the nodes that follow.
        successors: Vec<Text> [0..],
    }

    /// The result.
    pub struct StreamsGroupTopologyDescriptionUpdateResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
    }
}

request!(
    StreamsGroupTopologyDescriptionUpdate,
    StreamsGroupTopologyDescriptionUpdateRequest => StreamsGroupTopologyDescriptionUpdateResponse
);
