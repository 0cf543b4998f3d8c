//! Applies records to a group. Its logged state changes nowhere else.

use milena_cluster::coordinator::CoordinatorRecord;
use milena_protocol::codec::Text;
use milena_protocol::ids::Timestamp;

use super::group::ShareGroup;
use super::member::ShareGroupMember;
use super::record::ShareGroupRecord;
use super::states::PartitionStates;
use crate::group::membership::{LEAVE_GROUP_MEMBER_EPOCH, partitions_by_topic};

impl ShareGroup {
    /// Applies a record of this group. The coordinator creates the group with its first record that
    /// is not a tombstone, and drops it once [`is_recorded`](Self::is_recorded) is false.
    pub fn replay(&mut self, content: &ShareGroupRecord) {
        self.recorded_bytes -= self.bytes_at(content);
        self.change(content);
        self.recorded_bytes += self.bytes_at(content);
        if self.members.is_empty() {
            // This frees the last node of the map.
            self.members.clear();
        }
    }

    fn change(&mut self, content: &ShareGroupRecord) {
        match content {
            ShareGroupRecord::Group(_, value) => {
                self.epoch = value.as_ref().map_or(0, |value| value.epoch);
                self.metadata_hash = value.as_ref().map_or(0, |value| value.metadata_hash);
            }
            ShareGroupRecord::Member(key, Some(value)) => {
                let member = self.member_to_change(&key.member_id);
                member.rack_id = value.rack_id.as_ref().map(Text::detach);
                member.client_id = value.client_id.detach();
                member.client_host = value.client_host.detach();
                member.topics = value.subscribed_topic_names.iter().map(Text::detach).collect();
                self.volatile_state.complete_at = None;
            }
            ShareGroupRecord::Member(key, None) => {
                self.members.remove(&key.member_id);
                self.volatile_state.timers.remove(&key.member_id);
            }
            ShareGroupRecord::Assignment(_, value) => {
                self.assignment_epoch = value.as_ref().map_or(0, |value| value.assignment_epoch);
                self.assigned_at =
                    value.as_ref().map_or(Timestamp::NONE, |value| value.assignment_timestamp);
            }
            ShareGroupRecord::Target(key, Some(value)) => {
                let each = value.topic_partitions.iter();
                let partitions = partitions_by_topic(each.map(|it| (it.topic_id, &*it.partitions)));
                self.targets.insert(key.member_id.detach(), partitions);
            }
            ShareGroupRecord::Target(key, None) => {
                self.targets.remove(&key.member_id);
            }
            ShareGroupRecord::Current(key, Some(value)) => {
                let member = self.member_to_change(&key.member_id);
                member.epoch = value.member_epoch;
                member.previous_epoch = value.previous_member_epoch;
                let each = value.assigned_partitions.iter();
                member.assigned =
                    partitions_by_topic(each.map(|it| (it.topic_id, &*it.partitions)));
            }
            ShareGroupRecord::Current(key, None) => {
                if let Some(member) = self.members.get_mut(&key.member_id) {
                    member.epoch = LEAVE_GROUP_MEMBER_EPOCH;
                    member.previous_epoch = LEAVE_GROUP_MEMBER_EPOCH;
                    member.assigned.clear();
                }
            }
            ShareGroupRecord::States(_, value) => {
                self.states = value.as_ref().map(PartitionStates::of_value);
                // The partitions may need another assignment.
                self.volatile_state.compared_with = None;
                self.volatile_state.complete_at = None;
                if let Some(pending) = &mut self.volatile_state.pending {
                    pending.is_recorded = true;
                }
            }
        }
    }

    /// Decodes and replays records. Those of other protocols are ignored.
    pub(crate) fn apply(&mut self, records: &[CoordinatorRecord]) {
        let read = |it: &CoordinatorRecord| ShareGroupRecord::read(&it.key, it.value.as_deref());
        records.iter().filter_map(read).for_each(|content| self.replay(&content));
    }

    fn member_to_change(&mut self, id: &Text) -> &mut ShareGroupMember {
        let id = id.detach();
        self.members.entry(id.clone()).or_insert_with(|| ShareGroupMember::new(id))
    }
}
