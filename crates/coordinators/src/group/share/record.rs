//! The records of share groups (types 10 to 15 in `__consumer_offsets`).

use std::collections::BTreeSet;

use milena_cluster::coordinator::record::{read_key, read_optional, split};
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::share_group::{
    ShareGroupCurrentMemberAssignmentTopicPartitions, ShareGroupCurrentMemberAssignmentValue,
    ShareGroupMemberMetadataValue, ShareGroupMetadataValue, ShareGroupStatePartitionMetadataValue,
    ShareGroupTargetAssignmentMemberTopicPartition, ShareGroupTargetAssignmentMemberValue,
};

use super::member::ShareGroupMember;
use crate::group::assignor::PartitionsByTopic;
use crate::group::membership::{AssignmentValue, GroupKey, MemberKey, RecordBuilder, RecordTypes};

const MEMBER: i16 = 10;
pub(super) const GROUP: i16 = 11;
const ASSIGNMENT: i16 = 12;
const TARGET: i16 = 13;
const CURRENT: i16 = 14;
pub(super) const STATES: i16 = 15;

/// The member state in every record. Share groups have no other.
const STABLE: i8 = 0;

/// A record of a share group; without a value it is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum ShareGroupRecord {
    Member(MemberKey, Option<ShareGroupMemberMetadataValue>),
    /// The group epoch, and the hash over the subscribed topics.
    Group(GroupKey, Option<ShareGroupMetadataValue>),
    /// The group epoch for which the target assignment was computed.
    Assignment(GroupKey, Option<AssignmentValue>),
    Target(MemberKey, Option<ShareGroupTargetAssignmentMemberValue>),
    Current(MemberKey, Option<ShareGroupCurrentMemberAssignmentValue>),
    States(GroupKey, Option<ShareGroupStatePartitionMetadataValue>),
}

impl ShareGroupRecord {
    /// Decodes a record; none if it is of another type or malformed.
    pub fn read(key: &[u8], value: Option<&[u8]>) -> Option<Self> {
        let (kind, rest) = split(key)?;
        Some(match kind {
            MEMBER => Self::Member(read_key(rest)?, read_optional(value)?),
            GROUP => Self::Group(read_key(rest)?, read_optional(value)?),
            ASSIGNMENT => Self::Assignment(read_key(rest)?, read_optional(value)?),
            TARGET => Self::Target(read_key(rest)?, read_optional(value)?),
            CURRENT => Self::Current(read_key(rest)?, read_optional(value)?),
            STATES => Self::States(read_key(rest)?, read_optional(value)?),
            _ => return None,
        })
    }

    pub fn group_id(&self) -> &Text {
        match self {
            Self::Group(key, _) | Self::Assignment(key, _) | Self::States(key, _) => &key.group_id,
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

pub(super) fn member_value(member: &ShareGroupMember) -> ShareGroupMemberMetadataValue {
    ShareGroupMemberMetadataValue {
        rack_id: member.rack_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        subscribed_topic_names: member.topics.iter().cloned().collect(),
    }
}

pub(super) fn target_value(
    partitions: &PartitionsByTopic,
) -> ShareGroupTargetAssignmentMemberValue {
    let each = |(topic, partitions): (&_, &BTreeSet<_>)| {
        let partitions = partitions.iter().copied().collect();
        ShareGroupTargetAssignmentMemberTopicPartition { topic_id: *topic, partitions }
    };
    ShareGroupTargetAssignmentMemberValue {
        topic_partitions: partitions.iter().map(each).collect(),
    }
}

pub(super) fn current_value(member: &ShareGroupMember) -> ShareGroupCurrentMemberAssignmentValue {
    let each = |(topic, partitions): (&_, &BTreeSet<_>)| {
        let partitions = partitions.iter().copied().collect();
        ShareGroupCurrentMemberAssignmentTopicPartitions { topic_id: *topic, partitions }
    };
    ShareGroupCurrentMemberAssignmentValue {
        member_epoch: member.epoch,
        previous_member_epoch: member.previous_epoch,
        state: STABLE,
        assigned_partitions: member.assigned.iter().map(each).collect(),
    }
}
