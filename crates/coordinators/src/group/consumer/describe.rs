//! Description and deletion of consumer groups.

use milena_cluster::coordinator::CoordinatorRecord;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::api::consumer_group_describe::{
    ConsumerGroupDescribeAssignment, ConsumerGroupDescribeGroup, ConsumerGroupDescribeMember,
    ConsumerGroupDescribeTopicPartitions,
};
use milena_protocol::ids::{PartitionIndex, Timestamp, Uuid};
use milena_protocol::partition::TopicPartition;

use super::group::ConsumerGroup;
use super::member::ConsumerGroupMember;
use super::record::{EXPRESSION, GROUP, TOPICS, record_builder};
use super::rules::ConsumerGroupRules;
use super::settings::ConsumerGroupSettings;
use crate::group::assignor::PartitionsByTopic;

const CLASSIC: i8 = 0;
const CONSUMER: i8 = 1;

impl<R: ConsumerGroupRules> ConsumerGroup<R> {
    /// Describes the group for ConsumerGroupDescribe, without the caller's authorized operations
    /// and without deleted topics.
    pub fn describe(
        &self,
        topics: &MetadataImage,
        settings: &ConsumerGroupSettings,
    ) -> ConsumerGroupDescribeGroup {
        ConsumerGroupDescribeGroup {
            group_id: self.id.clone(),
            group_state: self.state().name().into(),
            group_epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            assignor_name: self.assignor(settings).name().into(),
            members: self.members().map(|member| self.describe_member(member, topics)).collect(),
            ..Default::default()
        }
    }

    /// Returns the partitions that the members own, without those of deleted topics.
    pub(crate) fn assigned_partitions(&self, topics: &MetadataImage) -> Vec<TopicPartition> {
        let mut assigned = Vec::new();
        for (id, owned) in self.members().flat_map(|member| member.assigned.iter()) {
            let Some(topic) = topics.topic_by_id(*id) else { continue };
            assigned.extend(owned.keys().map(|it| TopicPartition::new(topic.name().clone(), *it)));
        }
        assigned
    }

    fn describe_member(
        &self,
        member: &ConsumerGroupMember,
        topics: &MetadataImage,
    ) -> ConsumerGroupDescribeMember {
        // A member owns a partition until it has confirmed the revocation.
        let mut owned = PartitionsByTopic::new();
        for (id, partitions) in member.assigned.iter().chain(member.pending.iter()) {
            owned.entry(*id).or_default().extend(partitions.keys().copied());
        }
        let assigned = owned.iter().map(|(id, indexes)| (*id, indexes.iter().copied().collect()));
        let target = self.targets.get(&member.id).into_iter().flatten();
        let target = target.map(|(id, partitions)| (*id, partitions.iter().copied().collect()));
        ConsumerGroupDescribeMember {
            member_id: member.id.clone(),
            instance_id: member.instance_id.clone(),
            rack_id: member.rack_id.clone(),
            member_epoch: member.epoch,
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            subscribed_topic_names: member.topics.iter().cloned().collect(),
            subscribed_topic_regex: Some(member.expression.clone().unwrap_or_default()),
            assignment: described(assigned, topics),
            target_assignment: described(target, topics),
            member_type: if member.classic.is_some() { CLASSIC } else { CONSUMER },
        }
    }

    /// Whether a member subscribes to a topic. Then its offsets cannot be deleted
    /// (GROUP_SUBSCRIBED_TO_TOPIC) and do not expire.
    pub fn subscribes(&self, topic: &str) -> bool {
        self.subscription_counts.has_name(topic)
            || self.expressions.values().any(|expression| expression.topics.contains(topic))
    }

    /// The tombstones that delete the group. The caller checks first that it is
    /// [deserted](Self::is_deserted).
    pub fn tombstones(&self) -> Vec<CoordinatorRecord> {
        let mut records = record_builder(&self.id);
        records.delete_members(self.members.keys(), self.targets.keys());
        self.expressions.keys().for_each(|expression| records.delete(EXPRESSION, Some(expression)));
        if self.has_topics_record {
            records.delete(TOPICS, None);
        }
        records.delete(GROUP, None);
        records.list
    }

    /// The records that make `now` the time at which the group [became empty](Self::empty_since).
    pub fn empty_from(&self, now: Timestamp) -> Vec<CoordinatorRecord> {
        let mut records = record_builder(&self.id);
        records.assignment(self.epoch, now);
        records.list
    }
}

fn described(
    owned: impl Iterator<Item = (Uuid, Vec<PartitionIndex>)>,
    topics: &MetadataImage,
) -> ConsumerGroupDescribeAssignment {
    let describe = |(topic_id, partitions)| {
        let topic_name = topics.topic_by_id(topic_id)?.name().clone();
        Some(ConsumerGroupDescribeTopicPartitions { topic_id, topic_name, partitions })
    };
    ConsumerGroupDescribeAssignment { topic_partitions: owned.filter_map(describe).collect() }
}
