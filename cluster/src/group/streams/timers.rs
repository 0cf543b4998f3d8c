//! Timeouts of sessions and revocations, and due assignments.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_protocol::codec::Text;

use super::draft::GroupContext;
use super::group::{MemberTimers, StreamsGroup};
use super::member::{MemberState, StreamsGroupMember};
use super::rules::StreamsGroupRules;
use super::settings::StreamsGroupSettings;
use crate::coordinator::CoordinatorRecord;
use crate::metadata::image::MetadataImage;
use crate::time::{ClockReading, MonotonicTime};

/// The backoff before retrying a failed member removal.
const REMOVAL_RETRY_INTERVAL: Duration = Duration::from_secs(1);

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
        let scene = GroupContext { now, topics, settings };
        let members = &self.members;
        // If the records of a join could not be appended, timers without a member remain, and an
        // empty group waits for more members.
        self.volatile_state.timers.retain(|id, _| members.contains_key(id));
        if members.is_empty() {
            self.volatile_state.gathers_until = None;
        }
        let late = self.late(now.instant);
        let mut draft = self.draft();
        if !late.is_empty() {
            draft.remove(&scene, &late);
        } else if !self.members.is_empty() && self.wants_plan(&scene) {
            draft.plan(&scene, false);
        }
        let records = self.conclude(draft);
        for id in late {
            // If the records cannot be written, the member is still there.
            let session_at = Some(now.instant.plus(REMOVAL_RETRY_INTERVAL));
            let timer = MemberTimers { session_at, revocation: None };
            self.volatile_state.timers.insert(id, timer);
        }
        for timer in self.volatile_state.timers.values_mut() {
            // Expired deadlines belong to epochs that the member has left.
            timer.revocation = timer.revocation.filter(|(_, at)| *at > now.instant);
        }
        self.volatile_state.earliest_at =
            self.volatile_state.timers.values().filter_map(MemberTimers::at).min();
        records
    }

    /// When the next tick is due.
    #[must_use]
    pub fn deadline(&self) -> Option<MonotonicTime> {
        let waits = self.epoch > self.assignment_epoch && !self.members.is_empty();
        let assigns_at = waits.then(|| self.assigns_at());
        let gathered_at = self.volatile_state.gathers_until.map(|(at, _)| at);
        self.volatile_state.earliest_at.into_iter().chain(assigns_at).chain(gathered_at).min()
    }

    fn late(&self, now: MonotonicTime) -> BTreeSet<Text> {
        let is_late = |id: &Text, timer: &MemberTimers| {
            let epoch = self.members.get(id).map(|member| member.epoch);
            let keeps_tasks =
                timer.revocation.is_some_and(|(asked_in, at)| at <= now && epoch == Some(asked_in));
            keeps_tasks || timer.session_at.is_some_and(|at| at <= now)
        };
        let late = self.volatile_state.timers.iter().filter(|(id, timer)| is_late(id, timer));
        late.map(|(id, _)| id.clone()).collect()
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
        let at = self.schedule_in(now, settings.session_timeout);
        self.volatile_state.timers.entry(id.clone()).or_default().session_at = Some(at);
    }

    fn watch_revocation(&mut self, now: ClockReading, member: &StreamsGroupMember) {
        let is_asked = member.state == MemberState::UnrevokedTasks;
        let at = is_asked.then(|| self.schedule_in(now, member.rebalance_timeout()));
        let timer = self.volatile_state.timers.entry(member.id.clone()).or_default();
        timer.revocation = at.map(|at| (member.epoch, at));
    }

    fn schedule_in(&mut self, now: ClockReading, span: Duration) -> MonotonicTime {
        let at = now.instant.plus(span);
        let earliest_at = self.volatile_state.earliest_at;
        self.volatile_state.earliest_at = Some(earliest_at.map_or(at, |earliest| earliest.min(at)));
        at
    }
}

impl MemberTimers {
    fn at(&self) -> Option<MonotonicTime> {
        let revocation_at = self.revocation.map(|(_, at)| at);
        self.session_at.into_iter().chain(revocation_at).min()
    }
}
