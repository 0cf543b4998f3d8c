//! Timeouts of sessions and revocations, and due assignments.

use milena_cluster::coordinator::CoordinatorRecord;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::codec::Text;

use super::draft::GroupContext;
use super::group::StreamsGroup;
use super::member::StreamsGroupMember;
use super::rules::StreamsGroupRules;
use super::settings::StreamsGroupSettings;
use crate::group::membership::MemberState;

impl<R: StreamsGroupRules> StreamsGroup<R> {
    /// Starts all timers after the log has been replayed.
    pub fn loaded(&mut self, now: ClockReading, settings: &StreamsGroupSettings) {
        self.volatile_state = Default::default();
        self.volatile_state.pace.changed(now.instant);
        let members: Vec<StreamsGroupMember> = self.members.values().cloned().collect();
        for member in &members {
            self.extend_session(now, &member.id, settings);
            self.watch_revocation(now, member);
        }
    }

    /// Handles what is due: removes members whose session or revocation timeout has passed, and
    /// computes an assignment that had to wait.
    pub fn tick(
        &mut self,
        now: ClockReading,
        topics: &MetadataImage,
        settings: &StreamsGroupSettings,
    ) -> Vec<CoordinatorRecord> {
        let context = GroupContext { now, topics, settings };
        let members = &self.members;
        // If the records of a join could not be appended, timers without a member remain, and an
        // empty group waits for more members.
        self.volatile_state.timers.retain(|id| members.contains_key(id));
        if members.is_empty() {
            self.volatile_state.gathers_until = None;
        }
        let late = self.volatile_state.timers.expired(now.instant, |id, epoch| {
            members.get(id).is_some_and(|member| member.epoch == epoch)
        });
        let mut draft = self.draft();
        if !late.is_empty() {
            draft.remove(&context, &late);
        } else if !self.members.is_empty() && self.wants_plan(&context) {
            draft.plan(&context, false);
        }
        let records = self.conclude(draft);
        self.volatile_state.timers.retry_removal(now.instant, late);
        self.volatile_state.timers.reschedule(now.instant);
        records
    }

    pub fn deadline(&self) -> Option<MonotonicTime> {
        let gathered_at = self.volatile_state.gathers_until.map(|(at, _)| at);
        let expires_at = self.volatile_state.timers.earliest_at();
        [expires_at, self.assigns_at(), gathered_at].into_iter().flatten().min()
    }

    /// Extends a member's session, and starts or cancels its revocation timeout.
    pub(super) fn note_member(
        &mut self,
        now: ClockReading,
        before: &StreamsGroupMember,
        member: &StreamsGroupMember,
        settings: &StreamsGroupSettings,
    ) {
        self.extend_session(now, &member.id, settings);
        if !member.has_same_assignment(before) {
            self.watch_revocation(now, member);
        }
    }

    pub(super) fn extend_session(
        &mut self,
        now: ClockReading,
        id: &Text,
        settings: &StreamsGroupSettings,
    ) {
        let at = now.instant.plus(settings.membership.session_timeout);
        self.volatile_state.timers.extend_session(id, at);
    }

    fn watch_revocation(&mut self, now: ClockReading, member: &StreamsGroupMember) {
        let must_revoke = member.state == MemberState::Unrevoked;
        let at = must_revoke.then(|| now.instant.plus(member.rebalance_timeout()));
        self.volatile_state.timers.watch_revocation(&member.id, member.epoch, at);
    }
}
