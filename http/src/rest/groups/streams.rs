//! Presents streams groups like consumer groups, using the partitions of their tasks.

use std::collections::{BTreeMap, BTreeSet};

use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::api::streams_group_describe::{
    StreamsGroupDescribeGroup, StreamsGroupDescribeMember, StreamsGroupDescribeRequest,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::description::{GroupDescription, GroupMember, TopicPartition};
use crate::context::error::Failure;
use crate::context::forwarding::VersionedRequest;
use crate::context::request_context::HttpRequestContext;
use milena_broker::broker::described_groups;
use milena_broker::handlers::streams_group_describe;
use milena_broker::security::{AclOperation, AclResource};

/// The topics that each subtopology reads.
type Sources = BTreeMap<Text, Vec<Text>>;

impl HttpRequestContext {
    /// Describes a streams group; `None` if it does not exist.
    ///
    /// # Errors
    /// If the request to the coordinator fails, or the caller may not see the group's topics.
    pub(super) async fn find_streams_group(
        &self,
        id: &str,
    ) -> Result<Option<GroupDescription>, Failure> {
        let request =
            StreamsGroupDescribeRequest { group_ids: vec![id.into()], ..Default::default() };
        let (right, asked) = ((AclOperation::Describe, id), VersionedRequest::newest(request));
        let response =
            self.send_to_coordinator(right, asked, streams_group_describe::handle).await?;
        let missing = [ErrorCode::GROUP_ID_NOT_FOUND, ErrorCode::UNSUPPORTED_VERSION];
        let found = response.groups.into_iter().next();
        let Some(group) = found.filter(|group| !missing.contains(&group.error_code)) else {
            return Ok(None);
        };
        // Another broker does not know which topics the caller may see.
        let context = self.context::<StreamsGroupDescribeRequest>();
        let group = described_groups::checked_topics(&self.broker, &context, group);
        let of_group = (AclOperation::Describe, AclResource::Group(id));
        self.check_answer(group.error_code, group.error_message.as_ref(), of_group)?;
        Ok(Some(described(group, &self.broker.metadata.image_owned())))
    }
}

fn described(group: StreamsGroupDescribeGroup, image: &MetadataImage) -> GroupDescription {
    let parts = group.topology.and_then(|topology| topology.subtopologies).unwrap_or_default();
    let sources: Sources = parts
        .into_iter()
        .map(|part| {
            let internal = part.repartition_source_topics.into_iter().map(|topic| topic.name);
            (part.subtopology_id, part.source_topics.into_iter().chain(internal).collect())
        })
        .collect();
    let member = |member: StreamsGroupDescribeMember| GroupMember {
        assigned: partitions(&member, &sources, image),
        id: member.member_id.to_string(),
        instance_id: member.instance_id.map(|id| id.to_string()),
        client_id: member.client_id.to_string(),
    };
    GroupDescription {
        id: group.group_id.to_string(),
        kind: "STREAMS",
        state: group.group_state.to_string(),
        assignor: group.assignor_name.map(|name| name.to_string()).unwrap_or_default(),
        is_simple: false,
        is_mixed: false,
        members: group.members.into_iter().map(member).collect(),
    }
}

/// Returns the partitions that a member's active tasks read. The topics of a task may have
/// different partition counts.
fn partitions(
    member: &StreamsGroupDescribeMember,
    sources: &Sources,
    image: &MetadataImage,
) -> BTreeSet<TopicPartition> {
    let mut read = BTreeSet::new();
    for tasks in &member.assignment.active_tasks {
        for topic in sources.get(&tasks.subtopology_id).into_iter().flatten() {
            let exists =
                |index| image.topic(topic).is_some_and(|topic| topic.partition(index).is_some());
            let there = tasks.partitions.iter().copied().filter(|index| exists(*index));
            read.extend(there.map(|index| (topic.clone(), index.0)));
        }
    }
    read
}
