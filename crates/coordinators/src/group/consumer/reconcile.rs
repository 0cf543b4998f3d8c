//! Moves a member from its current to its target assignment.
//!
//! ```text
//!             revokes partitions outside its target    gets free partitions
//!   STABLE ─────► UNREVOKED_PARTITIONS ─────► next epoch ─────► STABLE
//!                  stays in its epoch                 └──► UNRELEASED_PARTITIONS
//!                                                          until the rest is free
//! ```

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::ids::{PartitionIndex, Uuid};

use super::group::ConsumerGroup;
use super::member::{ConsumerGroupMember, OwnedPartitions, ReportedPartitions, owns_some};
use super::rules::ConsumerGroupRules;
use crate::group::assignor::PartitionsByTopic;
use crate::group::membership::MemberState;

#[derive(Clone, Copy, Debug)]
pub(super) struct ReconciliationTarget<'a> {
    pub epoch: i32,
    pub target: &'a PartitionsByTopic,
    pub subscribed: &'a BTreeSet<Uuid>,
    /// Whether its partitions must be checked against a new subscription although the epoch stays.
    pub has_new_subscription: bool,
    /// The partitions that it reports as owned.
    pub reported: ReportedPartitions<'a>,
    /// Whether it may yet take assigned partitions that it does not report.
    pub is_premature: bool,
}

impl<R: ConsumerGroupRules> ConsumerGroup<R> {
    /// Moves the member one step; returns it unchanged if it cannot move.
    pub(super) fn reconcile(
        &self,
        member: &ConsumerGroupMember,
        aim: &ReconciliationTarget<'_>,
        is_own: impl Fn(Uuid, PartitionIndex) -> bool,
    ) -> ConsumerGroupMember {
        let step = ReconciliationStep { group: self, member, aim };
        match member.state {
            MemberState::Stable if member.epoch != aim.epoch => step.advance(is_own),
            MemberState::Stable if aim.has_new_subscription => step.narrow(),
            MemberState::Stable => member.clone(),
            MemberState::Unrevoked if step.holds_on(&member.pending) => {
                if aim.has_new_subscription { step.narrow() } else { member.clone() }
            }
            MemberState::Unrevoked | MemberState::Unreleased | MemberState::Unknown(_) => {
                step.advance(is_own)
            }
        }
    }
}

struct ReconciliationStep<'a, R: ConsumerGroupRules> {
    group: &'a ConsumerGroup<R>,
    member: &'a ConsumerGroupMember,
    aim: &'a ReconciliationTarget<'a>,
}

impl<R: ConsumerGroupRules> ReconciliationStep<'_, R> {
    /// Whether the member may still own partitions that it has to revoke.
    fn holds_on(&self, partitions: &OwnedPartitions) -> bool {
        !R::is_revoked(owns_some(self.aim.reported, partitions))
    }

    /// As [`Self::holds_on`], for a revocation that the member has not received yet.
    fn must_revoke(&self, partitions: &OwnedPartitions) -> bool {
        self.aim.is_premature || self.holds_on(partitions)
    }

    fn moved(
        &self,
        state: MemberState,
        epoch: i32,
        assigned: OwnedPartitions,
        pending: OwnedPartitions,
    ) -> ConsumerGroupMember {
        assert!(pending.is_empty() || epoch == self.member.epoch, "a new epoch before revoking");
        let member = self.member.clone();
        let stays = (state, epoch) == (member.state, member.epoch)
            && (&assigned, &pending) == (&member.assigned, &member.pending);
        // If nothing changes, the member may not have received its current epoch yet.
        let previous_epoch = if stays { member.previous_epoch } else { member.epoch };
        ConsumerGroupMember { state, epoch, previous_epoch, assigned, pending, ..member }
    }

    /// Revokes partitions of topics that the member no longer subscribes to; the new target
    /// assignment follows later.
    fn narrow(&self) -> ConsumerGroupMember {
        let (mut assigned, mut pending) = (OwnedPartitions::new(), self.member.pending.clone());
        let mut is_narrower = false;
        for (topic, partitions) in &self.member.assigned {
            if self.aim.subscribed.contains(topic) {
                assigned.insert(*topic, partitions.clone());
            } else {
                is_narrower = true;
                pending.entry(*topic).or_default().extend(partitions);
            }
        }
        if !is_narrower {
            return self.member.clone();
        }
        if self.must_revoke(&pending) {
            self.moved(MemberState::Unrevoked, self.member.epoch, assigned, pending)
        } else {
            self.moved(self.member.state, self.member.epoch, assigned, OwnedPartitions::new())
        }
    }

    /// Revokes partitions that are not in the target. Once that is done, moves the member to the
    /// next epoch and assigns the free partitions of its target.
    fn advance(&self, is_own: impl Fn(Uuid, PartitionIndex) -> bool) -> ConsumerGroupMember {
        let mut assigned = OwnedPartitions::new();
        let mut pending = OwnedPartitions::new();
        let shall_have = |topic: &Uuid, partition: &PartitionIndex| {
            self.aim.subscribed.contains(topic)
                && self.aim.target.get(topic).is_some_and(|target| target.contains(partition))
        };
        for (topic, partitions) in &self.member.assigned {
            let (kept, given): (BTreeMap<_, _>, BTreeMap<_, _>) =
                partitions.iter().partition(|(partition, _)| shall_have(topic, partition));
            if !kept.is_empty() {
                assigned.insert(*topic, kept);
            }
            if !given.is_empty() {
                pending.insert(*topic, given);
            }
        }
        if !pending.is_empty() && self.must_revoke(&pending) {
            let epoch = self.member.epoch;
            return self.moved(MemberState::Unrevoked, epoch, assigned, pending);
        }
        let mut state = MemberState::Stable;
        for (topic, target) in self.aim.target {
            if !self.aim.subscribed.contains(topic) {
                continue;
            }
            for partition in target {
                if assigned.get(topic).is_some_and(|owned| owned.contains_key(partition)) {
                    continue;
                }
                let owner = self.group.owner(*topic, *partition);
                if is_own(*topic, *partition) || R::is_free(owner, &self.member.id) {
                    assigned.entry(*topic).or_default().insert(*partition, self.aim.epoch);
                } else {
                    state = MemberState::Unreleased;
                }
            }
        }
        self.moved(state, self.aim.epoch, assigned, OwnedPartitions::new())
    }
}
