//! Moves a member from its current to its target tasks, as in KIP-1071.
//!
//! ```text
//!             gives up tasks outside its target        gets free tasks
//!   STABLE ─────► UNREVOKED_TASKS ─────► next epoch ─────► STABLE
//!                  stays in its epoch             └──► UNRELEASED_TASKS
//!                                                      until the rest is free
//! ```

use std::collections::BTreeSet;

use super::group::StreamsGroup;
use super::member::StreamsGroupMember;
use super::rules::StreamsGroupRules;
use super::task::{HeldTasks, TargetTasks, TaskId, TaskRole};
use crate::group::membership::MemberState;

/// The tasks that a member reports; none if it reports nothing.
pub(super) type ReportedTasks<'a> = Option<&'a TargetTasks>;

/// Whether the member reports its tasks, and all are among these.
pub(super) fn owns_only(reported: ReportedTasks<'_>, tasks: &HeldTasks) -> bool {
    reported.is_some_and(|reported| reported.iter().all(|task| tasks.contains_key(task)))
}

/// Whether the member reports its tasks, and has other ones than these.
pub(super) fn reports_others(reported: ReportedTasks<'_>, tasks: &HeldTasks) -> bool {
    reported.is_some_and(|reported| !reported.iter().eq(tasks.keys()))
}

impl<R: StreamsGroupRules> StreamsGroup<R> {
    /// Moves the member one step; returns it unchanged if it cannot move.
    pub(super) fn reconcile(
        &self,
        member: &StreamsGroupMember,
        reported: ReportedTasks<'_>,
    ) -> StreamsGroupMember {
        let holds_on = |tasks: &HeldTasks| {
            let owns_some = reported
                .map(|reported| reported.iter().any(|reported| tasks.contains_key(reported)));
            !R::is_revoked(owns_some)
        };
        match member.state {
            MemberState::Stable if member.epoch == self.assignment_epoch => return member.clone(),
            MemberState::Unrevoked if holds_on(&member.pending) => return member.clone(),
            _ => {}
        }
        let nothing = TargetTasks::new();
        let target = self.targets.get(&member.id).filter(|_| self.runs_topology(member));
        let target = target.unwrap_or(&nothing);
        let (mut assigned, pending): (HeldTasks, HeldTasks) =
            member.assigned.clone().into_iter().partition(|(task, _)| target.contains(task));
        if !pending.is_empty() && holds_on(&pending) {
            return moved(member, MemberState::Unrevoked, member.epoch, (assigned, pending));
        }
        let wanted: Vec<&(TaskRole, TaskId)> =
            target.iter().filter(|task| !assigned.contains_key(task)).collect();
        let mut state = MemberState::Stable;
        if !wanted.is_empty() {
            let (active, in_process) = self.taken_from(member);
            for wanted in wanted {
                let (role, task) = wanted;
                let is_active_elsewhere = *role == TaskRole::Active && active.contains(task);
                if R::is_free(is_active_elsewhere, in_process.contains(task)) {
                    assigned.insert(wanted.clone(), self.assignment_epoch);
                } else {
                    state = MemberState::Unreleased;
                }
            }
        }
        moved(member, state, self.assignment_epoch, (assigned, HeldTasks::new()))
    }

    /// The tasks that are active in other members, and all tasks of other members in the same
    /// process.
    fn taken_from(&self, member: &StreamsGroupMember) -> (BTreeSet<&TaskId>, BTreeSet<&TaskId>) {
        let (mut active, mut in_process) = (BTreeSet::new(), BTreeSet::new());
        for other in self.members.values().filter(|other| other.id != member.id) {
            let is_active = |(role, _): &&(TaskRole, TaskId)| *role == TaskRole::Active;
            active.extend(other.held().filter(is_active).map(|(_, task)| task));
            if other.process() == member.process() {
                in_process.extend(other.held().map(|(_, task)| task));
            }
        }
        (active, in_process)
    }
}

fn moved(
    member: &StreamsGroupMember,
    state: MemberState,
    epoch: i32,
    (assigned, pending): (HeldTasks, HeldTasks),
) -> StreamsGroupMember {
    let stays = (state, epoch) == (member.state, member.epoch)
        && (&assigned, &pending) == (&member.assigned, &member.pending);
    // If nothing changes, the member may not have received its current epoch yet.
    let previous_epoch = if stays { member.previous_epoch } else { member.epoch };
    StreamsGroupMember { state, epoch, previous_epoch, assigned, pending, ..member.clone() }
}
