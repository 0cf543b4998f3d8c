//! Timeouts of sessions, due assignments, and members that wait.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_protocol::codec::Text;

use super::group::ShareGroup;
use super::plan::GroupContext;
use super::settings::ShareGroupSettings;
use super::step::ShareGroupStep;
use crate::metadata::image::MetadataImage;
use crate::time::{ClockReading, MonotonicTime};

/// The backoff before retrying a failed member removal.
const REMOVAL_RETRY_INTERVAL: Duration = Duration::from_secs(1);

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
        let scene = GroupContext { now, topics, settings };
        let mut step = ShareGroupStep::default();
        self.discard_unrecorded_change();
        // The decisions build on each other, so they are made on a copy of the group.
        let mut next = self.clone();
        let late = next.late(now.instant);
        if !late.is_empty() {
            let records = next.remove_members(&scene, late.iter().collect());
            next.decided(records, &mut step);
        }
        next.admit_late(&scene, &mut step);
        let planned = next.metadata_changed(now, topics, settings);
        next.decided(planned, &mut step);
        self.volatile_state = next.volatile_state;
        // If the records cannot be written, the members are still there.
        for id in late {
            let retry_at = now.instant.plus(REMOVAL_RETRY_INTERVAL);
            self.volatile_state.sessions.insert(id, retry_at);
        }
        self.volatile_state.earliest_at = self.volatile_state.sessions.values().min().copied();
        step
    }

    /// When the next tick is due.
    #[must_use]
    pub fn deadline(&self) -> Option<MonotonicTime> {
        let waits = self.epoch > self.assignment_epoch && !self.members.is_empty();
        let assigns_at = waits.then(|| self.assigns_at());
        let answers_at = self.volatile_state.waiting.iter().map(|member| member.until).min();
        self.volatile_state.earliest_at.into_iter().chain(assigns_at).chain(answers_at).min()
    }

    /// Returns the members whose session has expired. A request whose records could not be written
    /// leaves a session without a member.
    fn late(&mut self, now: MonotonicTime) -> BTreeSet<Text> {
        let members = &self.members;
        self.volatile_state.sessions.retain(|id, _| members.contains_key(id));
        let late = self.volatile_state.sessions.iter().filter(|(_, at)| **at <= now);
        late.map(|(id, _)| id.clone()).collect()
    }

    pub(super) fn extend_session(
        &mut self,
        now: ClockReading,
        id: &Text,
        settings: &ShareGroupSettings,
    ) {
        let at = now.instant.plus(settings.session_timeout);
        self.volatile_state.sessions.insert(id.clone(), at);
        let earliest_at = self.volatile_state.earliest_at;
        self.volatile_state.earliest_at =
            Some(earliest_at.map_or(at, |earliest_at| earliest_at.min(at)));
    }
}
