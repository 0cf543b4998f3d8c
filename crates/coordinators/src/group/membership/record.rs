//! Builds the records of a group.
//!
//! The protocols differ in their record type numbers and most values. Their keys have the same two
//! layouts, a group id with or without a second string, and the value with the assignment epoch has
//! one. The consumer group's messages therefore stand for those in all of them.

use milena_cluster::coordinator::{CoordinatorRecord, record};
use milena_protocol::codec::Text;
pub use milena_protocol::coordinator_record::consumer_group::{
    ConsumerGroupMemberMetadataKey as MemberKey, ConsumerGroupMetadataKey as GroupKey,
    ConsumerGroupTargetAssignmentMetadataValue as AssignmentValue,
};
use milena_protocol::ids::{PartitionIndex, Timestamp, Uuid};
use milena_protocol::message::Message;

use crate::group::assignor::PartitionsByTopic;

const VERSION: i16 = 0;

#[derive(Clone, Copy, Debug)]
pub struct RecordTypes {
    pub group: i16,
    pub member: i16,
    pub assignment: i16,
    pub target: i16,
    pub current: i16,
}

/// The records of one decision about a group.
///
/// The lengths of strings are checked before a decision, so that encoding a record cannot fail and
/// leave a gap in a batch.
#[derive(Debug)]
pub struct RecordBuilder {
    types: RecordTypes,
    group_id: Text,
    pub list: Vec<CoordinatorRecord>,
}

impl RecordBuilder {
    pub fn new(types: RecordTypes, group_id: &Text) -> Self {
        Self { types, group_id: group_id.clone(), list: Vec::new() }
    }

    pub fn group(&mut self, value: &impl Message) {
        self.put(self.types.group, None, value);
    }

    pub fn member(&mut self, member_id: &Text, value: &impl Message) {
        self.put(self.types.member, Some(member_id), value);
    }

    pub fn assignment(&mut self, assignment_epoch: i32, assignment_timestamp: Timestamp) {
        let value = AssignmentValue { assignment_epoch, assignment_timestamp };
        self.put(self.types.assignment, None, &value);
    }

    pub fn target(&mut self, member_id: &Text, value: &impl Message) {
        self.put(self.types.target, Some(member_id), value);
    }

    pub fn current(&mut self, member_id: &Text, value: &impl Message) {
        self.put(self.types.current, Some(member_id), value);
    }

    pub fn delete_member(&mut self, member_id: &Text) {
        for kind in [self.types.current, self.types.target, self.types.member] {
            self.delete(kind, Some(member_id));
        }
    }

    pub fn delete_members<'a>(
        &mut self,
        members: impl Iterator<Item = &'a Text> + Clone,
        targets: impl Iterator<Item = &'a Text>,
    ) {
        members.clone().for_each(|id| self.delete(self.types.current, Some(id)));
        targets.for_each(|id| self.delete(self.types.target, Some(id)));
        self.delete(self.types.assignment, None);
        members.for_each(|id| self.delete(self.types.member, Some(id)));
    }

    /// Adds a record of any type. `subject` is the second string of the key.
    pub fn put(&mut self, kind: i16, subject: Option<&Text>, value: &impl Message) {
        let value = record::value(VERSION, value).expect("strings are checked to fit into a value");
        self.push(kind, subject, Some(value));
    }

    pub fn delete(&mut self, kind: i16, subject: Option<&Text>) {
        self.push(kind, subject, None);
    }

    fn push(&mut self, kind: i16, subject: Option<&Text>, value: Option<bytes::Bytes>) {
        let group_id = self.group_id.clone();
        let key = match subject.cloned() {
            Some(member_id) => record::key(kind, &MemberKey { group_id, member_id }),
            None => record::key(kind, &GroupKey { group_id }),
        };
        let key = key.expect("ids are checked to fit into a key");
        self.list.push(CoordinatorRecord { key, value });
    }
}

/// Collects the partitions in a record, without the topics that have none.
pub fn partitions_by_topic<'a>(
    topics: impl Iterator<Item = (Uuid, &'a [PartitionIndex])>,
) -> PartitionsByTopic {
    let mut partitions = PartitionsByTopic::new();
    for (topic, indexes) in topics.filter(|(_, indexes)| !indexes.is_empty()) {
        partitions.entry(topic).or_default().extend(indexes);
    }
    partitions
}
