//! Decides when idle logs are parked, shrunk and released. `log/idle` describes these states.
//!
//! Restoring a released log takes a dozen system calls, which adds up to seconds when thousands
//! resume at once. So logs stay parked for as long as space is plentiful.

use std::cmp::Reverse;
use std::sync::Arc;

use crate::environment::{LogNumber, ParkedLog, Shrinking};
use crate::log::state::LogState;
use crate::log::tail_checkpoint::WORTH_SAVING_BYTES;

/// Seconds without an append after which a synced and committed log is parked.
pub(super) const UNCHANGED_SECONDS: u32 = 2;
/// Seconds without an append after which a log is shrunk, and without a read after which a sealed
/// segment is unmapped.
pub(super) const IDLE_SECONDS: u32 = 10;
/// Seconds without an append after which a log is released.
const PARKED_SECONDS: u32 = 15 * 60;
/// Parked logs keep at most the free space divided by this.
const SHARE_OF_SPACE: u64 = 16;
/// The number of logs that a round shrinks, or releases for one reason. Each changes several files,
/// and all logs of a topic tend to become idle together.
const LOGS_PER_ROUND: usize = 128;
/// The number of parked logs that a stop releases. Each takes a truncation.
const LOGS_PER_STOP: usize = 256;

/// What the directory has to spare.
#[derive(Clone, Copy, Debug)]
pub(super) struct IdleBudget {
    /// Seconds of the environment's clock.
    pub(super) now: u32,
    pub(super) free_bytes: u64,
    /// Whether the disk is low or full.
    pub(super) is_short: bool,
}

/// The time without use after which a map counts as idle.
pub(super) fn idle_seconds(excess_maps: usize) -> u32 {
    if excess_maps > 0 { 1 } else { IDLE_SECONDS }
}

/// Parks the idle ones among active logs, most of them already after `unchanged_seconds`. The
/// others wait for their final high watermark, or for a tick to save them.
pub(super) fn park(active: &[Arc<LogState>], unchanged_seconds: u32, excess_maps: usize) {
    let longest = idle_seconds(excess_maps);
    for log in active.iter().filter(|log| log.recovery_point() >= log.log_end()) {
        let is_final =
            log.high_watermark() >= log.log_end() && log.unsaved.bytes() < WORTH_SAVING_BYTES;
        // After a failure the log is still active, and the next round tries again.
        let _ = log.park_if_idle(if is_final { unchanged_seconds.min(longest) } else { longest });
    }
}

/// Selects the parked logs that lose their maps.
pub(super) fn select_for_unmapping(parked: &[ParkedLog], excess_maps: usize) -> Vec<LogNumber> {
    oldest(parked, excess_maps, &|it| it.is_mapped)
}

/// Selects the parked logs to shrink. `now` is in seconds of the environment's clock.
pub(super) fn select_for_shrinking(parked: &[ParkedLog], now: u32) -> Vec<LogNumber> {
    oldest(parked, LOGS_PER_ROUND, &|it| {
        it.shrinking == Shrinking::Pending && now.saturating_sub(it.appended_at) >= IDLE_SECONDS
    })
}

/// Selects the parked logs to release: the oldest for their age, and the largest for their space.
pub(super) fn select_for_release(mut parked: Vec<ParkedLog>, budget: IdleBudget) -> Vec<LogNumber> {
    let age = |it: &ParkedLog| budget.now.saturating_sub(it.appended_at);
    let mut selected = oldest(&parked, LOGS_PER_ROUND, &|it| age(it) >= PARKED_SECONDS);
    parked.retain(|it| {
        (it.shrinking == Shrinking::Done || age(it) >= IDLE_SECONDS)
            && selected.binary_search(&it.log).is_err()
    });
    let spare_bytes: u64 = parked.iter().map(|it| it.spare_bytes).sum();
    let mut excess_bytes = spare_bytes.saturating_sub(budget.free_bytes / SHARE_OF_SPACE);
    if excess_bytes > 0 {
        for it in largest(parked, if budget.is_short { usize::MAX } else { LOGS_PER_ROUND }) {
            selected.extend((excess_bytes > 0).then_some(it.log));
            excess_bytes = excess_bytes.saturating_sub(it.spare_bytes);
        }
    }
    selected
}

/// Selects the parked logs that a stop releases: those with the most unused space.
pub(super) fn select_for_stop(parked: Vec<ParkedLog>) -> Vec<LogNumber> {
    largest(parked, LOGS_PER_STOP).iter().map(|it| it.log).collect()
}

/// Returns the `count` oldest of the logs that are due, sorted by number.
fn oldest(
    parked: &[ParkedLog],
    count: usize,
    is_due: &dyn Fn(&ParkedLog) -> bool,
) -> Vec<LogNumber> {
    let due = parked.iter().filter(|it| count > 0 && is_due(it));
    let mut due: Vec<_> = due.map(|it| (it.appended_at, it.log)).collect();
    if count < due.len() {
        due.select_nth_unstable(count);
    }
    let mut logs: Vec<_> = due.iter().take(count).map(|(_, log)| *log).collect();
    logs.sort_unstable();
    logs
}

fn largest(mut parked: Vec<ParkedLog>, count: usize) -> Vec<ParkedLog> {
    parked.sort_unstable_by_key(|it| (Reverse(it.spare_bytes), it.log));
    parked.truncate(count);
    parked
}

#[cfg(test)]
mod tests {
    use super::*;

    const AMPLE: IdleBudget =
        IdleBudget { now: PARKED_SECONDS, free_bytes: 16_000, is_short: false };

    fn parked() -> [ParkedLog; 3] {
        [(0, 20, 100), (1, 10, 100), (2, 30, 800)].map(|(log, appended_at, spare_bytes)| {
            let (log, shrinking) = (LogNumber(log), Shrinking::Pending);
            ParkedLog { log, appended_at, spare_bytes, is_mapped: true, shrinking }
        })
    }

    fn numbers(logs: &[LogNumber]) -> Vec<u64> {
        logs.iter().map(|log| log.0).collect()
    }

    #[test]
    fn parked_logs_are_released_for_age_or_space() {
        let select = |budget| numbers(&select_for_release(parked().to_vec(), budget));
        assert_eq!(select(AMPLE), [0; 0]);
        assert_eq!(select(IdleBudget { now: PARKED_SECONDS + 10, ..AMPLE }), [1]);
        assert_eq!(select(IdleBudget { free_bytes: 15_000, ..AMPLE }), [2]);
        assert_eq!(select(IdleBudget { free_bytes: 0, ..AMPLE }), [2, 0, 1]);
        assert_eq!(select(IdleBudget { free_bytes: 0, now: 35, ..AMPLE }), [0, 1], "a short pause");
    }

    #[test]
    fn the_oldest_mapped_logs_lose_their_maps() {
        let mut parked = parked();
        assert_eq!(numbers(&select_for_unmapping(&parked, 1)), [1]);
        assert_eq!(numbers(&select_for_unmapping(&parked, 9)), [0, 1, 2]);
        parked[1].is_mapped = false;
        assert_eq!(numbers(&select_for_unmapping(&parked, 1)), [0]);
    }

    #[test]
    fn a_log_is_shrunk_once_and_not_during_a_short_pause() {
        let mut parked = parked();
        parked[1].shrinking = Shrinking::Done;
        assert_eq!(numbers(&select_for_shrinking(&parked, 35)), [0]);
    }
}
