//! Applies records to a group. Its logged state changes nowhere else.

use milena_cluster::coordinator::CoordinatorRecord;
use milena_protocol::codec::Text;
use milena_protocol::ids::Timestamp;

use super::group::{DescribedTopology, StreamsGroup};
use super::member::StreamsGroupMember;
use super::record::{StreamsGroupRecord, describe_member, place_member, read_target};
use super::rules::StreamsGroupRules;
use crate::group::membership::LEAVE_GROUP_MEMBER_EPOCH;

/// The config name under which the log stores an assignment's number of standby replicas.
pub(super) const STANDBYS: &str = "num.standby.replicas";

impl<R: StreamsGroupRules> StreamsGroup<R> {
    /// Applies a record of this group. The coordinator creates the group with its first record that
    /// is not a tombstone, and drops it once [`is_recorded`](Self::is_recorded) is false.
    pub fn replay(&mut self, content: &StreamsGroupRecord) {
        self.recorded_bytes -= self.bytes_at(content);
        self.change(content);
        self.recorded_bytes += self.bytes_at(content);
        if self.members.is_empty() {
            // This frees the last node of the map.
            self.members.clear();
        }
    }

    fn change(&mut self, content: &StreamsGroupRecord) {
        self.volatile_state.endpoint_epoch = None;
        match content {
            StreamsGroupRecord::Group(_, value) => {
                let value = value.as_ref();
                self.epoch = value.map_or(0, |value| value.epoch);
                self.metadata_hash = value.map_or(0, |value| value.metadata_hash);
                self.validated_topology_epoch =
                    value.map_or(-1, |value| value.validated_topology_epoch);
                let configs = value.and_then(|value| value.last_assignment_configs.as_ref());
                let standbys = configs.into_iter().flatten().find(|it| *it.key == *STANDBYS);
                self.assigned_standbys = standbys.and_then(|it| it.value.parse().ok());
            }
            StreamsGroupRecord::Topology(_, value) => {
                self.topology.clone_from(value);
                self.volatile_state.description = DescribedTopology::default();
                self.volatile_state.compared_with = None;
                self.volatile_state.resolved = None;
            }
            StreamsGroupRecord::Member(key, Some(value)) => {
                let member = self.member_to_change(&key.member_id);
                let (id, before) = (member.id.clone(), member.instance_id.take());
                describe_member(member, value);
                let instance_id = member.instance_id.clone();
                self.static_members.update(&id, before, instance_id);
            }
            StreamsGroupRecord::Member(key, None) => {
                self.volatile_state.timers.remove(&key.member_id);
                if let Some(member) = self.members.remove(&key.member_id) {
                    self.static_members.update(&key.member_id, member.instance_id, None);
                }
                if self.members.is_empty() {
                    self.volatile_state.stopped_by = None;
                }
            }
            StreamsGroupRecord::Assignment(_, value) => {
                self.assignment_epoch = value.as_ref().map_or(0, |value| value.assignment_epoch);
                self.assigned_at =
                    value.as_ref().map_or(Timestamp::NONE, |value| value.assignment_timestamp);
            }
            StreamsGroupRecord::Target(key, Some(value)) => {
                self.targets.insert(key.member_id.detach(), read_target(value));
            }
            StreamsGroupRecord::Target(key, None) => {
                self.targets.remove(&key.member_id);
            }
            StreamsGroupRecord::Current(key, Some(value)) => {
                place_member(self.member_to_change(&key.member_id), value);
            }
            StreamsGroupRecord::Current(key, None) => {
                if let Some(member) = self.members.get_mut(&key.member_id) {
                    member.epoch = LEAVE_GROUP_MEMBER_EPOCH;
                    member.previous_epoch = LEAVE_GROUP_MEMBER_EPOCH;
                    member.assigned.clear();
                    member.pending.clear();
                }
            }
        }
    }

    /// Decodes and replays records. Those of other protocols are ignored.
    pub(crate) fn apply(&mut self, records: &[CoordinatorRecord]) {
        let read = |it: &CoordinatorRecord| StreamsGroupRecord::read(&it.key, it.value.as_deref());
        records.iter().filter_map(read).for_each(|content| self.replay(&content));
    }

    fn member_to_change(&mut self, id: &Text) -> &mut StreamsGroupMember {
        let id = id.detach();
        self.members.entry(id.clone()).or_insert_with(|| StreamsGroupMember::new(id))
    }
}
