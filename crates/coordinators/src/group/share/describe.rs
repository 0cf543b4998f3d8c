//! Description of share groups, and the records that delete them.

use milena_cluster::coordinator::CoordinatorRecord;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::api::share_group_describe::{
    ShareGroupDescribeAssignment, ShareGroupDescribeGroup, ShareGroupDescribeMember,
    ShareGroupDescribeTopicPartitions,
};
use milena_protocol::codec::Text;

use super::group::ShareGroup;
use super::member::ShareGroupMember;
use super::record::{GROUP, STATES, record_builder};

const SIMPLE: Text = Text::from_static("simple");

impl ShareGroup {
    /// Describes the group for ShareGroupDescribe, without the caller's authorized operations and
    /// without deleted topics.
    pub fn describe(&self, topics: &MetadataImage) -> ShareGroupDescribeGroup {
        ShareGroupDescribeGroup {
            group_id: self.id.clone(),
            group_state: self.state().name().into(),
            group_epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            assignor_name: SIMPLE,
            members: self.members().map(|member| describe_member(member, topics)).collect(),
            ..Default::default()
        }
    }

    /// Returns a record that removes deleted topics from the group's state, or nothing if there are
    /// none.
    pub fn forget_gone_topics(&self, topics: &MetadataImage) -> Vec<CoordinatorRecord> {
        let mut states = self.states.clone().unwrap_or_default();
        if states.forget_gone(topics) { self.states_record(&states) } else { Vec::new() }
    }

    pub fn tombstones(&self) -> Vec<CoordinatorRecord> {
        let mut records = record_builder(&self.id);
        records.delete_members(self.members.keys(), self.targets.keys());
        records.delete(STATES, None);
        records.delete(GROUP, None);
        records.list
    }
}

fn describe_member(member: &ShareGroupMember, topics: &MetadataImage) -> ShareGroupDescribeMember {
    let assigned = member.assigned.iter().filter_map(|(topic_id, partitions)| {
        Some(ShareGroupDescribeTopicPartitions {
            topic_id: *topic_id,
            topic_name: topics.topic_by_id(*topic_id)?.name().clone(),
            partitions: partitions.iter().copied().collect(),
        })
    });
    ShareGroupDescribeMember {
        member_id: member.id.clone(),
        rack_id: member.rack_id.clone(),
        member_epoch: member.epoch,
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        subscribed_topic_names: member.topics.iter().cloned().collect(),
        assignment: ShareGroupDescribeAssignment { topic_partitions: assigned.collect() },
    }
}
