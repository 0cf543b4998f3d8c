//! ConsumerGroupDescribe (69), versions 0–1: the states, members and assignments of consumer
//! groups.
//!
//! A group is denied if it has a topic that the client may not describe, because its assignments
//! would reveal the topic.

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_coordinators::group::GroupRequest;
use milena_protocol::api::consumer_group_describe::{
    ConsumerGroupDescribeGroup, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use milena_protocol::codec::Text;
use milena_runtime::request::RequestContext;

use crate::broker::Broker;
use crate::request_steps::described_groups::{
    self, DescribedGroup, DescriptionHead, description_head,
};
use crate::request_steps::groups;

/// Describes groups, each by its own coordinator.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let how = (groups::check_consumer_protocol(&broker), request.include_authorized_operations);
    let describe = GroupRequest::ConsumerDescribe;
    let groups =
        described_groups::describe(&broker, &context, request.group_ids, how, describe).await;
    ConsumerGroupDescribeResponse { groups, ..Default::default() }
}

impl DescribedGroup for ConsumerGroupDescribeGroup {
    description_head!();

    fn topics(&self) -> BTreeSet<&Text> {
        let assignments =
            self.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
        assignments
            .flat_map(|assignment| &assignment.topic_partitions)
            .map(|partitions| &partitions.topic_name)
            .collect()
    }
}
