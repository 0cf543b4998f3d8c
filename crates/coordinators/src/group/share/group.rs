//! The state of a share group: its members, their assignments, and the partitions with a state.

use std::collections::BTreeMap;

use milena_protocol::codec::Text;
use milena_protocol::ids::{Offset, Timestamp};

use super::member::ShareGroupMember;
use super::pending::{PendingStates, RetryPause, WaitingMember};
use super::states::PartitionStates;
use crate::group::assignor::PartitionsByTopic;
use crate::group::membership::{AssignmentPacer, MemberTimers, MetadataHash};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareGroupState {
    Empty,
    Stable,
}

impl ShareGroupState {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Stable => "Stable",
        }
    }
}

/// State that is not in the log.
#[derive(Clone, Debug, Default)]
pub(super) struct VolatileShareState {
    pub timers: MemberTimers,
    pub pace: AssignmentPacer,
    /// The metadata offset at which the topics were last compared.
    pub compared_with: Option<Offset>,
    pub hashed: Option<MetadataHash>,
    pub pending: Option<PendingStates>,
    /// The members that are waiting for their partitions to be initialized.
    pub waiting: Vec<WaitingMember>,
    pub pause: Option<RetryPause>,
    /// The metadata offset at which all subscribed partitions had a state.
    pub complete_at: Option<Offset>,
}

#[derive(Clone, Debug)]
pub struct ShareGroup {
    pub(super) id: Text,
    /// The group epoch, which increases with every change of members, subscriptions or partitions;
    /// 0 if nothing is recorded.
    pub(super) epoch: i32,
    pub(super) metadata_hash: i64,
    /// The group epoch for which the target assignment was computed.
    pub(super) assignment_epoch: i32,
    /// When the target assignment was computed, or the last member left.
    pub(super) assigned_at: Timestamp,
    pub(super) members: BTreeMap<Text, ShareGroupMember>,
    pub(super) targets: BTreeMap<Text, PartitionsByTopic>,
    /// The partitions with a state; none if nothing is recorded.
    pub(super) states: Option<PartitionStates>,
    pub(super) volatile_state: VolatileShareState,
    /// The memory of what its records have added.
    pub(super) recorded_bytes: usize,
}

impl ShareGroup {
    pub fn new(id: Text) -> Self {
        Self {
            id,
            epoch: 0,
            metadata_hash: 0,
            assignment_epoch: 0,
            assigned_at: Timestamp::NONE,
            members: BTreeMap::new(),
            targets: BTreeMap::new(),
            states: None,
            volatile_state: VolatileShareState::default(),
            recorded_bytes: 0,
        }
    }

    pub fn id(&self) -> &Text {
        &self.id
    }

    /// The group epoch; 0 if nothing is recorded.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    /// The group epoch for which the target assignment was computed.
    pub fn assignment_epoch(&self) -> i32 {
        self.assignment_epoch
    }

    /// Returns whether the log has records of the group; if not, the group may be dropped. In a
    /// compacted log, any of its records can come first.
    pub fn is_recorded(&self) -> bool {
        self.epoch > 0
            || self.assignment_epoch > 0
            || !self.members.is_empty()
            || !self.targets.is_empty()
            || self.states.is_some()
    }

    /// Whether it has no members, and none wait to join.
    pub fn is_deserted(&self) -> bool {
        self.members.is_empty() && self.volatile_state.waiting.is_empty()
    }

    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    /// The members, ordered by id.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &ShareGroupMember> {
        self.members.values()
    }

    pub fn member(&self, id: &str) -> Option<&ShareGroupMember> {
        self.members.get(id)
    }

    pub fn target(&self, member_id: &str) -> Option<&PartitionsByTopic> {
        self.targets.get(member_id)
    }

    pub fn state(&self) -> ShareGroupState {
        if self.members.is_empty() { ShareGroupState::Empty } else { ShareGroupState::Stable }
    }

    /// The partitions with a state; none if nothing is recorded.
    pub fn states(&self) -> Option<&PartitionStates> {
        self.states.as_ref()
    }

    pub fn subscribes(&self, topic: &str) -> bool {
        self.members.values().any(|member| member.topics.contains(topic))
    }

    pub fn check_invariants(&self) {
        for (id, member) in &self.members {
            assert_eq!(*id, member.id, "a member is stored under another id");
            assert!(member.epoch <= self.epoch, "{id} is ahead of the group");
            assert!(member.assigned.values().all(|partitions| !partitions.is_empty()));
        }
        assert!(self.assignment_epoch <= self.epoch, "the assignment is ahead of the group");
        self.volatile_state.timers.check_invariants();
        assert_eq!(self.recorded_bytes, self.measure(), "the counted bytes differ");
        for id in self.targets.keys() {
            assert!(
                self.members.contains_key(id),
                "{id} is not a member and has a target assignment"
            );
        }
    }
}
