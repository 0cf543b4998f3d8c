//! A node's current and recent stalls.

use std::time::{Duration, Instant};

use milena_reports::format::duration::format_seconds;
use parking_lot::Mutex;

/// Past stalls that are remembered.
const MAX_PAST: usize = 30;
/// The maximum number of current stalls to report.
const MAX_REPORTED_STALLS: usize = 20;
/// The timeout for acquiring the list's lock.
const TIMEOUT: Duration = Duration::from_millis(200);

/// An ongoing stall, or a recent one-off event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stall {
    /// Identifies the stall for as long as it lasts.
    pub key: String,
    /// What has stalled and why, as a sentence that the duration is appended to. Names are marked
    /// as [`Name`](milena_reports::format::names::Name) marks them.
    pub what: String,
    /// When it started.
    pub since: Instant,
    /// Whether it is ongoing. A one-off event is reported only for a while.
    pub lasts: bool,
}

impl Stall {
    /// The marked sentence, with how long it has lasted.
    pub fn reported(&self, lasted: Duration) -> String {
        if self.lasts {
            format!("{}, for {}", self.what, format_seconds(lasted.as_secs()))
        } else {
            self.what.clone()
        }
    }
}

/// The stalls of a node.
#[derive(Debug, Default)]
pub struct StallBoard(Mutex<Stalls>);

#[derive(Debug, Default)]
struct Stalls {
    now: Vec<Stall>,
    /// Past stalls, with their duration and end time.
    past: Vec<(Stall, Duration, Instant)>,
}

/// The changes since the last check.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct StallChanges {
    pub begun: Vec<Stall>,
    /// The stalls that have ended.
    pub ended: Vec<Stall>,
}

impl StallBoard {
    /// Replaces the current stalls and returns the changes.
    pub fn observe(&self, now: Vec<Stall>) -> StallChanges {
        let mut stalls = self.0.lock();
        let is_in = |list: &[Stall], stall: &Stall| list.iter().any(|it| it.key == stall.key);
        let begun = now.iter().filter(|stall| !is_in(&stalls.now, stall)).cloned().collect();
        let before = std::mem::replace(&mut stalls.now, now);
        let ended: Vec<Stall> =
            before.into_iter().filter(|stall| !is_in(&stalls.now, stall)).collect();
        let at = Instant::now();
        stalls.past.extend(ended.iter().map(|stall| (stall.clone(), at - stall.since, at)));
        let surplus = stalls.past.len().saturating_sub(MAX_PAST);
        stalls.past.drain(..surplus);
        StallChanges { begun, ended }
    }

    /// Returns the current stalls and their durations, as marked sentences.
    pub fn now(&self) -> Vec<String> {
        let Some(stalls) = self.0.try_lock_for(TIMEOUT) else { return Vec::new() };
        let now = stalls.now.iter().take(MAX_REPORTED_STALLS);
        now.map(|stall| stall.reported(stall.since.elapsed())).collect()
    }

    /// Returns the duration of the oldest current stall, or zero if there is none.
    pub fn longest(&self) -> Duration {
        let Some(stalls) = self.0.try_lock_for(TIMEOUT) else { return Duration::ZERO };
        let lasting = stalls.now.iter().filter(|stall| stall.lasts);
        lasting.map(|stall| stall.since.elapsed()).max().unwrap_or_default()
    }

    /// Returns the past stalls, the latest first, as marked sentences with the time since each
    /// ended.
    pub fn past(&self) -> Vec<(String, Duration)> {
        let Some(stalls) = self.0.try_lock_for(TIMEOUT) else { return Vec::new() };
        let past = stalls.past.iter().rev();
        past.map(|(stall, lasted, ended)| (stall.reported(*lasted), ended.elapsed())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_begins_once_and_ends_once() {
        let board = StallBoard::default();
        let stall = |key: &str| Stall {
            key: key.to_owned(),
            what: format!("{key} hangs"),
            since: Instant::now(),
            lasts: true,
        };
        let keys = |list: &[Stall]| list.iter().map(|it| it.key.clone()).collect::<Vec<_>>();
        let changes = board.observe(vec![stall("a")]);
        assert_eq!((keys(&changes.begun), changes.ended), (vec!["a".to_owned()], Vec::new()));
        let changes = board.observe(vec![stall("a"), stall("b")]);
        assert_eq!((keys(&changes.begun), changes.ended), (vec!["b".to_owned()], Vec::new()));
        assert_eq!(board.now(), ["a hangs, for 0 s", "b hangs, for 0 s"]);
        let changes = board.observe(vec![stall("b")]);
        assert_eq!((changes.begun, keys(&changes.ended)), (Vec::new(), vec!["a".to_owned()]));
        let past: Vec<String> = board.past().into_iter().map(|(what, ..)| what).collect();
        assert_eq!(past, ["a hangs, for 0 s"]);
    }
}
