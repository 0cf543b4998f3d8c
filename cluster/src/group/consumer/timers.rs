//! Timeouts of sessions and revocations, and due assignments.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_protocol::codec::Text;

use super::group::{ConsumerGroup, MemberTimers};
use super::member::{ConsumerGroupMember, MemberState};
use super::plan::{GroupContext, MembershipChange};
use super::record::GroupRecordBuilder;
use super::rules::ConsumerGroupRules;
use super::settings::ConsumerGroupSettings;
use crate::coordinator::CoordinatorRecord;
use crate::metadata::image::MetadataImage;
use crate::time::{ClockReading, MonotonicTime};

impl<R: ConsumerGroupRules> ConsumerGroup<R> {
    /// Starts all timers after the log has been replayed.
    pub fn loaded(&mut self, now: ClockReading, settings: &ConsumerGroupSettings) {
        self.volatile_state = Default::default();
        self.volatile_state.pace.changed(now.instant);
        let members: Vec<ConsumerGroupMember> = self.members.values().cloned().collect();
        for member in &members {
            self.extend_session(now, member, settings);
            self.watch_revocation(now, member);
        }
    }

    /// Handles what is due: removes members whose session or revocation timeout has passed, and
    /// computes an assignment that had to wait. A removed member gets no new timer, so the group
    /// must be rebuilt if the records cannot be appended.
    pub fn tick(
        &mut self,
        now: ClockReading,
        topics: &MetadataImage,
        settings: &ConsumerGroupSettings,
    ) -> Vec<CoordinatorRecord> {
        let gone = self.late(now.instant);
        // If the records of a join could not be appended, timers without a member remain.
        let members = &self.members;
        self.volatile_state.timers.retain(|id, _| members.contains_key(id) && !gone.contains(id));
        for timer in self.volatile_state.timers.values_mut() {
            // Expired deadlines belong to epochs that the member has left.
            timer.revocation = timer.revocation.filter(|(_, at)| *at > now.instant);
        }
        self.volatile_state.earliest_at =
            self.volatile_state.timers.values().filter_map(MemberTimers::at).min();
        let scene = GroupContext { now, topics, settings };
        if !gone.is_empty() {
            return self.remove_members(&scene, gone.iter().collect());
        }
        self.metadata_changed(now, topics, settings)
    }

    /// Compares the topics, and computes an assignment if one is due. Heartbeats do the same;
    /// calling this when the metadata changes makes it happen sooner.
    pub fn metadata_changed(
        &mut self,
        now: ClockReading,
        topics: &MetadataImage,
        settings: &ConsumerGroupSettings,
    ) -> Vec<CoordinatorRecord> {
        let scene = GroupContext { now, topics, settings };
        if self.members.is_empty() || !self.wants_plan(&scene) {
            return Vec::new();
        }
        let group_id = self.id.clone();
        let mut records = GroupRecordBuilder::new(&group_id);
        let plan = self.plan(&scene, &MembershipChange::default(), &mut records);
        self.note(&scene, &plan);
        records.list
    }

    /// When the next tick is due.
    #[must_use]
    pub fn deadline(&self) -> Option<MonotonicTime> {
        let waits = self.epoch > self.assignment_epoch && !self.members.is_empty();
        let assigns_at = waits.then(|| self.assigns_at());
        self.volatile_state.earliest_at.into_iter().chain(assigns_at).min()
    }

    fn late(&self, now: MonotonicTime) -> BTreeSet<Text> {
        if self.volatile_state.earliest_at.is_none_or(|at| at > now) {
            return BTreeSet::new();
        }
        let is_late = |id: &Text, timer: &MemberTimers| {
            let Some(member) = self.members.get(id) else { return false };
            let has_not_revoked = timer
                .revocation
                .is_some_and(|(asked_in, at)| at <= now && R::is_late(member.epoch, asked_in));
            let is_over = |at: Option<MonotonicTime>| at.is_some_and(|at| at <= now);
            has_not_revoked || is_over(timer.session_at) || is_over(timer.classic_at)
        };
        let late = self.volatile_state.timers.iter().filter(|(id, timer)| is_late(id, timer));
        late.map(|(id, _)| id.clone()).collect()
    }

    /// Extends a member's session, and starts or cancels its revocation timeout.
    pub(super) fn note_member(
        &mut self,
        now: ClockReading,
        before: &ConsumerGroupMember,
        member: &ConsumerGroupMember,
        settings: &ConsumerGroupSettings,
    ) {
        self.extend_session(now, member, settings);
        if member.classic.is_none() {
            self.note_classic_step(&member.id);
        }
        if !member.has_same_assignment(before) {
            self.watch_revocation(now, member);
        }
    }

    /// Starts the timeout for the next request of a classic member's rebalance, unless it is
    /// running.
    pub(super) fn await_classic_step(&mut self, now: ClockReading, member: &ConsumerGroupMember) {
        let at = self.schedule_in(now, member.rebalance_timeout());
        self.volatile_state
            .timers
            .entry(member.id.clone())
            .or_default()
            .classic_at
            .get_or_insert(at);
    }

    /// Cancels the classic rebalance timeout, because the member has sent its next request.
    pub(super) fn note_classic_step(&mut self, id: &Text) {
        if let Some(timer) = self.volatile_state.timers.get_mut(id) {
            timer.classic_at = None;
        }
    }

    pub(super) fn extend_session(
        &mut self,
        now: ClockReading,
        member: &ConsumerGroupMember,
        settings: &ConsumerGroupSettings,
    ) {
        let timeout =
            member.classic.as_ref().map_or(settings.session_timeout, |it| it.session_timeout);
        self.extend_session_of(now, &member.id, timeout);
    }

    pub(super) fn extend_session_of(&mut self, now: ClockReading, id: &Text, timeout: Duration) {
        let at = self.schedule_in(now, timeout);
        self.volatile_state.timers.entry(id.clone()).or_default().session_at = Some(at);
    }

    fn watch_revocation(&mut self, now: ClockReading, member: &ConsumerGroupMember) {
        let is_asked = member.state == MemberState::UnrevokedPartitions;
        let at = is_asked.then(|| self.schedule_in(now, member.rebalance_timeout()));
        let timer = self.volatile_state.timers.entry(member.id.clone()).or_default();
        timer.revocation = at.map(|at| (member.epoch, at));
    }

    fn schedule_in(&mut self, now: ClockReading, span: Duration) -> MonotonicTime {
        let at = now.instant.plus(span);
        self.volatile_state.earliest_at =
            Some(self.volatile_state.earliest_at.map_or(at, |earliest| earliest.min(at)));
        at
    }
}

impl MemberTimers {
    fn at(&self) -> Option<MonotonicTime> {
        let revocation_at = self.revocation.map(|(_, at)| at);
        [self.session_at, revocation_at, self.classic_at].into_iter().flatten().min()
    }
}
