//! Finds out whether a voter with this node's id is alive.

use std::time::Duration;

use milena_protocol::ids::{LeaderEpoch, Timestamp};
use tokio::time::Instant;

/// The fetches that prove a voter alive. The last ones of a dead voter may arrive late.
const PROVING_FETCHES: u32 = 3;

/// Watches a voter that has this node's id but a different directory. It is either another node
/// with the same id, which fetches, or this node's own entry from a lost directory, which never
/// does.
///
/// The leader reports when the voter last fetched. Clocks are not compared across nodes; only
/// changes of that time matter. A new leader has no fetch times yet, so the watch restarts with it.
pub(super) struct DuplicateIdWatch {
    /// How long the voter must be silent to count as lost.
    silence: Duration,
    /// The leader epoch, the voter's last fetch and the local time at which that was first seen.
    seen: Option<(LeaderEpoch, Timestamp, Instant)>,
    /// How often the last fetch has changed.
    fetches: u32,
}

impl DuplicateIdWatch {
    pub(super) fn new(silence: Duration) -> Self {
        Self { silence, seen: None, fetches: 0 }
    }

    pub(super) fn is_alive(&self) -> bool {
        self.fetches >= PROVING_FETCHES
    }

    /// Takes the leader's report. Returns true once the voter has been silent for long enough under
    /// one leader.
    pub(super) fn is_gone(
        &mut self,
        epoch: LeaderEpoch,
        last_fetch: Timestamp,
        now: Instant,
    ) -> bool {
        match self.seen {
            Some((seen_epoch, seen_fetch, since))
                if (seen_epoch, seen_fetch) == (epoch, last_fetch) =>
            {
                !self.is_alive() && now.duration_since(since) >= self.silence
            }
            seen => {
                self.fetches += u32::from(seen.is_some_and(|(seen_epoch, ..)| seen_epoch == epoch));
                self.seen = Some((epoch, last_fetch, now));
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENCE: Duration = Duration::from_secs(4);

    fn look(watch: &mut DuplicateIdWatch, epoch: i32, last_fetch: i64, now: Instant) -> bool {
        watch.is_gone(LeaderEpoch(epoch), Timestamp(last_fetch), now)
    }

    /// A node whose disk was lost must be able to become a voter again.
    #[test]
    fn a_voter_with_the_same_id_that_never_fetches_is_gone() {
        let (mut watch, begin) = (DuplicateIdWatch::new(SILENCE), Instant::now());
        assert!(!look(&mut watch, 1, 500, begin));
        assert!(!look(&mut watch, 1, 500, begin + SILENCE / 2));
        assert!(look(&mut watch, 1, 500, begin + SILENCE));
        assert!(!watch.is_alive());
    }

    /// Another node with the same id must not be able to remove a live voter.
    #[test]
    fn a_voter_with_the_same_id_that_fetches_is_alive() {
        let (mut watch, begin) = (DuplicateIdWatch::new(SILENCE), Instant::now());
        assert!(!look(&mut watch, 1, 500, begin));
        for count in 1..=3 {
            assert!(!look(&mut watch, 1, 500 + i64::from(count), begin + count * SILENCE));
        }
        assert!(watch.is_alive());
        assert!(!look(&mut watch, 1, 503, begin + 9 * SILENCE));
    }

    /// The replacement of a wiped voter must not exit because of a fetch that was still in flight.
    #[test]
    fn a_late_fetch_only_restarts_the_watch() {
        let (mut watch, begin) = (DuplicateIdWatch::new(SILENCE), Instant::now());
        assert!(!look(&mut watch, 1, 500, begin));
        assert!(!look(&mut watch, 1, 900, begin + SILENCE));
        assert!(!watch.is_alive());
        assert!(look(&mut watch, 1, 900, begin + 2 * SILENCE));
    }

    /// A live voter must not count as lost just because a new leader has had no fetch from it yet.
    #[test]
    fn a_new_leader_restarts_the_watch() {
        let (mut watch, begin) = (DuplicateIdWatch::new(SILENCE), Instant::now());
        assert!(!look(&mut watch, 1, 500, begin));
        assert!(!look(&mut watch, 2, -1, begin + SILENCE));
        assert!(!watch.is_alive(), "another leader's time is no fetch");
        assert!(look(&mut watch, 2, -1, begin + 2 * SILENCE));
    }
}
