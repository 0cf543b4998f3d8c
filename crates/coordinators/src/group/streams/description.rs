//! The topology description, which a member sends when a heartbeat response requests it (KIP-1331).
//!
//! Apache Kafka delegates storing descriptions to a plug-in. Here the coordinator keeps them in
//! memory, and requests them again after it has moved.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::time::MonotonicTime;
use milena_protocol::api::streams_group_describe::{
    StreamsGroupDescribeDescribedSubtopology, StreamsGroupDescribeGlobalStore,
    StreamsGroupDescribeNode, StreamsGroupDescribeTopologyDescription,
};
use milena_protocol::api::streams_group_topology_description_update::{
    StreamsGroupTopologyDescriptionUpdateNode, StreamsGroupTopologyDescriptionUpdateRequest,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::group::{DescribedTopology, StreamsGroup};
use super::rules::StreamsGroupRules;
use crate::group::decision::GroupError;
use crate::group::membership::unknown_member;

/// A description takes about this many times its size in memory.
const HEAP_FACTOR: usize = 2;
/// The largest description that is kept, counted as the bytes of its names and [`NODE_BYTES`] for
/// each node. A topology of a thousand processors has about 100 kB.
const MAX_BYTES: usize = 1 << 18;
/// The fixed cost of a node, excluding its names.
const NODE_BYTES: usize = 100;
/// How long a member has to send the description before it is requested from another one.
/// Applications may have disabled descriptions.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The first heartbeat version that can request a description.
const MIN_VERSION: i16 = 1;

impl<R: StreamsGroupRules> StreamsGroup<R> {
    /// Returns whether a heartbeat response should request the description. It is requested from
    /// one member at a time.
    pub fn requests_description(&mut self, now: MonotonicTime, version: i16, epoch: i32) -> bool {
        let is_due = match self.volatile_state.description {
            DescribedTopology::Unknown => true,
            DescribedTopology::Requested(until) => until <= now,
            DescribedTopology::Refused | DescribedTopology::Known(_) => false,
        };
        let asks = is_due && version >= MIN_VERSION && epoch >= 0 && self.topology.is_some();
        if asks {
            self.volatile_state.description = DescribedTopology::Requested(now.plus(TIMEOUT));
        }
        asks
    }

    /// Stores a description that a member has sent.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID (25), INVALID_REQUEST (42) if the group runs another topology,
    /// STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED (135) if it is too large.
    pub fn describe_topology(
        &mut self,
        request: &StreamsGroupTopologyDescriptionUpdateRequest,
    ) -> Result<(), GroupError> {
        if !self.members.contains_key(&request.member_id) {
            return Err(unknown_member(&self.id, &request.member_id));
        }
        let epoch = self.topology.as_ref().map(|topology| topology.epoch);
        if epoch != Some(request.topology_epoch) {
            let message = format!(
                "Topology epoch {} does not match the group's current topology epoch {}.",
                request.topology_epoch,
                epoch.map_or("none".to_owned(), |epoch| epoch.to_string())
            );
            return Err(GroupError::new(ErrorCode::INVALID_REQUEST, message));
        }
        let size = description_size(request);
        if size > MAX_BYTES {
            self.volatile_state.description = DescribedTopology::Refused;
            let code = ErrorCode::STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED;
            let message =
                format!("The description has {size} bytes, and the limit is {MAX_BYTES}.");
            return Err(GroupError::new(code, message));
        }
        self.volatile_state.description = DescribedTopology::Known(Arc::new(kept(request)));
        self.volatile_state.description_bytes = HEAP_FACTOR * size;
        Ok(())
    }

    /// By how much the group would grow with this description.
    pub(in crate::group) fn description_growth(
        &self,
        request: &StreamsGroupTopologyDescriptionUpdateRequest,
    ) -> usize {
        let size = description_size(request);
        let before =
            self.topology_description().map_or(0, |_| self.volatile_state.description_bytes);
        if size > MAX_BYTES { 0 } else { (HEAP_FACTOR * size).saturating_sub(before) }
    }

    pub(super) fn topology_description(&self) -> Option<&StreamsGroupDescribeTopologyDescription> {
        match &self.volatile_state.description {
            DescribedTopology::Known(description) => Some(description),
            _ => None,
        }
    }
}

fn nodes(
    request: &StreamsGroupTopologyDescriptionUpdateRequest,
) -> impl Iterator<Item = &StreamsGroupTopologyDescriptionUpdateNode> {
    let description = &request.topology_description;
    let global = description.global_stores.iter().flat_map(|it| [&it.source, &it.processor]);
    description.subtopologies.iter().flat_map(|it| &it.nodes).chain(global)
}

fn size(node: &StreamsGroupTopologyDescriptionUpdateNode) -> usize {
    let lists = [&node.source_topics, &node.stores, &node.successors];
    let names = lists.into_iter().flatten().chain(&node.sink_topic).chain([&node.name]);
    NODE_BYTES + names.map(|name| name.len() + size_of::<Text>()).sum::<usize>()
}

/// Copies the description into the response format. Slices would keep the request's frame in
/// memory.
fn kept(
    request: &StreamsGroupTopologyDescriptionUpdateRequest,
) -> StreamsGroupDescribeTopologyDescription {
    let description = &request.topology_description;
    let subtopologies =
        description.subtopologies.iter().map(|part| StreamsGroupDescribeDescribedSubtopology {
            subtopology_id: part.subtopology_id.detach(),
            nodes: part.nodes.iter().map(node).collect(),
        });
    let stores = description.global_stores.iter().map(|store| StreamsGroupDescribeGlobalStore {
        source: node(&store.source),
        processor: node(&store.processor),
    });
    StreamsGroupDescribeTopologyDescription {
        subtopologies: subtopologies.collect(),
        global_stores: stores.collect(),
    }
}

fn node(of: &StreamsGroupTopologyDescriptionUpdateNode) -> StreamsGroupDescribeNode {
    let copies = |names: &[Text]| names.iter().map(Text::detach).collect();
    StreamsGroupDescribeNode {
        name: of.name.detach(),
        node_type: of.node_type,
        source_topics: copies(&of.source_topics),
        sink_topic: of.sink_topic.as_ref().map(Text::detach),
        stores: copies(&of.stores),
        successors: copies(&of.successors),
    }
}

fn description_size(request: &StreamsGroupTopologyDescriptionUpdateRequest) -> usize {
    let parts = request.topology_description.subtopologies.iter();
    let ids = parts.map(|part| size_of::<Text>() + part.subtopology_id.len());
    nodes(request).map(size).chain(ids).fold(0, usize::saturating_add)
}
