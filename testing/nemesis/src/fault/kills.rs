//! The schedule of `nemesis kill9`: a node is killed as soon as it has served for a moment, or
//! while it starts.

use std::time::Duration;

use milena_seeds::Rng;

use super::kind::Kind;
use super::schedule::{FaultTarget, PlannedFault};

/// The minimum and maximum time that a node serves before it is killed, in milliseconds.
const SERVING_MS: (u64, u64) = (50, 600);
/// One in this many kills happens during startup.
const STARTS_IN: u64 = 4;

/// An endless sequence of kills; the same seed gives the same ones.
#[derive(Clone, Debug)]
pub struct KillSchedule {
    random: Rng,
}

impl KillSchedule {
    pub fn from_seed(seed: u64) -> Self {
        Self { random: Rng::from_state(seed) }
    }
}

impl Iterator for KillSchedule {
    type Item = PlannedFault;

    fn next(&mut self) -> Option<PlannedFault> {
        let (shortest, longest) = SERVING_MS;
        let is_start = self.random.one_in(STARTS_IN);
        let random_seed = self.random.draw();
        let (kind, rest) = if is_start {
            (Kind::KillStart, Duration::ZERO)
        } else {
            let serving = shortest + random_seed % (longest - shortest + 1);
            (Kind::Kill, Duration::from_millis(serving))
        };
        let (target, duration) = (FaultTarget::Node(0), Duration::ZERO);
        Some(PlannedFault { kind, target, rest, duration, random_seed })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A failed run must be reproducible.
    #[test]
    fn a_seed_gives_the_same_kills_again() {
        let kills = |seed| KillSchedule::from_seed(seed).take(100).collect::<Vec<_>>();
        assert_eq!(kills(7), kills(7));
        assert_ne!(kills(7), kills(8));
    }

    /// Kills must hit startup too, and come after varying uptimes.
    #[test]
    fn nodes_are_killed_while_they_serve_and_while_they_start() {
        let kills = KillSchedule::from_seed(7).take(100);
        let (starts, served): (Vec<PlannedFault>, Vec<PlannedFault>) =
            kills.partition(|kill| kill.kind == Kind::KillStart);
        assert!((10..40).contains(&starts.len()), "{}", starts.len());
        let (shortest, longest) = SERVING_MS;
        let range = Duration::from_millis(shortest)..=Duration::from_millis(longest);
        assert!(served.iter().all(|kill| range.contains(&kill.rest)));
        assert!(served.iter().any(|kill| kill.rest != served[0].rest));
    }
}
