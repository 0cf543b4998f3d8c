//! Description of streams groups, and the records that delete them.

use milena_cluster::coordinator::CoordinatorRecord;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::api::streams_group_describe::{
    StreamsGroupDescribeAssignment, StreamsGroupDescribeEndpoint, StreamsGroupDescribeGroup,
    StreamsGroupDescribeKeyValue, StreamsGroupDescribeMember, StreamsGroupDescribeSubtopology,
    StreamsGroupDescribeTaskIds, StreamsGroupDescribeTopicInfo, StreamsGroupDescribeTopology,
};
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::streams_group::{
    StreamsGroupTopologySubtopology, StreamsGroupTopologyTopicInfo,
};
use milena_protocol::ids::{PartitionIndex, Timestamp};

use super::group::StreamsGroup;
use super::member::StreamsGroupMember;
use super::partition_counts::{self, ResolvedTopology};
use super::record::{ASSIGNMENT, GROUP, TOPOLOGY, record_builder};
use super::rules::StreamsGroupRules;
use super::task::{TaskId, TaskRole, by_subtopology};

const STICKY: Text = Text::from_static("sticky");

impl<R: StreamsGroupRules> StreamsGroup<R> {
    /// Describes the group for StreamsGroupDescribe, without the caller's authorized operations.
    pub fn describe(&self, topics: &MetadataImage) -> StreamsGroupDescribeGroup {
        let topology = self.topology.as_ref();
        let resolved = topology.and_then(|it| partition_counts::resolve(it, topics).ok());
        let resolved = resolved.unwrap_or_default();
        let topology = topology.map(|topology| StreamsGroupDescribeTopology {
            epoch: topology.epoch,
            subtopologies: Some(
                topology.subtopologies.iter().map(|it| subtopology(it, &resolved)).collect(),
            ),
        });
        StreamsGroupDescribeGroup {
            group_id: self.id.clone(),
            group_state: self.state().name().into(),
            group_epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            topology,
            members: self.members.values().map(|member| self.describe_member(member)).collect(),
            topology_description: self.topology_description().cloned(),
            assignor_name: Some(STICKY),
            ..Default::default()
        }
    }

    fn describe_member(&self, member: &StreamsGroupMember) -> StreamsGroupDescribeMember {
        let endpoint = member.user_endpoint.as_ref();
        let tag = |(key, value): (&Text, &Text)| StreamsGroupDescribeKeyValue {
            key: key.clone(),
            value: value.clone(),
        };
        let target = self.targets.get(&member.id);
        StreamsGroupDescribeMember {
            member_id: member.id.clone(),
            member_epoch: member.epoch,
            instance_id: member.instance_id.clone(),
            rack_id: member.rack_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            topology_epoch: member.topology_epoch,
            process_id: member.process_id.clone(),
            user_endpoint: endpoint.map(|endpoint| StreamsGroupDescribeEndpoint {
                host: endpoint.host.clone(),
                port: endpoint.port,
            }),
            client_tags: member.client_tags.iter().map(tag).collect(),
            assignment: assignment(|| member.assigned.keys()),
            target_assignment: assignment(|| target.into_iter().flatten()),
            ..Default::default()
        }
    }

    /// The tombstones that delete the group. The caller checks first that it is
    /// [deserted](Self::is_deserted).
    pub fn tombstones(&self) -> Vec<CoordinatorRecord> {
        let mut records = record_builder(&self.id);
        self.members.keys().for_each(|id| records.delete_member(id));
        [ASSIGNMENT, GROUP, TOPOLOGY].into_iter().for_each(|kind| records.delete(kind, None));
        records.list
    }

    /// The records that make `now` the time at which the group [became empty](Self::empty_since).
    pub fn empty_from(&self, now: Timestamp) -> Vec<CoordinatorRecord> {
        let mut records = record_builder(&self.id);
        records.assignment(self.epoch, now);
        records.list
    }
}

fn assignment<'a, I: Iterator<Item = &'a (TaskRole, TaskId)>>(
    tasks: impl Fn() -> I,
) -> StreamsGroupDescribeAssignment {
    let ids = |role| {
        let grouped = by_subtopology(tasks(), role).into_iter();
        let each = grouped.map(|(id, partitions)| StreamsGroupDescribeTaskIds {
            subtopology_id: id.clone(),
            partitions,
        });
        each.collect()
    };
    StreamsGroupDescribeAssignment {
        active_tasks: ids(TaskRole::Active),
        standby_tasks: ids(TaskRole::Standby),
        warmup_tasks: Vec::new(),
    }
}

fn subtopology(
    of: &StreamsGroupTopologySubtopology,
    resolved: &ResolvedTopology,
) -> StreamsGroupDescribeSubtopology {
    let topic = |topic: &StreamsGroupTopologyTopicInfo| {
        let decided = resolved.internal_counts.get(&topic.name).copied().map(PartitionIndex);
        let configs = topic.topic_configs.iter().map(|it| StreamsGroupDescribeKeyValue {
            key: it.key.clone(),
            value: it.value.clone(),
        });
        StreamsGroupDescribeTopicInfo {
            name: topic.name.clone(),
            partitions: decided.unwrap_or(topic.partitions),
            replication_factor: topic.replication_factor,
            topic_configs: configs.collect(),
        }
    };
    StreamsGroupDescribeSubtopology {
        subtopology_id: of.subtopology_id.clone(),
        source_topics: of.source_topics.clone(),
        repartition_sink_topics: of.repartition_sink_topics.clone(),
        state_changelog_topics: of.state_changelog_topics.iter().map(topic).collect(),
        repartition_source_topics: of.repartition_source_topics.iter().map(topic).collect(),
    }
}
