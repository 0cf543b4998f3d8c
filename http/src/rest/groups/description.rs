//! A group as its coordinator describes it, for both group protocols.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use milena_protocol::api::ApiKey;
use milena_protocol::api::consumer_group_describe::{
    ConsumerGroupDescribeGroup, ConsumerGroupDescribeMember, ConsumerGroupDescribeRequest,
};
use milena_protocol::api::describe_groups::{
    DescribeGroupsGroup, DescribeGroupsMember, DescribeGroupsRequest,
};
use milena_protocol::codec::{Reader, Text};
use milena_protocol::consumer_protocol::ConsumerProtocolAssignment;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::message::Message;

use crate::context::error::Failure;
use crate::context::forwarding::VersionedRequest;
use crate::context::request_context::HttpRequestContext;
use milena_broker::broker::described_groups;
use milena_broker::handlers::{consumer_group_describe, describe_groups};
use milena_broker::security::{AclOperation, AclResource};

/// The protocol type of consumer groups.
pub const CONSUMERS: &str = "consumer";
/// The member type of a classic member in a group of the consumer protocol.
const CLASSIC_MEMBER: i8 = 0;

/// A topic's name and a partition.
pub type TopicPartition = (Text, i32);

/// The description of a group of any type.
#[derive(Debug)]
pub struct GroupDescription {
    /// The group id.
    pub id: String,
    /// `CLASSIC`, `CONSUMER`, `SHARE` or `STREAMS`.
    pub kind: &'static str,
    /// The group state, as Kafka names it.
    pub state: String,
    /// The name of the partition assignor.
    pub assignor: String,
    /// Whether it only stores offsets, and its consumers assign partitions themselves.
    pub is_simple: bool,
    /// Whether it has members of both protocols.
    pub is_mixed: bool,
    pub members: Vec<GroupMember>,
}

/// A member of a group.
#[derive(Debug)]
pub struct GroupMember {
    /// The member id.
    pub id: String,
    /// The group instance id, if this is a static member.
    pub instance_id: Option<String>,
    pub client_id: String,
    /// The currently assigned partitions, as far as the assignment can be decoded.
    pub assigned: BTreeSet<TopicPartition>,
}

impl GroupMember {
    /// Returns the total size of the member, instance and client ids, in bytes.
    #[must_use]
    pub fn id_bytes(&self) -> usize {
        self.id.len() + self.instance_id.as_ref().map_or(0, String::len) + self.client_id.len()
    }
}

impl GroupDescription {
    /// Maps each assigned partition to its member.
    #[must_use]
    pub fn readers(&self) -> BTreeMap<&TopicPartition, &GroupMember> {
        let members = self.members.iter();
        members.flat_map(|one| one.assigned.iter().map(move |place| (place, one))).collect()
    }

    /// Looks up a member by id.
    ///
    /// # Errors
    /// 404 if there is no such member.
    pub fn member(&self, id: &str) -> Result<&GroupMember, Failure> {
        let missing = || Failure::not_found(format!("group {} has no consumer {id}", self.id));
        self.members.iter().find(|member| member.id == id).ok_or_else(missing)
    }
}

impl HttpRequestContext {
    /// Describes a consumer group or a streams group. Tries the consumer protocol first and then
    /// the classic one, as Kafka's own clients do.
    ///
    /// # Errors
    /// 404 if there is no such group or it is not a consumer group; otherwise the coordinator's
    /// failure.
    pub async fn group(&self, id: &str) -> Result<GroupDescription, Failure> {
        match self.look_up_group(id).await? {
            GroupLookup::Consumers(found) => Ok(found),
            GroupLookup::Other(kind) => Err(not_consumer_group(id, &kind)),
            GroupLookup::Nothing => Err(group_not_found(id)),
        }
    }

    /// Checks that a group's offsets can be reset: it has no members and is a consumer group. The
    /// coordinator checks this too; this check serves `validate_only`.
    ///
    /// # Errors
    /// If the offsets cannot be reset. A group that does not exist is fine: the commit creates it.
    pub(super) async fn check_inactive(&self, id: &str) -> Result<(), Failure> {
        match self.look_up_group(id).await? {
            GroupLookup::Consumers(group) if !group.members.is_empty() => Err(group_not_empty(id)),
            GroupLookup::Consumers(_) | GroupLookup::Nothing => Ok(()),
            GroupLookup::Other(kind) => Err(not_consumer_group(id, &kind)),
        }
    }

    async fn look_up_group(&self, id: &str) -> Result<GroupLookup, Failure> {
        self.check(ApiKey::DescribeGroups, (AclOperation::Describe, AclResource::Group(id)))?;
        if !self.keeps_groups() {
            return Ok(GroupLookup::Nothing);
        }
        let group_ids = vec![id.into()];
        let request = ConsumerGroupDescribeRequest { group_ids, ..Default::default() };
        let right = (AclOperation::Describe, id);
        let of_group = (AclOperation::Describe, AclResource::Group(id));
        let asked = VersionedRequest::newest(request);
        let response =
            self.send_to_coordinator(right, asked, consumer_group_describe::handle).await?;
        match response.groups.into_iter().next() {
            Some(group) if group.error_code != ErrorCode::GROUP_ID_NOT_FOUND => {
                // Another broker does not know which topics the caller may see.
                let context = self.context::<ConsumerGroupDescribeRequest>();
                let group = described_groups::checked_topics(&self.broker, &context, group);
                self.check_answer(group.error_code, group.error_message.as_ref(), of_group)?;
                return Ok(GroupLookup::Consumers(from_consumer_group(group)));
            }
            _ => {}
        }
        let request = DescribeGroupsRequest { groups: vec![id.into()], ..Default::default() };
        let asked = VersionedRequest::newest(request);
        let response = self.send_to_coordinator(right, asked, describe_groups::handle).await?;
        let found = response.groups.into_iter().next();
        let known = |group: &DescribeGroupsGroup| group.error_code != ErrorCode::GROUP_ID_NOT_FOUND;
        let Some(group) = found.filter(known) else {
            let found = self.find_streams_group(id).await?;
            return Ok(found.map_or(GroupLookup::Nothing, GroupLookup::Consumers));
        };
        self.check_answer(group.error_code, group.error_message.as_ref(), of_group)?;
        match &*group.protocol_type {
            "" | CONSUMERS => Ok(GroupLookup::Consumers(from_classic_group(group))),
            _ => Ok(GroupLookup::Other(group.protocol_type)),
        }
    }

    /// Returns whether the internal topic for groups exists. Without it there are no groups.
    pub(super) fn keeps_groups(&self) -> bool {
        self.broker.metadata.image().topic(self.broker.groups.topic()).is_some()
    }
}

/// The result of looking up a group.
enum GroupLookup {
    Consumers(GroupDescription),
    /// A group of another protocol type, such as Kafka Connect's.
    Other(Text),
    Nothing,
}

pub(super) fn group_not_empty(id: &str) -> Failure {
    let message = format!("group {id} has members; stop its consumers first");
    Failure::from_error_code(ErrorCode::NON_EMPTY_GROUP, Some(&Text::from(message)))
}

fn not_consumer_group(id: &str, kind: &str) -> Failure {
    Failure::not_found(format!("group {id} has the protocol type {kind}, not consumer"))
}

fn group_not_found(id: &str) -> Failure {
    Failure::not_found(format!("there is no consumer group {id}"))
}

fn from_consumer_group(group: ConsumerGroupDescribeGroup) -> GroupDescription {
    let member = |member: ConsumerGroupDescribeMember| {
        let topics = member.assignment.topic_partitions.iter();
        let assigned = topics.flat_map(|topic| {
            topic.partitions.iter().map(|index| (topic.topic_name.clone(), index.0))
        });
        GroupMember {
            assigned: assigned.collect(),
            id: member.member_id.to_string(),
            instance_id: member.instance_id.map(|id| id.to_string()),
            client_id: member.client_id.to_string(),
        }
    };
    GroupDescription {
        id: group.group_id.to_string(),
        kind: "CONSUMER",
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        is_simple: false,
        is_mixed: group.members.iter().any(|member| member.member_type == CLASSIC_MEMBER),
        members: group.members.into_iter().map(member).collect(),
    }
}

fn from_classic_group(group: DescribeGroupsGroup) -> GroupDescription {
    let member = |member: &DescribeGroupsMember| GroupMember {
        id: member.member_id.to_string(),
        instance_id: member.group_instance_id.as_ref().map(ToString::to_string),
        client_id: member.client_id.to_string(),
        assigned: assignment(&member.member_assignment).unwrap_or_default(),
    };
    GroupDescription {
        id: group.group_id.to_string(),
        kind: "CLASSIC",
        state: group.group_state.to_string(),
        assignor: group.protocol_data.to_string(),
        is_simple: group.protocol_type.is_empty(),
        is_mixed: false,
        members: group.members.iter().map(member).collect(),
    }
}

/// Decodes the partitions that the leader of a classic group assigned to a member; `None` if they
/// cannot be decoded.
fn assignment(bytes: &Bytes) -> Option<BTreeSet<TopicPartition>> {
    let version = i16::from_be_bytes(*bytes.first_chunk::<2>()?);
    let version = version.clamp(0, ConsumerProtocolAssignment::VERSIONS.max);
    let mut reader = Reader::new(bytes.slice(2..));
    let assignment = ConsumerProtocolAssignment::read(&mut reader, version).ok()?;
    let topics = assignment.assigned_partitions.iter();
    let places = topics
        .flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic.clone(), index.0)));
    Some(places.collect())
}
