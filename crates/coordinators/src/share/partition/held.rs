//! Describes the records that key order and delivery times hold back.

use std::cmp::Reverse;

use milena_protocol::codec::Text;
use milena_protocol::ids::{Offset, Timestamp};

use super::machine::SharePartition;
use super::ranges::DeliveryPhase;
use super::rules::ShareRules;

/// Bounds the search for blocking records, because millions can be scheduled.
const MAX_SEARCHED_RECORDS: usize = 1_500_000;
const MAX_SEARCHED_RETRIES: usize = 100_000;

/// The scanned records that cannot be delivered yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HeldRecords {
    /// Records that wait only for an earlier record of their key.
    pub blocked: i64,
    /// Records that wait for their delivery time, or since then for the lock limit.
    pub scheduled: i64,
    /// The earliest delivery time among those.
    pub next_due_at: Option<Timestamp>,
    /// Whether so many records are blocked that no later ones are scanned.
    pub is_look_ahead_full: bool,
    /// Whether so many records are scheduled that no later ones are scanned.
    pub is_schedule_full: bool,
    /// Records in the index of keys, at about 27 bytes each.
    pub indexed: i64,
}

/// The oldest unfinished record of a key that has later ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyBlocker {
    pub offset: Offset,
    /// The scanned records of its key that follow it, whether or not they are due.
    pub blocked: i64,
    pub delivery_count: i16,
    pub state: BlockerState,
}

/// What a blocking record waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BlockerState {
    /// A fetch.
    Available,
    /// An acknowledgement by this member, whose lock expires at this time.
    Acquired(Text, Timestamp),
    /// Its retry at this time.
    Backoff(Timestamp),
    /// This delivery time.
    Scheduled(Timestamp),
    /// The write of its outcome.
    Storing,
}

impl<R: ShareRules> SharePartition<R> {
    /// Counts the blocked and scheduled records, in constant time.
    pub fn held(&self) -> HeldRecords {
        HeldRecords {
            blocked: self.waiting.blocked.records(),
            scheduled: self.waiting.scheduled.records(),
            next_due_at: self.waiting.scheduled.next_due_at(),
            is_look_ahead_full: self.look_ahead_left() <= 0,
            is_schedule_full: self.is_schedule_full(),
            indexed: self.keys.len() as i64,
        }
    }

    /// Counts the records whose delivery time is after `now`, and returns the first such time.
    pub fn not_due(&self, now: Timestamp) -> (i64, Option<Timestamp>) {
        self.waiting.scheduled.not_due(now)
    }

    /// Returns up to `max` blocking records: the one that blocks the most, those that have failed,
    /// and then the others. There are none unless a due record is blocked.
    pub fn blockers(&self, max: usize) -> Vec<KeyBlocker> {
        if max == 0 || self.waiting.blocked.len() == 0 {
            return Vec::new();
        }
        let mut found = self.keys.blockers(MAX_SEARCHED_RECORDS);
        found.sort_by_key(|(offset, blocked)| (Reverse(*blocked), *offset));
        let retries = self.waiting.retries.iter().take(MAX_SEARCHED_RETRIES);
        let retries: Vec<_> = retries.map(|batch| batch.span()).collect();
        let has_failed = |offset: Offset| {
            let retry = retries.get(retries.partition_point(|span| span.end <= offset));
            retry.is_some_and(|span| span.start <= offset)
                || self.ranges.around(offset).is_some_and(|(_, it)| it.count > 1)
        };
        let mut listed = 1;
        for index in 1..found.len() {
            if listed < max && has_failed(found[index].0) {
                found[listed..=index].rotate_right(1);
                listed += 1;
            }
        }
        let described = found.into_iter().take(max).map(|(offset, blocked)| {
            let (state, delivery_count) =
                self.describe(offset).unwrap_or((BlockerState::Storing, 0));
            KeyBlocker { offset, blocked, delivery_count, state }
        });
        described.collect()
    }

    fn describe(&self, offset: Offset) -> Option<(BlockerState, i16)> {
        if let Some(batch) = self.waiting.scheduled.within(offset..offset.plus(1)).next() {
            return Some((BlockerState::Scheduled(batch.failed_at?), 0));
        }
        if let Some(batch) = self.waiting.retries.within(offset..offset.plus(1)).next() {
            let due_at = self.settings.backoff.due_at(batch.failed_at?, batch.delivery_count);
            return Some((BlockerState::Backoff(due_at), batch.delivery_count));
        }
        let (_, delivery) = self.ranges.around(offset)?;
        let state = match &delivery.phase {
            DeliveryPhase::Available => BlockerState::Available,
            DeliveryPhase::Acquired(lock) => {
                BlockerState::Acquired(lock.member.clone(), self.origin.wall_at(lock.until))
            }
            _ => BlockerState::Storing,
        };
        Some((state, delivery.count))
    }
}
