//! What stands still on a node: what is so now, and what was so lately.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::text::duration::shown_duration;

/// Past stalls that are remembered.
const MAX_PAST: usize = 30;
/// The most that is told of the stalls of now.
const MAX_TOLD: usize = 20;
/// How long the list may be locked for others.
const PATIENCE: Duration = Duration::from_millis(200);

/// Something that stands still, or that happened a moment ago.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stall {
    /// Tells it from other stalls, as long as it lasts.
    pub key: String,
    /// What stands still and why, as a sentence without its end. Names are marked as
    /// [`Name`](crate::text::names::Name) marks them.
    pub what: String,
    /// Since when.
    pub since: Instant,
    /// Whether it lasts. What happened once is only shown for a while.
    pub lasts: bool,
}

impl Stall {
    /// The marked sentence, with how long it has lasted.
    #[must_use]
    pub fn told(&self, lasted: Duration) -> String {
        if self.lasts {
            format!("{}, for {}", self.what, shown_duration(lasted))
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
    /// Those that are over, with how long they lasted and when they ended.
    past: Vec<(Stall, Duration, Instant)>,
}

/// What has changed since the last look.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct StallChanges {
    /// What stands still now and did not before.
    pub begun: Vec<Stall>,
    /// What moves again.
    pub ended: Vec<Stall>,
}

impl StallBoard {
    /// Takes all that stands still now.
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

    /// What stands still now and for how long, in marked sentences.
    #[must_use]
    pub fn now(&self) -> Vec<String> {
        let Some(stalls) = self.0.try_lock_for(PATIENCE) else { return Vec::new() };
        let now = stalls.now.iter().take(MAX_TOLD);
        now.map(|stall| stall.told(stall.since.elapsed())).collect()
    }

    /// For how long the oldest of the stalls of now has lasted; zero if there is none.
    #[must_use]
    pub fn longest(&self) -> Duration {
        let Some(stalls) = self.0.try_lock_for(PATIENCE) else { return Duration::ZERO };
        let lasting = stalls.now.iter().filter(|stall| stall.lasts);
        lasting.map(|stall| stall.since.elapsed()).max().unwrap_or_default()
    }

    /// What stood still and moves again, the latest first: marked sentences, each with how long ago
    /// it ended.
    #[must_use]
    pub fn past(&self) -> Vec<(String, Duration)> {
        let Some(stalls) = self.0.try_lock_for(PATIENCE) else { return Vec::new() };
        let past = stalls.past.iter().rev();
        past.map(|(stall, lasted, ended)| (stall.told(*lasted), ended.elapsed())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The log would have a line for each look at the same stall, or none for its end.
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
