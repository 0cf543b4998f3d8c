//! The records of streams groups (types 17 and 19 to 23 in `__consumer_offsets`).

use std::collections::BTreeMap;

use milena_cluster::coordinator::record::{read_key, read_optional, split};
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::streams_group::{
    StreamsGroupCurrentMemberAssignmentTaskIds, StreamsGroupCurrentMemberAssignmentValue,
    StreamsGroupMemberMetadataEndpoint, StreamsGroupMemberMetadataKeyValue,
    StreamsGroupMemberMetadataValue, StreamsGroupMetadataValue,
    StreamsGroupTargetAssignmentMemberTaskIds, StreamsGroupTargetAssignmentMemberValue,
    StreamsGroupTopologyValue,
};
use milena_protocol::ids::PartitionIndex;

use super::member::{StreamsGroupMember, UserEndpoint};
use super::task::{HeldTasks, TargetTasks, TaskId, TaskRole, by_subtopology};
use crate::group::membership::{
    AssignmentValue, GroupKey, MemberKey, MemberState, RecordBuilder, RecordTypes,
};

pub(super) const GROUP: i16 = 17;
const MEMBER: i16 = 19;
pub(super) const ASSIGNMENT: i16 = 20;
const TARGET: i16 = 21;
const CURRENT: i16 = 22;
pub(super) const TOPOLOGY: i16 = 23;

/// The number of the first member state.
const STABLE: i8 = 1;

/// A record of a streams group; without a value it is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum StreamsGroupRecord {
    /// The group epoch, and what the last assignment depends on.
    Group(GroupKey, Option<StreamsGroupMetadataValue>),
    Member(MemberKey, Option<Box<StreamsGroupMemberMetadataValue>>),
    /// The group epoch for which the target assignment was computed.
    Assignment(GroupKey, Option<AssignmentValue>),
    Target(MemberKey, Option<StreamsGroupTargetAssignmentMemberValue>),
    Current(MemberKey, Option<Box<StreamsGroupCurrentMemberAssignmentValue>>),
    Topology(GroupKey, Option<StreamsGroupTopologyValue>),
}

impl StreamsGroupRecord {
    /// Decodes a record; none if it is of another type or malformed.
    pub fn read(key: &[u8], value: Option<&[u8]>) -> Option<Self> {
        let (kind, rest) = split(key)?;
        Some(match kind {
            GROUP => Self::Group(read_key(rest)?, read_optional(value)?),
            MEMBER => Self::Member(read_key(rest)?, read_optional(value)?.map(Box::new)),
            ASSIGNMENT => Self::Assignment(read_key(rest)?, read_optional(value)?),
            TARGET => Self::Target(read_key(rest)?, read_optional(value)?),
            CURRENT => Self::Current(read_key(rest)?, read_optional(value)?.map(Box::new)),
            TOPOLOGY => Self::Topology(read_key(rest)?, read_optional(value)?),
            _ => return None,
        })
    }

    pub fn group_id(&self) -> &Text {
        match self {
            Self::Group(key, _) | Self::Assignment(key, _) | Self::Topology(key, _) => {
                &key.group_id
            }
            Self::Member(key, _) | Self::Target(key, _) | Self::Current(key, _) => &key.group_id,
        }
    }
}

pub(super) fn record_builder(group_id: &Text) -> RecordBuilder {
    let types = RecordTypes {
        group: GROUP,
        member: MEMBER,
        assignment: ASSIGNMENT,
        target: TARGET,
        current: CURRENT,
    };
    RecordBuilder::new(types, group_id)
}

pub(super) fn member_value(member: &StreamsGroupMember) -> StreamsGroupMemberMetadataValue {
    let endpoint = member.user_endpoint.as_ref();
    let tag = |(key, value): (&Text, &Text)| StreamsGroupMemberMetadataKeyValue {
        key: key.clone(),
        value: value.clone(),
    };
    StreamsGroupMemberMetadataValue {
        instance_id: member.instance_id.clone(),
        rack_id: member.rack_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        topology_epoch: member.topology_epoch,
        process_id: member.process_id.clone(),
        user_endpoint: endpoint.map(|endpoint| StreamsGroupMemberMetadataEndpoint {
            host: endpoint.host.clone(),
            port: endpoint.port,
        }),
        client_tags: member.client_tags.iter().map(tag).collect(),
    }
}

pub(super) fn target_value(tasks: &TargetTasks) -> StreamsGroupTargetAssignmentMemberValue {
    let ids = |role| {
        let grouped = by_subtopology(tasks.iter(), role).into_iter();
        let each = grouped.map(|(id, partitions)| StreamsGroupTargetAssignmentMemberTaskIds {
            subtopology_id: id.clone(),
            partitions,
        });
        each.collect()
    };
    StreamsGroupTargetAssignmentMemberValue {
        active_tasks: ids(TaskRole::Active),
        standby_tasks: ids(TaskRole::Standby),
        warmup_tasks: Vec::new(),
    }
}

pub(super) fn current_value(
    member: &StreamsGroupMember,
) -> StreamsGroupCurrentMemberAssignmentValue {
    StreamsGroupCurrentMemberAssignmentValue {
        member_epoch: member.epoch,
        previous_member_epoch: member.previous_epoch,
        state: member.state.code(STABLE),
        active_tasks: held_ids(&member.assigned, TaskRole::Active),
        standby_tasks: held_ids(&member.assigned, TaskRole::Standby),
        warmup_tasks: Vec::new(),
        active_tasks_pending_revocation: held_ids(&member.pending, TaskRole::Active),
        standby_tasks_pending_revocation: held_ids(&member.pending, TaskRole::Standby),
        warmup_tasks_pending_revocation: Vec::new(),
    }
}

/// The tasks of one role. Only active tasks have the epochs in which they were assigned.
fn held_ids(tasks: &HeldTasks, role: TaskRole) -> Vec<StreamsGroupCurrentMemberAssignmentTaskIds> {
    let mut grouped: BTreeMap<&Text, (Vec<PartitionIndex>, Vec<i32>)> = BTreeMap::new();
    for ((_, task), epoch) in tasks.iter().filter(|((of, _), _)| *of == role) {
        let (partitions, epochs) = grouped.entry(&task.subtopology).or_default();
        partitions.push(task.partition);
        if role == TaskRole::Active {
            epochs.push(*epoch);
        }
    }
    let each = grouped.into_iter().map(|(id, (partitions, epochs))| {
        StreamsGroupCurrentMemberAssignmentTaskIds {
            subtopology_id: id.clone(),
            partitions,
            assignment_epochs: Some(epochs),
        }
    });
    each.collect()
}

pub(super) fn read_target(value: &StreamsGroupTargetAssignmentMemberValue) -> TargetTasks {
    let mut tasks = TargetTasks::new();
    let of = [(TaskRole::Active, &value.active_tasks), (TaskRole::Standby, &value.standby_tasks)];
    for (role, ids) in of {
        for id in ids {
            let subtopology = id.subtopology_id.detach();
            tasks.extend(id.partitions.iter().map(|partition| {
                (role, TaskId { subtopology: subtopology.clone(), partition: *partition })
            }));
        }
    }
    tasks
}

pub(super) fn place_member(
    member: &mut StreamsGroupMember,
    value: &StreamsGroupCurrentMemberAssignmentValue,
) {
    let read = |active: &[StreamsGroupCurrentMemberAssignmentTaskIds], standby: &[_]| {
        let mut tasks = HeldTasks::new();
        for (role, ids) in [(TaskRole::Active, active), (TaskRole::Standby, standby)] {
            for id in ids {
                let subtopology = id.subtopology_id.detach();
                let epochs = id.assignment_epochs.as_deref().unwrap_or_default();
                for (index, partition) in id.partitions.iter().enumerate() {
                    let epoch = epochs.get(index).copied().unwrap_or(value.member_epoch);
                    let task = TaskId { subtopology: subtopology.clone(), partition: *partition };
                    tasks.insert((role, task), epoch);
                }
            }
        }
        tasks
    };
    member.epoch = value.member_epoch;
    member.previous_epoch = value.previous_member_epoch;
    member.state = MemberState::of_code(value.state, STABLE);
    member.assigned = read(&value.active_tasks, &value.standby_tasks);
    member.pending =
        read(&value.active_tasks_pending_revocation, &value.standby_tasks_pending_revocation);
}

pub(super) fn describe_member(
    member: &mut StreamsGroupMember,
    value: &StreamsGroupMemberMetadataValue,
) {
    let detach = |text: &Option<Text>| text.as_ref().map(Text::detach);
    let tags = value.client_tags.iter().map(|tag| (tag.key.detach(), tag.value.detach()));
    member.instance_id = detach(&value.instance_id);
    member.rack_id = detach(&value.rack_id);
    member.client_id = value.client_id.detach();
    member.client_host = value.client_host.detach();
    member.rebalance_timeout_ms = value.rebalance_timeout_ms;
    member.topology_epoch = value.topology_epoch;
    member.process_id = value.process_id.detach();
    member.user_endpoint = value
        .user_endpoint
        .as_ref()
        .map(|endpoint| UserEndpoint { host: endpoint.host.detach(), port: endpoint.port });
    member.client_tags = tags.collect();
}
