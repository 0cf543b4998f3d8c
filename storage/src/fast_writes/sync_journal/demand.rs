//! Decides which kind of journal a directory has, from the syncs of the last seconds.
//!
//! A change of the kind syncs all journaled segments, so it follows the load slowly. Only frequent
//! awaited syncs get their journal at once.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use super::file::JournalUse;

/// The number of ticks without demand after which a journal is removed.
const IDLE_TICKS: u32 = 30;
/// The duration of a sync on a fast disk. A slower one counts as several.
const FAST_SYNC: Duration = Duration::from_micros(500);
/// The most that a slow sync counts for, so that a pause of the disk does not create a journal.
const MAX_WEIGHT: u128 = 20;

#[derive(Debug, Default)]
pub(super) struct JournalDemand {
    /// The number of awaited entries offered since the last tick.
    offers: AtomicU32,
    has_slow_logs: AtomicBool,
    idle_ticks: AtomicU32,
}

impl JournalDemand {
    pub(super) fn note_awaited(&self) {
        self.offers.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn note_slow_logs(&self) {
        self.has_slow_logs.store(true, Ordering::Relaxed);
    }

    /// Ends a tick, and returns the kind of journal for the next. An awaited sync has recently
    /// taken `sync_time`, and `from_syncs` fast ones per tick are worth a journal.
    pub(super) fn choose(
        &self,
        current: Option<JournalUse>,
        from_syncs: u32,
        sync_time: Duration,
    ) -> Option<JournalUse> {
        let offers = self.offers.swap(0, Ordering::Relaxed);
        let has_slow_logs = self.has_slow_logs.swap(false, Ordering::Relaxed);
        let weight = (sync_time.as_micros() / FAST_SYNC.as_micros()).clamp(1, MAX_WEIGHT);
        let is_frequent = u128::from(offers) * weight >= u128::from(from_syncs);
        let wanted = match is_frequent || offers > 0 && current == Some(JournalUse::Awaited) {
            true => Some(JournalUse::Awaited),
            false => has_slow_logs.then_some(JournalUse::Background),
        };
        let idle_ticks = self.idle_ticks.load(Ordering::Relaxed) + 1;
        let is_due =
            is_frequent || current.is_none() || wanted == current || idle_ticks >= IDLE_TICKS;
        self.idle_ticks.store(if is_due { 0 } else { idle_ticks }, Ordering::Relaxed);
        if is_due { wanted } else { current }
    }
}

#[cfg(test)]
mod tests {
    use super::JournalUse::{Awaited, Background};
    use super::*;

    fn choose(offers: u32, current: Option<JournalUse>, sync_ms: u64) -> Option<JournalUse> {
        let demand = JournalDemand::default();
        (0..offers).for_each(|_| demand.note_awaited());
        demand.choose(current, 100, Duration::from_millis(sync_ms))
    }

    #[test]
    fn fewer_syncs_are_worth_a_journal_on_a_slow_disk() {
        assert_eq!([99, 100].map(|offers| choose(offers, None, 0)), [None, Some(Awaited)]);
        assert_eq!([9, 10].map(|offers| choose(offers, None, 5)), [None, Some(Awaited)]);
    }

    #[test]
    fn one_pause_of_the_disk_does_not_replace_a_background_journal() {
        assert_eq!(choose(1, Some(Background), 4000), Some(Background));
    }

    #[test]
    fn a_journal_outlasts_pauses_of_its_awaited_syncs() {
        let demand = JournalDemand::default();
        let tick = || {
            demand.note_slow_logs();
            demand.choose(Some(Awaited), 100, Duration::ZERO)
        };
        for _ in 0..2 {
            demand.note_awaited();
            assert!((0..IDLE_TICKS).all(|_| tick() == Some(Awaited)));
        }
        assert_eq!(tick(), Some(Background));
    }
}
