//! The memory of a streams group's members and topology.

use milena_protocol::api::streams_group_heartbeat::StreamsGroupHeartbeatTopology;
use milena_protocol::codec::Text;

use super::group::{DescribedTopology, StreamsGroup};
use super::member::StreamsGroupMember;
use super::record::StreamsGroupRecord;
use super::rules::StreamsGroupRules;
use super::task::{TargetTasks, TaskId, TaskRole};
use super::topology;
use crate::group::membership::MEMBER_EXTRA_BYTES;
use crate::heap::{NAME_BYTES, entry_bytes, map_bytes, text_bytes};

impl<R: StreamsGroupRules> StreamsGroup<R> {
    pub(in crate::group) fn held_bytes(&self) -> usize {
        let state = &self.volatile_state;
        let is_described = matches!(state.description, DescribedTopology::Known(_));
        size_of::<Self>()
            + self.recorded_bytes
            + map_bytes::<Text, StreamsGroupMember>(self.members.len())
            + if is_described { state.description_bytes } else { 0 }
    }

    pub(in crate::group) fn brought_bytes(
        &self,
        id: &str,
        instance_id: Option<&str>,
    ) -> Option<usize> {
        let replaced = || self.members.get(self.static_members.member_id(instance_id?)?);
        self.members.get(id).or_else(replaced).map(brought_bytes)
    }

    /// By how much a group, which may be new, would grow with this topology.
    pub(in crate::group) fn topology_growth(
        group: Option<&Self>,
        brought: &StreamsGroupHeartbeatTopology,
    ) -> usize {
        let before = group.and_then(|it| it.topology.as_ref()).map_or(0, topology::heap_bytes);
        topology::read(brought).map_or(0, |it| topology::heap_bytes(&it).saturating_sub(before))
    }

    /// The memory of the part that a record changes.
    pub(super) fn bytes_at(&self, content: &StreamsGroupRecord) -> usize {
        let bytes = match content {
            StreamsGroupRecord::Member(key, _) | StreamsGroupRecord::Current(key, _) => {
                self.members.get(&key.member_id).map(member_bytes)
            }
            StreamsGroupRecord::Target(key, _) => {
                self.targets.get(&key.member_id).map(|it| target_bytes(&key.member_id, it))
            }
            StreamsGroupRecord::Topology(..) => self.topology.as_ref().map(topology::heap_bytes),
            _ => None,
        };
        bytes.unwrap_or(0)
    }

    /// Returns the sum of all parts.
    pub(super) fn measure(&self) -> usize {
        let targets = self.targets.iter().map(|(id, it)| target_bytes(id, it));
        let topology = self.topology.as_ref().map(topology::heap_bytes);
        self.members.values().map(member_bytes).chain(targets).chain(topology).sum()
    }
}

fn brought_bytes(member: &StreamsGroupMember) -> usize {
    member.metadata_bytes() + 2 * member.client_tags.len() * NAME_BYTES
}

fn member_bytes(member: &StreamsGroupMember) -> usize {
    let tasks = map_bytes::<(TaskRole, TaskId), i32>;
    MEMBER_EXTRA_BYTES
        + brought_bytes(member)
        + tasks(member.assigned.len())
        + tasks(member.pending.len())
}

fn target_bytes(id: &str, tasks: &TargetTasks) -> usize {
    entry_bytes::<Text, TargetTasks>()
        + text_bytes(id)
        + map_bytes::<(TaskRole, TaskId), ()>(tasks.len())
}
