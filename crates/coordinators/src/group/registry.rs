//! The groups of a coordinator, and their timer deadlines.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use milena_cluster::time::MonotonicTime;
use milena_protocol::codec::Text;

use super::membership::HeartbeatBudget;
use super::{classic, consumer, share, streams};
use crate::heap::{entry_bytes, text_bytes};

/// The first nodes of a group's maps, which stay when its members have gone.
const EMPTY_MAPS_BYTES: usize = 2048;

/// What a group takes without members.
pub(super) fn empty_group_bytes(id: &str) -> usize {
    entry_bytes::<Text, HostedGroup>()
        + entry_bytes::<(MonotonicTime, Text), ()>()
        + 2 * text_bytes(id)
        + EMPTY_MAPS_BYTES
}

#[derive(Debug)]
pub(super) enum HostedGroup {
    Classic(classic::ClassicGroup),
    Consumer(consumer::ConsumerGroup),
    Share(share::ShareGroup),
    Streams(Box<streams::StreamsGroup>),
}

impl HostedGroup {
    pub(super) fn next_due_at(&self) -> Option<MonotonicTime> {
        match self {
            Self::Classic(group) => group.next_due_at(),
            Self::Consumer(group) => group.deadline(),
            Self::Share(group) => group.deadline(),
            Self::Streams(group) => group.deadline(),
        }
    }

    /// Whether it has no members, and none are about to join.
    pub(super) fn is_deserted(&self) -> bool {
        match self {
            Self::Classic(group) => group.is_deserted(),
            Self::Consumer(group) => group.is_deserted(),
            Self::Share(group) => group.is_deserted(),
            Self::Streams(group) => group.is_deserted(),
        }
    }

    pub(super) fn member_count(&self) -> usize {
        match self {
            Self::Classic(group) => group.member_count(),
            Self::Consumer(group) => group.members().len(),
            Self::Share(group) => group.member_count(),
            Self::Streams(group) => group.member_count(),
        }
    }

    /// What its members take, with their subscriptions, assignments and topology.
    fn member_bytes(&self) -> usize {
        match self {
            Self::Classic(group) => group.held_bytes(),
            Self::Consumer(group) => group.held_bytes(),
            Self::Share(group) => group.held_bytes(),
            Self::Streams(group) => group.held_bytes(),
        }
    }

    /// What a member has brought; none if the group has neither its id nor its instance id.
    pub(super) fn brought_bytes(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
    ) -> Option<usize> {
        match self {
            Self::Classic(group) => group.brought_bytes(member_id, instance_id),
            Self::Consumer(group) => group.brought_bytes(member_id, instance_id),
            Self::Share(group) => group.brought_bytes(member_id),
            Self::Streams(group) => group.brought_bytes(member_id, instance_id),
        }
    }

    /// The members that count towards the heartbeat budget. Classic ones choose their interval.
    fn paced_member_count(&self) -> usize {
        if matches!(self, Self::Classic(_)) { 0 } else { self.member_count() }
    }

    /// Returns the generation or group epoch, which increases with each rebalance.
    pub(super) fn generation(&self) -> i32 {
        match self {
            Self::Classic(group) => group.generation(),
            Self::Consumer(group) => group.epoch(),
            Self::Share(group) => group.epoch(),
            Self::Streams(group) => group.epoch(),
        }
    }

    pub(super) fn is_recorded(&self) -> bool {
        match self {
            Self::Classic(group) => group.is_recorded(),
            Self::Consumer(group) => group.is_recorded(),
            Self::Share(group) => group.is_recorded(),
            Self::Streams(group) => group.is_recorded(),
        }
    }

    pub(super) fn state_name(&self) -> &'static str {
        match self {
            Self::Classic(group) => group.state().name(),
            Self::Consumer(group) => group.state().name(),
            Self::Share(group) => group.state().name(),
            Self::Streams(group) => group.state().name(),
        }
    }

    /// Whether a member subscribes to a topic; none if the coordinator cannot know.
    pub(super) fn subscribes(&self, topic: &str) -> Option<bool> {
        match self {
            Self::Classic(group) => group.subscribes(topic),
            Self::Consumer(group) => Some(group.subscribes(topic)),
            Self::Share(group) => Some(group.subscribes(topic)),
            Self::Streams(group) => Some(group.subscribes(topic)),
        }
    }
}

#[derive(Debug)]
pub(super) struct GroupRegistry {
    groups: BTreeMap<Text, HostedGroup>,
    /// The next deadline of each group.
    due: BTreeSet<(MonotonicTime, Text)>,
    /// Counts the members of all `groups`.
    budget: HeartbeatBudget,
    group_bytes: usize,
    member_bytes: usize,
}

impl Drop for GroupRegistry {
    fn drop(&mut self) {
        self.budget.recount(self.groups.values().map(HostedGroup::paced_member_count).sum(), 0);
    }
}

impl GroupRegistry {
    pub(super) fn new(budget: HeartbeatBudget) -> Self {
        Self {
            groups: BTreeMap::new(),
            due: BTreeSet::new(),
            budget,
            group_bytes: 0,
            member_bytes: 0,
        }
    }

    /// What the groups take without their members.
    pub(super) fn group_bytes(&self) -> usize {
        self.group_bytes
    }

    pub(super) fn member_bytes(&self) -> usize {
        self.member_bytes
    }

    pub(super) fn get(&self, id: &str) -> Option<&HostedGroup> {
        self.groups.get(id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Text, &HostedGroup)> {
        self.groups.iter()
    }

    /// The ids of the groups from this bound on, in order.
    pub(super) fn ids_from(&self, from: Bound<&Text>) -> impl Iterator<Item = &Text> {
        self.groups.range::<Text, _>((from, Bound::Unbounded)).map(|(id, _)| id)
    }

    pub(super) fn insert(&mut self, id: Text, group: HostedGroup) {
        self.remove(&id);
        self.due.extend(group.next_due_at().map(|at| (at, id.clone())));
        self.budget.recount(0, group.paced_member_count());
        self.group_bytes += empty_group_bytes(&id);
        self.member_bytes += group.member_bytes();
        self.groups.insert(id, group);
    }

    pub(super) fn remove(&mut self, id: &Text) {
        let Some(group) = self.groups.remove(id) else { return };
        self.budget.recount(group.paced_member_count(), 0);
        self.group_bytes -= empty_group_bytes(id);
        self.member_bytes -= group.member_bytes();
        if let Some(at) = group.next_due_at() {
            let was_scheduled = self.due.remove(&(at, id.clone()));
            assert!(was_scheduled, "{id} is missing from the schedule");
        }
    }

    /// Replays a record. `apply` returns whether the group still has records, or none if it is of
    /// another protocol. Unless the record is a tombstone, a `new` group then takes its place.
    pub(super) fn replay(
        &mut self,
        id: &Text,
        is_tombstone: bool,
        new: fn(Text) -> HostedGroup,
        apply: impl Fn(&mut HostedGroup) -> Option<bool>,
    ) {
        let mut is_recorded = self.change(id, &apply).flatten();
        if is_recorded.is_none() && !is_tombstone {
            let key = id.detach();
            self.insert(key.clone(), new(key));
            is_recorded = self.change(id, &apply).flatten();
        }
        if is_recorded == Some(false) {
            self.remove(id);
        }
    }

    /// Applies a function to a group and updates its deadline and the counts of members and bytes.
    pub(super) fn change<T>(
        &mut self,
        id: &str,
        change: impl FnOnce(&mut HostedGroup) -> T,
    ) -> Option<T> {
        let key = self.groups.get_key_value(id).map(|(key, _)| key.clone())?;
        let group = self.groups.get_mut(&key)?;
        let (before, member_count) = (group.next_due_at(), group.paced_member_count());
        self.member_bytes -= group.member_bytes();
        let result = change(group);
        self.member_bytes += group.member_bytes();
        self.budget.recount(member_count, group.paced_member_count());
        let after = group.next_due_at();
        if before != after {
            if let Some(before) = before {
                let was_scheduled = self.due.remove(&(before, key.clone()));
                assert!(was_scheduled, "{id} is missing from the schedule");
            }
            self.due.extend(after.map(|at| (at, key)));
        }
        Some(result)
    }

    pub(super) fn due(&self, now: MonotonicTime) -> Vec<Text> {
        let due = self.due.iter().take_while(|(at, _)| *at <= now);
        due.map(|(_, id)| id.clone()).collect()
    }

    pub(super) fn next_due_at(&self) -> Option<MonotonicTime> {
        self.due.first().map(|(at, _)| *at)
    }

    pub(super) fn check_invariants(&self) {
        for (id, group) in &self.groups {
            match group {
                HostedGroup::Classic(group) => group.check_invariants(),
                HostedGroup::Consumer(group) => group.check_invariants(),
                HostedGroup::Share(group) => group.check_invariants(),
                HostedGroup::Streams(group) => group.check_invariants(),
            }
            if let Some(at) = group.next_due_at() {
                assert!(self.due.contains(&(at, id.clone())), "{id} is missing from the schedule");
            }
        }
        let known = self.groups.values().filter(|group| group.next_due_at().is_some()).count();
        assert_eq!(self.due.len(), known, "the schedule has other groups");
        let bytes: usize = self.groups.values().map(HostedGroup::member_bytes).sum();
        assert_eq!(self.member_bytes, bytes, "the counted bytes differ from the members'");
    }
}
