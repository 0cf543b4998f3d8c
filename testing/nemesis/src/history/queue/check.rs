//! Checks that in every group each job is accepted once, is a dead letter, or is counted as dropped
//! with its reason. It must arrive on time, and in key order if the group has that.
//!
//! Delivery is at least once: an unconfirmed acknowledgement may or may not have been stored.

use std::collections::{BTreeMap, BTreeSet};

use super::drops::{DropReason, DroppedJob};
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
    /// Whether the history has the brokers' counts of dropped jobs.
    pub has_drop_counts: bool,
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
    written_at: Micros,
    deleted_at: Option<Micros>,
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
        for (position, stored) in log.iter().filter(|it| !copied.contains(&it.1.job)) {
            if self.history.deleted_at(*position).is_none() {
                self.found.note(QueueAnomaly::LostCopy, stored.job);
            }
        }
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
        let mut dropped = Vec::new();
        for (&position, stored) in history.log.iter().rev() {
            let record = Attempts {
                group,
                position,
                job: stored.job,
                has_dead_letter: history.dead_letters.contains_key(&(group, position)),
                written_at: stored.timestamp,
                deleted_at: history.deleted_at(position),
                deliveries: by_position.remove(&position).unwrap_or_default(),
            };
            match record.as_dropped() {
                Some(job) if job.reasons.is_empty() => {
                    self.found.note(QueueAnomaly::Unfinished, &record);
                }
                job => dropped.extend(job),
            }
            let key = record.ordering_key();
            let successor = key.and_then(|key| successors.remove(&key));
            let passed_at = successor.as_ref().map_or(NEVER, |(at, _)| *at);
            // A deletion frees a key without being stored, and a failover can undo it.
            self.check_record(&record, record.deleted_at.map_or(passed_at, |_| NEVER));
            if let Some((_, next)) = successor
                && next.first_arrival() < record.earliest_finish()
            {
                self.found.note(QueueAnomaly::Overtaken, (next, &record));
            }
            if let Some(key) = key {
                successors.insert(key, (passed_at.min(record.first_arrival()), record));
            }
        }
        if self.rules.has_drop_counts {
            self.check_counts(group, dropped);
        }
    }

    fn check_counts(&mut self, group: GroupKind, mut dropped: Vec<DroppedJob>) {
        for gap in &self.history.unobserved {
            dropped.retain(|job| job.during.end < gap.start || gap.end < job.during.start);
        }
        let counts = self.history.drops.get(&group).cloned().unwrap_or_default();
        let (missing, reasons) = counts.deficit(&dropped);
        for _ in 0..missing {
            self.found.note(QueueAnomaly::Uncounted, (group, &reasons, &counts));
        }
    }

    /// Like a confirmation, the arrival of a later record of the key at `passed_at` proves that
    /// this one was stored as finished.
    fn check_record(&mut self, record: &Attempts, passed_at: Micros) {
        let all = || record.deliveries.iter().copied();
        let confirmed = || all().filter_map(|it| Some((it, it.confirmed_at?)));
        let holders = || confirmed().filter(|(it, at)| is_within_lock(it, *at));
        let may_be_stale = self.rules.has_deposed_leaders;
        let by_leader = || all().filter(|it| it.confirmed_at.is_some() || !may_be_stale);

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

/// An acknowledgement below the start offset is ignored and succeeds. So it has certainly taken
/// effect only if its lock cannot have expired.
fn is_within_lock(delivery: &Delivery, confirmed_at: Micros) -> bool {
    confirmed_at < delivery.requested_at + LOCK_MS * 1000
}

impl Attempts<'_> {
    /// Returns `None` if it is accepted or a dead letter, and no reasons if it must still wait.
    fn as_dropped(&self) -> Option<DroppedJob> {
        let with = |action| self.deliveries.iter().filter(move |it| it.action == action);
        if self.has_dead_letter || with(Action::Accept).next().is_some() {
            return None;
        }
        let mut job = DroppedJob { reasons: Vec::new(), during: self.written_at..NEVER };
        job.reasons.extend(self.deleted_at.map(|_| DropReason::Deleted));
        if self.group.has_dead_letters() {
            return Some(job);
        }
        let is_rejected = with(Action::Reject).next().is_some();
        job.reasons.extend(is_rejected.then_some(DropReason::Rejected));
        let certain = with(Action::Reject).find_map(|it| {
            Some(it.decided_at..it.confirmed_at.filter(|at| is_within_lock(it, *at))?)
        });
        // A client spends attempts on records that its worker never sees.
        let may_be_spent = is_rejected
            || self.group == GroupKind::Defaults
            || (self.job.is_poison() && !self.deliveries.is_empty());
        match certain {
            Some(during) if self.deleted_at.is_none() => job.during = during,
            Some(_) => {}
            None => job.reasons.extend(may_be_spent.then_some(DropReason::DeliveryLimit)),
        }
        Some(job)
    }

    fn ordering_key(&self) -> Option<(i32, u8)> {
        (self.group == GroupKind::Ordered).then_some((self.position.0, self.job.key?))
    }

    fn first_arrival(&self) -> Micros {
        self.deliveries.iter().map(|it| it.received_at).min().unwrap_or(NEVER)
    }

    /// The last attempt of a poison job may reach no worker, so any attempt counts for it.
    fn earliest_finish(&self) -> Micros {
        let last = self.deliveries.iter().filter(|it| it.action.finishes() || self.job.is_poison());
        last.map(|it| it.decided_at).chain(self.deleted_at).min().unwrap_or(NEVER)
    }
}
