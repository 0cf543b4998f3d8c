//! Which records a member may get, and which it must get. Both are derived from the log, the store
//! and the model each time, without an index.

use std::collections::BTreeSet;

use milena_coordinators::share::partition::ShareRules;
use milena_protocol::ids::Offset;

use super::SharePartitionSimulation;
use crate::share_partition_sim::model::Phase;
use crate::share_partition_sim::waits::ROUNDING_MS;

impl<R: ShareRules> SharePartitionSimulation<R> {
    /// Checks a record that is being acquired.
    pub(super) fn check_eligible(&mut self, offset: i64) -> Result<(), String> {
        if self.is_scheduled(offset) && !self.model.entry(offset).was_delivered {
            return Err(format!("Q3: {offset} is delivered before its time"));
        }
        if !self.model.settings.is_ordered {
            return Ok(());
        }
        for earlier in self.log.predecessors(offset) {
            if matches!(self.model.entry(earlier).phase, Phase::Acquired { .. }) {
                return Err(format!("Q1: {offset} and {earlier} are acquired, and have one key"));
            }
            if !self.store.is_finished(earlier) || !self.model.is_given_up(earlier) {
                return Err(format!("Q2: {offset} overtakes {earlier}"));
            }
            // No leader may deliver it after its successor.
            self.confirmed.insert(earlier);
            self.meet("key advanced");
        }
        Ok(())
    }

    fn is_scheduled(&self, offset: i64) -> bool {
        self.model.settings.has_delivery_times
            && self.model.entry(offset).count == 0
            && self.log.entry(offset).deliver_at > Some(self.wall())
    }

    /// Returns the end of a record's delay, which starts no sooner than `not_before`.
    pub(super) fn due_at(&self, offset: i64, not_before: u64) -> u64 {
        let delay = self.model.settings.delay.as_millis() as u64;
        self.log.entry(offset).appended_at.max(not_before) + delay
    }

    /// Whether a fetch would read the log instead of waiting.
    pub(super) fn has_offer(&self) -> bool {
        let upper = Offset(self.log.end);
        self.machine.next_offset(upper).is_some() || self.machine.next_scan(upper, 0).is_some()
    }

    /// Checks that fetches wait only while no record within the limits is eligible.
    pub(super) fn check_waiting(&mut self) -> Result<(), String> {
        let is_timer_due = self.machine.deadline().is_some_and(|at| at.0 <= self.now);
        if self.has_offer() || is_timer_due || self.leader.is_clock_unread {
            return Ok(());
        }
        let is_available =
            |at: &i64| self.log.is_record(*at) && self.model.entry(*at).phase == Phase::Available;
        if !self.leader.has_scanned
            && let Some(missed) = (0..self.machine.end().0).find(is_available)
        {
            return Err(format!("nothing to deliver, but {missed} is available"));
        }
        if self.model.locks() >= self.model.settings.max_record_locks {
            self.meet("window full");
            return Ok(());
        }
        // A scan starts again only once all outcomes are stored.
        if self.leader.may_rescan && (self.write.is_some() || self.leader.has_failed_write) {
            return Ok(());
        }
        match self.first_eligible() {
            Some(missed) => Err(format!("Q6: fetches wait, but {missed} is eligible")),
            None => Ok(()),
        }
    }

    /// A removed record may hold its key until it would be delivered, as only a read shows that.
    fn first_eligible(&mut self) -> Option<i64> {
        let (settings, mut held_keys, mut blocked) = (self.model.settings, BTreeSet::new(), 0);
        for offset in self.log.start..self.log.end {
            let (record, entry) = (self.log.entry(offset), self.model.entry(offset));
            let key = record.key.filter(|_| settings.is_ordered);
            let is_due = match entry.phase {
                _ if !record.was_record => continue,
                Phase::Finished | Phase::Archiving => continue,
                Phase::Available => !self.is_scheduled(offset),
                Phase::Waiting(wait) => wait.must_be_due(self.now, settings.backoff, entry.count),
                _ => false,
            };
            let is_delayed = !settings.delay.is_zero()
                && offset >= self.machine.end().0
                && self.now < self.due_at(offset, self.observed_since) + ROUNDING_MS;
            if is_delayed || blocked >= self.leader.look_ahead {
                self.meet(if is_delayed { "delayed" } else { "look-ahead full" });
                return None;
            }
            if self.is_scheduled(offset) {
                self.meet("scheduled");
            }
            if key.is_some_and(|key| held_keys.contains(&key)) {
                blocked += i64::from(!self.is_scheduled(offset) || entry.was_delivered);
            } else if !is_due {
                held_keys.extend(key);
            } else if self.log.is_record(offset) {
                return Some(offset);
            }
        }
        None
    }

    /// Checks that each reported blocker is the oldest unfinished record of its key.
    pub(super) fn check_blockers(&mut self) -> Result<(), String> {
        for blocker in self.machine.blockers(2) {
            let (offset, model) = (blocker.offset.0, &self.model);
            let is_over = |at| matches!(model.entry(at).phase, Phase::Finished | Phase::Archiving);
            if is_over(offset) || !self.log.predecessors(offset).into_iter().all(is_over) {
                return Err(format!("{blocker:?} does not block its key"));
            }
            self.meet("blocker named");
        }
        Ok(())
    }
}
