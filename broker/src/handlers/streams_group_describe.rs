//! StreamsGroupDescribe (89), versions 0–1: states, topologies and members of streams groups
//! (KIP-1071).
//!
//! A group that uses a topic which the client may not describe is denied, and its members are
//! omitted. The topology description (KIP-1331) is omitted if it names such a topic.

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_coordinators::group::GroupRequest;
use milena_protocol::api::streams_group_describe::{
    StreamsGroupDescribeGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    StreamsGroupDescribeSubtopology, StreamsGroupDescribeTopologyDescription,
};
use milena_protocol::codec::Text;
use milena_runtime::request::RequestContext;
use milena_runtime::security::AclOperation;

use crate::broker::Broker;
use crate::request_steps::described_groups::{
    self, DescribedGroup, DescriptionHead, description_head,
};
use crate::request_steps::{groups, resolve};

/// The status of a description that was requested but is not stored.
const NOT_STORED: i8 = 1;
/// The status of a description that is available.
const PRESENT: i8 = 3;

/// Describes groups, each by its own coordinator.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: StreamsGroupDescribeRequest,
) -> StreamsGroupDescribeResponse {
    let is_topology_asked = request.include_topology_description;
    let how = (groups::check_streams_protocol(&broker), request.include_authorized_operations);
    let describe = GroupRequest::StreamsDescribe;
    let mut groups: Vec<StreamsGroupDescribeGroup> =
        described_groups::describe(&broker, &context, request.group_ids, how, describe).await;
    for group in groups.iter_mut().filter(|group| group.error_code.is_none()) {
        let may_see =
            |topic: &Text| resolve::check(&broker, &context, AclOperation::Describe, topic).is_ok();
        group.topology_description.take_if(|description| {
            !is_topology_asked || !described_topics(description).all(may_see)
        });
        group.topology_description_status = match group.topology_description {
            _ if !is_topology_asked => 0,
            None => NOT_STORED,
            Some(_) => PRESENT,
        };
    }
    StreamsGroupDescribeResponse { groups, ..Default::default() }
}

impl DescribedGroup for StreamsGroupDescribeGroup {
    description_head!();

    fn topics(&self) -> BTreeSet<&Text> {
        let topologies =
            self.topology.iter().filter_map(|topology| topology.subtopologies.as_ref());
        topologies.flatten().flat_map(topics_of).collect()
    }
}

fn described_topics(
    description: &StreamsGroupDescribeTopologyDescription,
) -> impl Iterator<Item = &Text> {
    let global = description.global_stores.iter().flat_map(|it| [&it.source, &it.processor]);
    let nodes = description.subtopologies.iter().flat_map(|it| &it.nodes).chain(global);
    nodes.flat_map(|node| node.source_topics.iter().chain(&node.sink_topic))
}

fn topics_of(subtopology: &StreamsGroupDescribeSubtopology) -> impl Iterator<Item = &Text> {
    let repartitioned = &subtopology.repartition_source_topics;
    let internal = repartitioned.iter().chain(&subtopology.state_changelog_topics);
    subtopology.source_topics.iter().chain(internal.map(|topic| &topic.name))
}
