//! The memory of a share group's members, and of its list of partitions.

use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Uuid};

use super::group::ShareGroup;
use super::member::ShareGroupMember;
use super::record::ShareGroupRecord;
use super::states::{PartitionStates, TopicStates};
use crate::group::membership::{MEMBER_EXTRA_BYTES, partitions_bytes, target_bytes};
use crate::heap::{NAME_BYTES, map_bytes, names_bytes, text_bytes};

impl ShareGroup {
    pub(in crate::group) fn held_bytes(&self) -> usize {
        self.recorded_bytes + map_bytes::<Text, ShareGroupMember>(self.members.len())
    }

    pub(in crate::group) fn brought_bytes(&self, id: &str) -> Option<usize> {
        self.members.get(id).map(brought_bytes)
    }

    /// Whether partitions of this topic have a state, or are getting one.
    pub(in crate::group) fn has_states_of(&self, topic: Uuid) -> bool {
        self.states.as_ref().is_some_and(|states| {
            states.initialized.contains_key(&topic) || states.initializing.contains_key(&topic)
        })
    }

    /// The memory of the part that a record changes.
    pub(super) fn bytes_at(&self, content: &ShareGroupRecord) -> usize {
        let bytes = match content {
            ShareGroupRecord::Member(key, _) | ShareGroupRecord::Current(key, _) => {
                self.members.get(&key.member_id).map(member_bytes)
            }
            ShareGroupRecord::Target(key, _) => {
                self.targets.get(&key.member_id).map(|it| target_bytes(&key.member_id, it))
            }
            ShareGroupRecord::States(..) => self.states.as_ref().map(states_bytes),
            _ => None,
        };
        bytes.unwrap_or(0)
    }

    /// Returns the sum of all parts.
    pub(super) fn measure(&self) -> usize {
        let targets = self.targets.iter().map(|(id, it)| target_bytes(id, it));
        let states = self.states.as_ref().map(states_bytes);
        self.members.values().map(member_bytes).chain(targets).chain(states).sum()
    }
}

fn brought_bytes(member: &ShareGroupMember) -> usize {
    member.metadata_bytes() + member.topics.len() * NAME_BYTES
}

fn member_bytes(member: &ShareGroupMember) -> usize {
    MEMBER_EXTRA_BYTES + brought_bytes(member) + partitions_bytes(&member.assigned)
}

fn states_bytes(states: &PartitionStates) -> usize {
    let topic = |it: &TopicStates| {
        text_bytes(&it.name) + map_bytes::<PartitionIndex, ()>(it.partitions.len())
    };
    let each = [&states.initializing, &states.initialized].map(|topics| {
        map_bytes::<Uuid, TopicStates>(topics.len()) + topics.values().map(topic).sum::<usize>()
    });
    each.iter().sum::<usize>() + names_bytes(states.deleting.values())
}
