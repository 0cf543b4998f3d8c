//! ShareGroupDescribe (77), version 1: states and members of share groups (KIP-932).
//!
//! A group that reads a topic which the client may not describe is denied, and its members are
//! omitted.

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_coordinators::group::GroupRequest;
use milena_protocol::api::share_group_describe::{
    ShareGroupDescribeGroup, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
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
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let how = (groups::check_share_protocol(&broker), request.include_authorized_operations);
    let describe = GroupRequest::ShareDescribe;
    let groups =
        described_groups::describe(&broker, &context, request.group_ids, how, describe).await;
    ShareGroupDescribeResponse { groups, ..Default::default() }
}

impl DescribedGroup for ShareGroupDescribeGroup {
    description_head!();

    fn topics(&self) -> BTreeSet<&Text> {
        let assigned = self.members.iter().flat_map(|member| &member.assignment.topic_partitions);
        assigned.map(|partitions| &partitions.topic_name).collect()
    }
}
