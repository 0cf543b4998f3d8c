//! The records of consumer groups (types 3 to 8 and 16 in `__consumer_offsets`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use milena_cluster::coordinator::record::{read_key, read_optional, split};
use milena_protocol::codec::Text;
use milena_protocol::coordinator_record::consumer_group::{
    ConsumerGroupCurrentMemberAssignmentTopicPartitions, ConsumerGroupCurrentMemberAssignmentValue,
    ConsumerGroupMemberMetadataClassic, ConsumerGroupMemberMetadataClassicProtocol,
    ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataValue,
    ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue,
    ConsumerGroupTargetAssignmentMemberTopicPartition, ConsumerGroupTargetAssignmentMemberValue,
};

use super::member::{ClassicMember, ClassicProtocol, ConsumerGroupMember, OwnedPartitions};
use crate::group::assignor::PartitionsByTopic;
use crate::group::membership::{
    AssignmentValue, GroupKey, MemberKey, MemberState, RecordBuilder, RecordTypes, to_millis,
};

pub(super) const GROUP: i16 = 3;
pub(super) const TOPICS: i16 = 4;
const MEMBER: i16 = 5;
const ASSIGNMENT: i16 = 6;
const TARGET: i16 = 7;
const CURRENT: i16 = 8;
pub(super) const EXPRESSION: i16 = 16;

/// The number of the first member state.
const STABLE: i8 = 0;

/// A record of a consumer group; without a value it is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum ConsumerGroupRecord {
    /// The group epoch, and the hash over the subscribed topics.
    Group(GroupKey, Option<ConsumerGroupMetadataValue>),
    /// The subscribed topics, which earlier releases wrote; only whether the record exists matters.
    Topics(GroupKey, bool),
    Member(MemberKey, Option<ConsumerGroupMemberMetadataValue>),
    /// The group epoch for which the target assignment was computed.
    Assignment(GroupKey, Option<AssignmentValue>),
    Target(MemberKey, Option<ConsumerGroupTargetAssignmentMemberValue>),
    Current(MemberKey, Option<ConsumerGroupCurrentMemberAssignmentValue>),
    Expression(ConsumerGroupRegularExpressionKey, Option<ConsumerGroupRegularExpressionValue>),
}

impl ConsumerGroupRecord {
    /// Decodes a record; none if it is of another type or malformed.
    pub fn read(key: &[u8], value: Option<&[u8]>) -> Option<Self> {
        let (kind, rest) = split(key)?;
        Some(match kind {
            GROUP => Self::Group(read_key(rest)?, read_optional(value)?),
            TOPICS => Self::Topics(read_key(rest)?, value.is_some()),
            MEMBER => Self::Member(read_key(rest)?, read_optional(value)?),
            ASSIGNMENT => Self::Assignment(read_key(rest)?, read_optional(value)?),
            TARGET => Self::Target(read_key(rest)?, read_optional(value)?),
            CURRENT => Self::Current(read_key(rest)?, read_optional(value)?),
            EXPRESSION => Self::Expression(read_key(rest)?, read_optional(value)?),
            _ => return None,
        })
    }

    pub fn group_id(&self) -> &Text {
        match self {
            Self::Group(key, _) | Self::Assignment(key, _) | Self::Topics(key, _) => &key.group_id,
            Self::Member(key, _) | Self::Target(key, _) | Self::Current(key, _) => &key.group_id,
            Self::Expression(key, _) => &key.group_id,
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

pub(super) fn target_value(
    partitions: &PartitionsByTopic,
) -> ConsumerGroupTargetAssignmentMemberValue {
    let each = |(topic, partitions): (&_, &BTreeSet<_>)| {
        let partitions = partitions.iter().copied().collect();
        ConsumerGroupTargetAssignmentMemberTopicPartition { topic_id: *topic, partitions }
    };
    ConsumerGroupTargetAssignmentMemberValue {
        topic_partitions: partitions.iter().map(each).collect(),
    }
}

pub(super) fn current_value(
    member: &ConsumerGroupMember,
) -> ConsumerGroupCurrentMemberAssignmentValue {
    ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: member.epoch,
        previous_member_epoch: member.previous_epoch,
        state: member.state.code(STABLE),
        assigned_partitions: owned_value(&member.assigned),
        partitions_pending_revocation: owned_value(&member.pending),
    }
}

pub(super) fn member_value(member: &ConsumerGroupMember) -> ConsumerGroupMemberMetadataValue {
    let protocol = |protocol: &ClassicProtocol| ConsumerGroupMemberMetadataClassicProtocol {
        name: protocol.name.clone(),
        metadata: protocol.metadata.clone(),
    };
    let classic = member.classic.as_ref().map(|classic| ConsumerGroupMemberMetadataClassic {
        session_timeout_ms: to_millis(classic.session_timeout),
        supported_protocols: classic.protocols.iter().map(protocol).collect(),
    });
    ConsumerGroupMemberMetadataValue {
        instance_id: member.instance_id.clone(),
        rack_id: member.rack_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        subscribed_topic_names: member.topics.iter().cloned().collect(),
        subscribed_topic_regex: member.expression.clone(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        server_assignor: member.assignor.clone(),
        classic_member_metadata: classic,
    }
}

fn owned_value(
    owned: &OwnedPartitions,
) -> Vec<ConsumerGroupCurrentMemberAssignmentTopicPartitions> {
    let each = |(topic, partitions): (&_, &BTreeMap<_, i32>)| {
        ConsumerGroupCurrentMemberAssignmentTopicPartitions {
            topic_id: *topic,
            partitions: partitions.keys().copied().collect(),
            assignment_epochs: Some(partitions.values().copied().collect()),
        }
    };
    owned.iter().map(each).collect()
}

/// Updates a member's metadata from a record. Strings are copied so that they do not keep the batch
/// in memory.
pub(super) fn describe_member(
    member: &mut ConsumerGroupMember,
    value: &ConsumerGroupMemberMetadataValue,
) {
    let detach = |text: &Option<Text>| text.as_ref().map(Text::detach);
    member.instance_id = detach(&value.instance_id);
    member.rack_id = detach(&value.rack_id);
    member.client_id = value.client_id.detach();
    member.client_host = value.client_host.detach();
    member.topics = value.subscribed_topic_names.iter().map(Text::detach).collect();
    member.expression = detach(&value.subscribed_topic_regex).filter(|text| !text.is_empty());
    member.rebalance_timeout_ms = value.rebalance_timeout_ms;
    member.assignor = detach(&value.server_assignor);
    let protocol = |protocol: &ConsumerGroupMemberMetadataClassicProtocol| ClassicProtocol {
        name: protocol.name.detach(),
        metadata: Bytes::copy_from_slice(&protocol.metadata),
    };
    member.classic = value.classic_member_metadata.as_ref().map(|classic| ClassicMember {
        session_timeout: Duration::from_millis(
            u64::try_from(classic.session_timeout_ms).unwrap_or(0),
        ),
        // Kafka writes a protocol twice if the member named it twice.
        protocols: classic
            .supported_protocols
            .iter()
            .filter({
                let mut named = BTreeSet::new();
                move |protocol| named.insert(&protocol.name)
            })
            .map(protocol)
            .collect(),
    });
}

pub(super) fn place_member(
    member: &mut ConsumerGroupMember,
    value: &ConsumerGroupCurrentMemberAssignmentValue,
) {
    let epoch = value.member_epoch;
    member.epoch = epoch;
    member.previous_epoch = value.previous_member_epoch;
    member.state = MemberState::of_code(value.state, STABLE);
    member.assigned = read_owned(&value.assigned_partitions, epoch);
    member.pending = read_owned(&value.partitions_pending_revocation, epoch);
}

/// Earlier releases did not store the epoch in which a partition was assigned; the member epoch is
/// used then.
fn read_owned(
    value: &[ConsumerGroupCurrentMemberAssignmentTopicPartitions],
    epoch: i32,
) -> OwnedPartitions {
    let mut owned = OwnedPartitions::new();
    for topic in value {
        let epochs = topic.assignment_epochs.as_deref().unwrap_or_default();
        let has_epochs = epochs.len() == topic.partitions.len();
        for (at, partition) in topic.partitions.iter().enumerate() {
            let assigned_in = epochs.get(at).copied().filter(|_| has_epochs).unwrap_or(epoch);
            owned.entry(topic.topic_id).or_default().insert(*partition, assigned_in);
        }
    }
    owned
}
