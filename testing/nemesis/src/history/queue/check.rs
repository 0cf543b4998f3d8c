//! Checks that every group finishes each job once, on time, and in key order if it has that.
//!
//! Delivery is at least once: an unconfirmed acknowledgement may or may not have been stored.

use std::collections::{BTreeMap, BTreeSet};

use super::job::{Action, Job, LOCK_MS};
use super::observations::{Delivery, GroupKind, Micros, Position, QueueHistory};
use super::violation::{QueueAnomaly, QueueViolations};

const NEVER: Micros = Micros::MAX;

/// What the settings and the faults of a run allow.
#[derive(Clone, Copy, Debug, Default)]
pub struct QueueRules {
    pub has_target: bool,
    /// How far a broker's clock can be ahead.
    pub clock_skew: Micros,
    /// A frozen or isolated leader can deliver from its old state, but confirms nothing.
    pub has_deposed_leaders: bool,
    /// A mirror does not copy delivery counts.
    pub forgets_counts: bool,
}

pub fn check(history: &QueueHistory, rules: &QueueRules) -> QueueViolations {
    let mut checker = Checker { history, rules, found: history.violations.clone() };
    checker.check_topics();
    for (group, deliveries) in &history.deliveries {
        checker.check_group(*group, deliveries);
    }
    checker.found
}

struct Checker<'a> {
    history: &'a QueueHistory,
    rules: &'a QueueRules,
    found: QueueViolations,
}

/// One record in one group.
#[derive(Debug)]
struct Attempts<'a> {
    group: GroupKind,
    position: Position,
    job: Job,
    has_dead_letter: bool,
    deliveries: Vec<&'a Delivery>,
}

impl Checker<'_> {
    fn check_topics(&mut self) {
        let QueueHistory { acknowledged, log, copies, dead_letters, .. } = self.history;
        let job_at = |position: &Position| log.get(position).map(|stored| stored.job);
        for write in acknowledged.iter().filter(|it| job_at(&it.0) != Some(it.1)) {
            self.found.note(QueueAnomaly::LostWrite, (write, job_at(&write.0)));
        }
        for letter in dead_letters.iter().filter(|(at, job)| job_at(&at.1) != Some(**job)) {
            self.found.note(QueueAnomaly::AlteredCopy, letter);
        }
        if !self.rules.has_target {
            return;
        }
        let [originals, copied] =
            [log, copies].map(|topic| topic.values().map(|it| it.job).collect::<BTreeSet<_>>());
        originals.difference(&copied).for_each(|it| self.found.note(QueueAnomaly::LostCopy, it));
        copied.difference(&originals).for_each(|it| self.found.note(QueueAnomaly::AlteredCopy, it));
        for copy in copies.values() {
            if self.is_early(&copy.job, copy.timestamp) {
                self.found.note(QueueAnomaly::EarlyCopy, copy);
            }
        }
    }

    fn is_early(&self, job: &Job, at: Micros) -> bool {
        at.saturating_add(self.rules.clock_skew) < job.due_ms.saturating_mul(1000)
    }

    fn check_group(&mut self, group: GroupKind, deliveries: &[Delivery]) {
        let history = self.history;
        let mut by_position: BTreeMap<Position, Vec<&Delivery>> = BTreeMap::new();
        for it in deliveries {
            by_position.entry(it.position).or_default().push(it);
            let stored = history.log.get(&it.position);
            let is_intact = stored.is_some_and(|stored| {
                stored.job == it.job && it.digest.is_none_or(|digest| digest == stored.digest)
            });
            if !is_intact {
                self.found.note(QueueAnomaly::Misread, (group, it, stored));
            }
            if self.is_early(&it.job, it.received_at) {
                self.found.note(QueueAnomaly::Early, (group, it));
            }
        }
        // For each key of a partition: the first arrival of a later record, and the next record.
        let mut successors: BTreeMap<(i32, u8), (Micros, Attempts)> = BTreeMap::new();
        for (&position, stored) in history.log.iter().rev() {
            let deliveries = by_position.remove(&position).unwrap_or_default();
            let has_dead_letter = history.dead_letters.contains_key(&(group, position));
            let record = Attempts { group, position, job: stored.job, has_dead_letter, deliveries };
            let key = record.ordering_key();
            let successor = key.and_then(|key| successors.remove(&key));
            let passed_at = successor.as_ref().map_or(NEVER, |(at, _)| *at);
            self.check_record(&record, passed_at);
            if let Some((_, next)) = successor
                && next.first_arrival() < record.earliest_finish()
            {
                self.found.note(QueueAnomaly::Overtaken, (next, &record));
            }
            if let Some(key) = key {
                successors.insert(key, (passed_at.min(record.first_arrival()), record));
            }
        }
    }

    /// Like a confirmation, the arrival of a later record of the key at `passed_at` proves that
    /// this one was stored as finished.
    fn check_record(&mut self, record: &Attempts, passed_at: Micros) {
        let all = || record.deliveries.iter().copied();
        let confirmed = || all().filter_map(|it| Some((it, it.confirmed_at?)));
        // An acknowledgement below the start offset is ignored and succeeds. So it has certainly
        // taken effect only if its lock cannot have expired.
        let holders = || confirmed().filter(|(it, at)| *at < it.requested_at + LOCK_MS * 1000);
        let may_be_stale = self.rules.has_deposed_leaders;
        let by_leader = || all().filter(|it| it.confirmed_at.is_some() || !may_be_stale);

        let is_finished = match record.group.has_dead_letters() {
            true => record.has_dead_letter || all().any(|it| it.action == Action::Accept),
            false => record.earliest_finish() != NEVER,
        };
        let acceptances = holders().filter(|(it, _)| it.action == Action::Accept).count();
        let finishes = confirmed().filter(|(it, _)| it.action.finishes());
        let finished_at = finishes.fold(passed_at, |first, (_, at)| first.min(at));
        let is_held_by_two = holders().any(|(holder, _)| {
            let (from, to) = (holder.received_at, holder.decided_at);
            by_leader().any(|it| it.requested_at > from && it.received_at < to)
        });
        // Only a release is stored. A new leader forgets other deliveries.
        let has_falling_count = confirmed().any(|(earlier, at)| {
            earlier.action == Action::Release
                && by_leader().any(|it| it.requested_at > at && it.count <= earlier.count)
        });
        for (anomaly, is_found) in [
            (QueueAnomaly::Unfinished, !is_finished),
            (QueueAnomaly::AcceptedTwice, acceptances > 1),
            (QueueAnomaly::AcceptedWithDeadLetter, acceptances > 0 && record.has_dead_letter),
            (QueueAnomaly::Repeated, by_leader().any(|it| it.requested_at > finished_at)),
            (QueueAnomaly::HeldByTwo, is_held_by_two),
            (QueueAnomaly::FallingCount, has_falling_count && !self.rules.forgets_counts),
        ] {
            if is_found {
                self.found.note(anomaly, record);
            }
        }
    }
}

impl Attempts<'_> {
    fn ordering_key(&self) -> Option<(i32, u8)> {
        (self.group == GroupKind::Ordered).then_some((self.position.0, self.job.key?))
    }

    fn first_arrival(&self) -> Micros {
        self.deliveries.iter().map(|it| it.received_at).min().unwrap_or(NEVER)
    }

    /// The last attempt of a poison job may reach no worker, so any attempt counts for it.
    fn earliest_finish(&self) -> Micros {
        let last = self.deliveries.iter().filter(|it| it.action.finishes() || self.job.is_poison());
        last.map(|it| it.decided_at).min().unwrap_or(NEVER)
    }
}
