//! Applies records to a group. Its logged state changes nowhere else.

use milena_cluster::coordinator::CoordinatorRecord;
use milena_protocol::codec::Text;
use milena_protocol::ids::Timestamp;

use super::group::{ConsumerGroup, ResolvedExpression};
use super::member::ConsumerGroupMember;
use super::record::{ConsumerGroupRecord, describe_member, place_member};
use super::rules::ConsumerGroupRules;
use crate::group::membership::{LEAVE_GROUP_MEMBER_EPOCH, partitions_by_topic};

impl<R: ConsumerGroupRules> ConsumerGroup<R> {
    /// Applies a record of this group. The coordinator creates the group with its first record that
    /// is not a tombstone, and drops it when it is no longer [recorded](Self::is_recorded).
    pub fn replay(&mut self, content: &ConsumerGroupRecord) {
        self.recorded_bytes -= self.bytes_at(content);
        self.change(content);
        self.recorded_bytes += self.bytes_at(content);
        if self.members.is_empty() {
            // This frees the last node of the map.
            self.members.clear();
        }
    }

    fn change(&mut self, content: &ConsumerGroupRecord) {
        match content {
            ConsumerGroupRecord::Group(_, value) => {
                self.epoch = value.as_ref().map_or(0, |value| value.epoch);
                self.metadata_hash = value.as_ref().map_or(0, |value| value.metadata_hash);
            }
            ConsumerGroupRecord::Topics(_, stands) => self.has_topics_record = *stands,
            ConsumerGroupRecord::Member(key, Some(value)) => {
                let id = self.member_to_change(&key.member_id).id.clone();
                let Some(member) = self.members.get_mut(&id) else { return };
                self.subscription_counts.remove(member);
                let before = member.instance_id.take();
                describe_member(member, value);
                self.subscription_counts.add(member);
                self.static_members.update(&id, before, member.instance_id.clone());
            }
            ConsumerGroupRecord::Member(key, None) => self.remove(&key.member_id),
            ConsumerGroupRecord::Assignment(_, value) => {
                self.assignment_epoch = value.as_ref().map_or(0, |value| value.assignment_epoch);
                self.assigned_at =
                    value.as_ref().map_or(Timestamp::NONE, |value| value.assignment_timestamp);
            }
            ConsumerGroupRecord::Target(key, Some(value)) => {
                let each = value.topic_partitions.iter();
                let partitions = partitions_by_topic(each.map(|it| (it.topic_id, &*it.partitions)));
                self.targets.insert(key.member_id.detach(), partitions);
            }
            ConsumerGroupRecord::Target(key, None) => {
                self.targets.remove(&key.member_id);
            }
            ConsumerGroupRecord::Current(key, Some(value)) => {
                self.release(&key.member_id);
                let member = self.member_to_change(&key.member_id);
                place_member(member, value);
                let id = member.id.clone();
                self.own(&id);
            }
            ConsumerGroupRecord::Current(key, None) => {
                self.release(&key.member_id);
                if let Some(member) = self.members.get_mut(&key.member_id) {
                    member.epoch = LEAVE_GROUP_MEMBER_EPOCH;
                    member.previous_epoch = LEAVE_GROUP_MEMBER_EPOCH;
                    member.assigned.clear();
                    member.pending.clear();
                }
            }
            ConsumerGroupRecord::Expression(key, Some(value)) => {
                let expression = ResolvedExpression {
                    topics: value.topics.iter().map(Text::detach).collect(),
                    version: value.version,
                    timestamp: value.timestamp,
                };
                self.expressions.insert(key.regular_expression.detach(), expression);
            }
            ConsumerGroupRecord::Expression(key, None) => {
                self.expressions.remove(&key.regular_expression);
            }
        }
    }

    /// Decodes and replays records. Those of other protocols are ignored.
    pub(crate) fn apply(&mut self, records: &[CoordinatorRecord]) {
        let read = |it: &CoordinatorRecord| ConsumerGroupRecord::read(&it.key, it.value.as_deref());
        records.iter().filter_map(read).for_each(|content| self.replay(&content));
    }

    fn member_to_change(&mut self, id: &Text) -> &mut ConsumerGroupMember {
        let id = id.detach();
        let interest = &mut self.subscription_counts;
        self.members.entry(id.clone()).or_insert_with(|| {
            let member = ConsumerGroupMember::new(id);
            interest.add(&member);
            member
        })
    }

    fn remove(&mut self, id: &Text) {
        self.release(id);
        self.volatile_state.timers.remove(id);
        self.volatile_state.unconfirmed.remove(id);
        if let Some(member) = self.members.remove(id) {
            self.subscription_counts.remove(&member);
            self.static_members.update(id, member.instance_id, None);
        }
    }

    fn own(&mut self, id: &Text) {
        let Some(member) = self.members.get(id) else { return };
        for (topic, partition) in member.owned() {
            self.owners.entry(topic).or_default().insert(partition, id.clone());
        }
    }

    fn release(&mut self, id: &Text) {
        let Some(member) = self.members.get(id) else { return };
        for (topic, partition) in member.owned() {
            let Some(owners) = self.owners.get_mut(&topic) else { continue };
            if owners.get(&partition) == Some(id) {
                owners.remove(&partition);
            }
            if owners.is_empty() {
                self.owners.remove(&topic);
            }
        }
    }
}
