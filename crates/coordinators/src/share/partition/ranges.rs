//! The offsets of a share partition from its start to its end, as ranges whose records have the
//! same state. The cost of a change depends on the number of ranges that it touches, not on the
//! number of records.
//!
//! Invariants: the ranges cover all offsets from `start` to `end`; the first record is not
//! finished; neighbours that can be joined are joined; the indexes name exactly the ranges that
//! they are for.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use milena_cluster::time::MonotonicTime;
use milena_protocol::codec::Text;
use milena_protocol::ids::Offset;

use super::letters::DeadLetterCause;
use crate::share::state::DeliveryState;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Delivery {
    /// How often they were delivered.
    pub(super) count: i16,
    pub(super) phase: DeliveryPhase,
    /// The member that last released them, and until when other members have priority.
    pub(super) returned_by: Option<RecordLock>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DeliveryPhase {
    Available,
    /// Their delivery has failed. The retry backoff starts once the write with this number has
    /// stored that.
    Failed(u64),
    /// A member holds them.
    Acquired(RecordLock),
    /// A member has finished them, which takes effect once it is stored.
    Finishing {
        /// The state that is stored.
        outcome: DeliveryState,
        /// The number of the write.
        write: u64,
        /// The lock to which they return if they cannot be stored.
        lock: RecordLock,
    },
    /// They will not be delivered again, but their dead letters are not written yet.
    Archiving(DeadLetterCause, DeadLetterStep),
    /// They will not be delivered again, unless they are in a waiting list.
    Finished(DeliveryState),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DeadLetterStep {
    /// The write with this number stores that the record is not delivered again.
    Storing(u64),
    /// The dead letter has to be written.
    Due,
}

impl DeliveryPhase {
    /// Whether the next leader might deliver them, so that later records of their keys must wait.
    pub(super) fn holds_key(&self) -> bool {
        !matches!(self, Self::Finished(_) | Self::Archiving(_, DeadLetterStep::Due))
    }

    /// Whether nothing is left to do, unless the next write fails.
    pub(super) fn is_over(&self) -> bool {
        match self {
            Self::Finishing { outcome, .. } | Self::Finished(outcome) => {
                *outcome != DeliveryState::Archiving
            }
            Self::Available | Self::Failed(_) | Self::Acquired(_) | Self::Archiving(..) => false,
        }
    }
}

/// An acquisition lock: the member that holds the records, and until when.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RecordLock {
    pub(super) member: Text,
    pub(super) until: MonotonicTime,
}

impl Delivery {
    pub(super) const NEW: Self =
        Self { count: 0, phase: DeliveryPhase::Available, returned_by: None };

    /// Records that no longer exist, or are not for consumers.
    pub(super) const SKIPPED: Self = Self {
        count: 0,
        phase: DeliveryPhase::Finished(DeliveryState::Archived),
        returned_by: None,
    };

    /// Records in a waiting list. It does not change the finished ranges that it joins.
    pub(super) const WAITING: Self = Self {
        count: 0,
        phase: DeliveryPhase::Finished(DeliveryState::Acknowledged),
        returned_by: None,
    };

    /// Whether another member should get these records first.
    pub(super) fn is_returned_by(&self, member: &Text, now: MonotonicTime) -> bool {
        self.returned_by.as_ref().is_some_and(|lock| lock.member == *member && now < lock.until)
    }

    /// Returns the merged state of two neighbouring ranges, if they can be merged. The details of
    /// finished records no longer matter, and the share coordinator keeps the higher values.
    fn joined(&self, next: &Self) -> Option<Self> {
        match (&self.phase, &next.phase) {
            (DeliveryPhase::Finished(one), DeliveryPhase::Finished(other)) => Some(Self {
                count: self.count.max(next.count),
                phase: DeliveryPhase::Finished(*one.max(other)),
                returned_by: None,
            }),
            _ => (self == next).then(|| self.clone()),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct DeliveryRanges {
    start: Offset,
    end: Offset,
    /// By their first offset, with the offset after their last one.
    ranges: BTreeMap<Offset, (Offset, Delivery)>,
    /// The first offsets of available ranges.
    available: BTreeSet<Offset>,
    /// The first offsets of acquired ranges, by lock expiry.
    locks: BTreeSet<(MonotonicTime, Offset)>,
    /// The first waiting record, which the start must not pass.
    kept_from: Option<Offset>,
    totals: RecordTotals,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RecordTotals {
    pub(super) available: i64,
    pub(super) acquired: i64,
    pub(super) finishing: i64,
    pub(super) failed: i64,
    /// Those that wait for their dead letter.
    pub(super) archiving: i64,
}

impl RecordTotals {
    /// Returns the number of unfinished records, excluding those that only await their dead letter.
    pub(super) fn unfinished(self) -> i64 {
        self.available + self.acquired + self.finishing + self.failed
    }

    fn add(&mut self, phase: &DeliveryPhase, records: i64) {
        match phase {
            DeliveryPhase::Available => self.available += records,
            DeliveryPhase::Failed(_) => self.failed += records,
            DeliveryPhase::Acquired(_) => self.acquired += records,
            DeliveryPhase::Finishing { outcome: DeliveryState::Archiving, .. }
            | DeliveryPhase::Archiving(..) => self.archiving += records,
            DeliveryPhase::Finishing { .. } => self.finishing += records,
            DeliveryPhase::Finished(_) => {}
        }
    }
}

pub(super) fn count(span: &Range<Offset>) -> i64 {
    span.end.0 - span.start.0
}

pub(super) fn overlap(one: &Range<Offset>, other: &Range<Offset>) -> Range<Offset> {
    one.start.max(other.start)..one.end.min(other.end)
}

impl DeliveryRanges {
    pub(super) fn starting_at(start: Offset) -> Self {
        Self {
            start,
            end: start,
            ranges: BTreeMap::new(),
            available: BTreeSet::new(),
            locks: BTreeSet::new(),
            kept_from: None,
            totals: RecordTotals::default(),
        }
    }

    /// The first offset that is not finished.
    pub(super) fn start(&self) -> Offset {
        self.start
    }

    /// Returns the first offset that is not tracked yet.
    pub(super) fn end(&self) -> Offset {
        self.end
    }

    /// How many records are not finished.
    pub(super) fn totals(&self) -> RecordTotals {
        self.totals
    }

    pub(super) fn first_available(&self) -> Option<Offset> {
        self.available.first().copied()
    }

    pub(super) fn available(&self) -> impl Iterator<Item = (Range<Offset>, &Delivery)> {
        self.available.iter().filter_map(|first| {
            self.ranges.get(first).map(|(end, delivery)| (*first..*end, delivery))
        })
    }

    /// Returns when the next lock expires, and a range that is locked until then.
    pub(super) fn next_lock(&self) -> Option<(MonotonicTime, Range<Offset>)> {
        let (until, first) = self.locks.first()?;
        self.ranges.get(first).map(|(end, _)| (*until, *first..*end))
    }

    pub(super) fn around(&self, offset: Offset) -> Option<(Range<Offset>, &Delivery)> {
        let (first, (end, delivery)) = self.ranges.range(..=offset).next_back()?;
        (offset < *end).then_some((*first..*end, delivery))
    }

    /// Returns the ranges that overlap `span`, clipped to it.
    pub(super) fn within(
        &self,
        span: Range<Offset>,
    ) -> impl Iterator<Item = (Range<Offset>, &Delivery)> {
        let first = self.ranges.range(..=span.start).next_back().map_or(span.start, |(at, _)| *at);
        let found = self.ranges.range(first.min(span.end)..span.end);
        found.filter_map(move |(first, (end, delivery))| {
            let shared = overlap(&(*first..*end), &span);
            (!shared.is_empty()).then_some((shared, delivery))
        })
    }

    pub(super) fn append(&mut self, end: Offset, delivery: Delivery) {
        if end <= self.end {
            return;
        }
        let first = std::mem::replace(&mut self.end, end);
        // A state with waiting records has millions of these in a row, and no index names them.
        if let Some(last) = self.ranges.values_mut().next_back()
            && matches!(delivery.phase, DeliveryPhase::Finished(_))
            && let Some(joined) = last.1.joined(&delivery)
        {
            *last = (end, joined);
            return;
        }
        self.insert(first, end, delivery);
        self.join_at(first);
        self.pass_finished();
    }

    /// Changes the state of offsets that are in the ranges; others are ignored.
    pub(super) fn update(&mut self, span: Range<Offset>, mut change: impl FnMut(&mut Delivery)) {
        let span = overlap(&span, &(self.start..self.end));
        if span.is_empty() {
            return;
        }
        self.split_at(span.start);
        self.split_at(span.end);
        let mut at = span.start;
        while at < span.end {
            let (end, mut delivery) = self.remove(at).expect("the ranges have no gap");
            assert!(end <= span.end, "a change reaches records outside of its span");
            change(&mut delivery);
            self.insert(at, end, delivery);
            self.join_at(at);
            at = end;
        }
        self.join_at(span.end);
        self.pass_finished();
    }

    /// Removes all offsets before this one. They count as finished.
    pub(super) fn forget_before(&mut self, offset: Offset) {
        if offset <= self.start {
            return;
        }
        self.split_at(offset);
        while let Some((first, _)) = self.ranges.first_key_value().filter(|(at, _)| **at < offset) {
            let first = *first;
            self.remove(first);
        }
        self.start = offset;
        self.end = self.end.max(offset);
        self.pass_finished();
    }

    /// Keeps the start from passing this offset, instead of any earlier such limit.
    pub(super) fn keep_from(&mut self, offset: Option<Offset>) {
        assert!(offset.is_none_or(|it| it >= self.start), "the start has passed a waiting record");
        self.kept_from = offset;
        self.pass_finished();
    }

    /// Advances the start past finished records.
    fn pass_finished(&mut self) {
        while let Some((first, (end, delivery))) = self.ranges.first_key_value()
            && matches!(delivery.phase, DeliveryPhase::Finished(_))
            && self.kept_from != Some(self.start)
        {
            let (first, end) = (*first, self.kept_from.map_or(*end, |kept| kept.min(*end)));
            assert_eq!(first, self.start, "the start passes records that have no state");
            if self.kept_from == Some(end) {
                self.split_at(end);
            }
            self.remove(first);
            self.start = end;
        }
    }

    fn split_at(&mut self, offset: Offset) {
        if let Some((span, delivery)) = self.around(offset).filter(|it| it.0.start < offset) {
            let delivery = delivery.clone();
            self.set_end(span.start, offset);
            self.insert(offset, span.end, delivery);
        }
    }

    /// Merges the range that starts here with the previous one, if possible.
    fn join_at(&mut self, offset: Offset) {
        let mut near = self.ranges.range(..=offset);
        if let Some((_, (end, delivery))) = near.next_back()
            && let Some((first, (first_end, earlier))) = near.next_back()
            && *first_end == offset
            && let Some(joined) = earlier.joined(delivery)
        {
            let (first, end) = (*first, *end);
            self.remove(offset);
            *self.set_end(first, end) = joined;
        }
    }

    /// Resizes a range in place, which leaves the indexes valid.
    fn set_end(&mut self, first: Offset, end: Offset) -> &mut Delivery {
        let (old_end, delivery) = self.ranges.get_mut(&first).expect("a range starts there");
        self.totals.add(&delivery.phase, end.0 - std::mem::replace(old_end, end).0);
        delivery
    }

    fn insert(&mut self, first: Offset, end: Offset, delivery: Delivery) {
        assert!(first < end, "a range is empty");
        self.totals.add(&delivery.phase, end.0 - first.0);
        let is_new = match &delivery.phase {
            DeliveryPhase::Available => self.available.insert(first),
            DeliveryPhase::Acquired(lock) => self.locks.insert((lock.until, first)),
            _ => true,
        };
        assert!(is_new, "an index names a range that was removed");
        let replaced = self.ranges.insert(first, (end, delivery));
        assert!(replaced.is_none(), "records have two delivery states");
    }

    fn remove(&mut self, first: Offset) -> Option<(Offset, Delivery)> {
        let (end, delivery) = self.ranges.remove(&first)?;
        self.totals.add(&delivery.phase, first.0 - end.0);
        let was_indexed = match &delivery.phase {
            DeliveryPhase::Available => self.available.remove(&first),
            DeliveryPhase::Acquired(lock) => self.locks.remove(&(lock.until, first)),
            _ => true,
        };
        assert!(was_indexed, "a range is missing from its index");
        Some((end, delivery))
    }

    pub(super) fn check_invariants(&self) {
        let mut at = self.start;
        let mut totals = RecordTotals::default();
        let (mut available, mut locks) = (BTreeSet::new(), BTreeSet::new());
        let mut before: Option<&Delivery> = None;
        for (first, (end, delivery)) in &self.ranges {
            assert!(*first == at && *end > at, "ranges leave out or repeat offsets");
            let can_join = before.and_then(|before| before.joined(delivery)).is_some();
            assert!(!can_join, "neighbours are not joined");
            totals.add(&delivery.phase, end.0 - first.0);
            match &delivery.phase {
                DeliveryPhase::Available => _ = available.insert(*first),
                DeliveryPhase::Acquired(lock) => _ = locks.insert((lock.until, *first)),
                DeliveryPhase::Finished(_) if before.is_none() => {
                    assert_eq!(self.kept_from, Some(*first), "start is finished");
                }
                _ => {}
            }
            (at, before) = (*end, Some(delivery));
        }
        assert_eq!(at, self.end, "ranges end before the end");
        assert_eq!((totals, &available, &locks), (self.totals, &self.available, &self.locks));
    }
}
