//! The records of share groups (types 10 to 15 in `__consumer_offsets`).

use std::collections::BTreeSet;

use milena_protocol::codec::{EncodeError, Text};
use milena_protocol::coordinator_record::share_group::{
    ShareGroupCurrentMemberAssignmentKey, ShareGroupCurrentMemberAssignmentTopicPartitions,
    ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataKey,
    ShareGroupMemberMetadataValue, ShareGroupMetadataKey, ShareGroupMetadataValue,
    ShareGroupStatePartitionMetadataKey, ShareGroupStatePartitionMetadataValue,
    ShareGroupTargetAssignmentMemberKey, ShareGroupTargetAssignmentMemberTopicPartition,
    ShareGroupTargetAssignmentMemberValue, ShareGroupTargetAssignmentMetadataKey,
    ShareGroupTargetAssignmentMetadataValue,
};
use milena_protocol::ids::Timestamp;
use milena_protocol::message::Message;

use super::member::ShareGroupMember;
use super::states::PartitionStates;
use crate::coordinator::CoordinatorRecord;
use crate::coordinator::record::{self, read_key, read_optional, split};
use crate::group::assignor::PartitionsByTopic;

const MEMBER: i16 = 10;
const GROUP: i16 = 11;
const ASSIGNMENT: i16 = 12;
const TARGET: i16 = 13;
const CURRENT: i16 = 14;
const STATES: i16 = 15;

const VERSION: i16 = 0;

/// The member state in every record. Share groups have no other.
const STABLE: i8 = 0;

/// A record of a share group; without a value it is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum ShareGroupRecord {
    /// The metadata of a member.
    Member(ShareGroupMemberMetadataKey, Option<ShareGroupMemberMetadataValue>),
    /// The group epoch, and the hash over the subscribed topics.
    Group(ShareGroupMetadataKey, Option<ShareGroupMetadataValue>),
    /// The group epoch for which the target assignment was computed.
    Assignment(
        ShareGroupTargetAssignmentMetadataKey,
        Option<ShareGroupTargetAssignmentMetadataValue>,
    ),
    /// The target assignment of a member.
    Target(ShareGroupTargetAssignmentMemberKey, Option<ShareGroupTargetAssignmentMemberValue>),
    /// The current assignment of a member.
    Current(ShareGroupCurrentMemberAssignmentKey, Option<ShareGroupCurrentMemberAssignmentValue>),
    /// The partitions that have a state.
    States(ShareGroupStatePartitionMetadataKey, Option<ShareGroupStatePartitionMetadataValue>),
}

impl ShareGroupRecord {
    /// Decodes a record; none if it is of another type or malformed.
    #[must_use]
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

    #[must_use]
    pub fn group_id(&self) -> &Text {
        match self {
            Self::Member(key, _) => &key.group_id,
            Self::Group(key, _) => &key.group_id,
            Self::Assignment(key, _) => &key.group_id,
            Self::Target(key, _) => &key.group_id,
            Self::Current(key, _) => &key.group_id,
            Self::States(key, _) => &key.group_id,
        }
    }

    #[must_use]
    pub fn is_tombstone(&self) -> bool {
        match self {
            Self::Member(_, value) => value.is_none(),
            Self::Group(_, value) => value.is_none(),
            Self::Assignment(_, value) => value.is_none(),
            Self::Target(_, value) => value.is_none(),
            Self::Current(_, value) => value.is_none(),
            Self::States(_, value) => value.is_none(),
        }
    }
}

/// Builds the records of one group.
///
/// The lengths of ids are checked before a decision, so that encoding a record cannot fail and
/// leave a gap in a batch.
#[derive(Debug)]
pub(super) struct ShareRecordBuilder<'a> {
    group_id: &'a Text,
    pub(super) list: Vec<CoordinatorRecord>,
}

impl<'a> ShareRecordBuilder<'a> {
    pub(super) fn new(group_id: &'a Text) -> Self {
        Self { group_id, list: Vec::new() }
    }

    fn push<K: Message, V: Message>(&mut self, kind: i16, key: &K, value: Option<&V>) {
        let encode = || -> Result<CoordinatorRecord, EncodeError> {
            let value = value.map(|value| record::value(VERSION, value)).transpose()?;
            Ok(CoordinatorRecord { key: record::key(kind, key)?, value })
        };
        self.list.push(encode().expect("ids are checked to fit into a key"));
    }

    pub(super) fn member(&mut self, member: &ShareGroupMember) {
        let value = ShareGroupMemberMetadataValue {
            rack_id: member.rack_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            subscribed_topic_names: member.topics.iter().cloned().collect(),
        };
        let (group_id, member_id) = (self.group_id.clone(), member.id.clone());
        self.push(MEMBER, &ShareGroupMemberMetadataKey { group_id, member_id }, Some(&value));
    }

    pub(super) fn group(&mut self, value: Option<&ShareGroupMetadataValue>) {
        let key = ShareGroupMetadataKey { group_id: self.group_id.clone() };
        self.push(GROUP, &key, value);
    }

    pub(super) fn assignment(&mut self, of: Option<(i32, Timestamp)>) {
        let key = ShareGroupTargetAssignmentMetadataKey { group_id: self.group_id.clone() };
        let value = of.map(|(assignment_epoch, assignment_timestamp)| {
            ShareGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp }
        });
        self.push(ASSIGNMENT, &key, value.as_ref());
    }

    pub(super) fn target(&mut self, member_id: &Text, partitions: Option<&PartitionsByTopic>) {
        let (group_id, member_id) = (self.group_id.clone(), member_id.clone());
        let each = |(topic, partitions): (&_, &BTreeSet<_>)| {
            let partitions = partitions.iter().copied().collect();
            ShareGroupTargetAssignmentMemberTopicPartition { topic_id: *topic, partitions }
        };
        let value = partitions.map(|partitions| ShareGroupTargetAssignmentMemberValue {
            topic_partitions: partitions.iter().map(each).collect(),
        });
        let key = ShareGroupTargetAssignmentMemberKey { group_id, member_id };
        self.push(TARGET, &key, value.as_ref());
    }

    pub(super) fn current(&mut self, member: &ShareGroupMember) {
        let each = |(topic, partitions): (&_, &BTreeSet<_>)| {
            let partitions = partitions.iter().copied().collect();
            ShareGroupCurrentMemberAssignmentTopicPartitions { topic_id: *topic, partitions }
        };
        let value = ShareGroupCurrentMemberAssignmentValue {
            member_epoch: member.epoch,
            previous_member_epoch: member.previous_epoch,
            state: STABLE,
            assigned_partitions: member.assigned.iter().map(each).collect(),
        };
        let (group_id, member_id) = (self.group_id.clone(), member.id.clone());
        let key = ShareGroupCurrentMemberAssignmentKey { group_id, member_id };
        self.push(CURRENT, &key, Some(&value));
    }

    pub(super) fn states(&mut self, states: Option<&PartitionStates>) {
        let key = ShareGroupStatePartitionMetadataKey { group_id: self.group_id.clone() };
        self.push(STATES, &key, states.map(PartitionStates::to_value).as_ref());
    }

    pub(super) fn no_current(&mut self, member_id: &Text) {
        let (group_id, member_id) = (self.group_id.clone(), member_id.clone());
        let key = ShareGroupCurrentMemberAssignmentKey { group_id, member_id };
        self.push::<_, ShareGroupCurrentMemberAssignmentValue>(CURRENT, &key, None);
    }

    pub(super) fn no_member(&mut self, member_id: &Text) {
        let (group_id, member_id) = (self.group_id.clone(), member_id.clone());
        let key = ShareGroupMemberMetadataKey { group_id, member_id };
        self.push::<_, ShareGroupMemberMetadataValue>(MEMBER, &key, None);
    }

    /// Deletes all records of a member.
    pub(super) fn without_member(&mut self, member_id: &Text) {
        self.no_current(member_id);
        self.target(member_id, None);
        self.no_member(member_id);
    }
}
