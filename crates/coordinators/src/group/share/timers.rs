//! Timeouts of sessions, due assignments, and members that wait.

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::codec::Text;

use super::group::ShareGroup;
use super::plan::GroupContext;
use super::settings::ShareGroupSettings;
use super::step::ShareGroupStep;

impl ShareGroup {
    /// Starts all timers after the log has been replayed.
    pub fn loaded(&mut self, now: ClockReading, settings: &ShareGroupSettings) {
        self.volatile_state = Default::default();
        self.volatile_state.pace.changed(now.instant);
        let ids: Vec<Text> = self.members.keys().cloned().collect();
        ids.iter().for_each(|id| self.extend_session(now, id, settings));
    }

    /// Handles expired timers: removes members whose session has expired, responds to members that
    /// have waited too long, and computes a deferred assignment.
    pub fn tick(
        &mut self,
        now: ClockReading,
        topics: &MetadataImage,
        settings: &ShareGroupSettings,
    ) -> ShareGroupStep {
        let context = GroupContext { now, topics, settings };
        let mut step = ShareGroupStep::default();
        self.discard_unrecorded_change();
        // The decisions build on each other, so they are made on a copy of the group.
        let mut next = self.clone();
        next.volatile_state.timers.retain(|id| self.members.contains_key(id));
        let late = next.volatile_state.timers.expired(now.instant, |_, _| false);
        if !late.is_empty() {
            let records = next.remove_members(&context, late.iter().collect());
            next.decided(records, &mut step);
        }
        next.admit_late(&context, &mut step);
        let planned = next.metadata_changed(now, topics, settings);
        next.decided(planned, &mut step);
        self.conclude(next, &step);
        self.volatile_state.timers.retry_removal(now.instant, late);
        self.volatile_state.timers.reschedule(now.instant);
        step
    }

    pub fn deadline(&self) -> Option<MonotonicTime> {
        let responses_at = self.volatile_state.waiting.iter().map(|member| member.until).min();
        let expires_at = self.volatile_state.timers.earliest_at();
        [expires_at, self.assigns_at(), responses_at].into_iter().flatten().min()
    }

    pub(super) fn extend_session(
        &mut self,
        now: ClockReading,
        id: &Text,
        settings: &ShareGroupSettings,
    ) {
        let at = now.instant.plus(settings.membership.session_timeout);
        self.volatile_state.timers.extend_session(id, at);
    }
}
