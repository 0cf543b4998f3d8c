//! The schedule of `nemesis run`: a seed decides which fault comes next, where, and for how long.

use std::time::Duration;

use milena_seeds::Rng;

use super::kind::Kind;

/// The node that a fault hits. Leaders are looked up when the fault starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultTarget {
    /// The leader of a partition.
    Leader(u32),
    /// The leader of the metadata quorum.
    Controller,
    /// The n-th node.
    Node(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedFault {
    pub kind: Kind,
    pub target: FaultTarget,
    /// The fault-free interval before this fault.
    pub rest: Duration,
    pub duration: Duration,
    /// The seed for the random choices within the fault.
    pub random_seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DurationRange {
    pub least: Duration,
    pub most: Duration,
}

/// An endless sequence of faults; the same seed gives the same ones.
#[derive(Clone, Debug)]
pub struct FaultSchedule {
    pub kinds: Vec<Kind>,
    pub nodes: usize,
    pub partitions: u32,
    pub fault_duration: DurationRange,
    /// The fault-free interval before each fault.
    pub rest: DurationRange,
    pub random: Rng,
}

impl DurationRange {
    fn choose(self, random: &mut Rng) -> Duration {
        let width = self.most.saturating_sub(self.least).as_millis();
        let width = u64::try_from(width).unwrap_or(u64::MAX - 1);
        self.least + Duration::from_millis(random.below(width + 1))
    }
}

impl FaultSchedule {
    /// Returns the faults of the next round: one, or two at once in `overlap_percent` of the
    /// rounds.
    pub fn next_round(&mut self, overlap_percent: u64) -> Option<Vec<PlannedFault>> {
        let first = self.next()?;
        let has_partner = self.kinds.iter().any(|kind| first.kind.can_overlap(*kind));
        let overlaps = overlap_percent > 0 && self.random.below(100) < overlap_percent;
        if !has_partner || !overlaps {
            return Some(vec![first]);
        }
        Some(vec![first, self.find(|second| first.kind.can_overlap(second.kind))?])
    }
}

impl Iterator for FaultSchedule {
    type Item = PlannedFault;

    fn next(&mut self) -> Option<PlannedFault> {
        let random = &mut self.random;
        let kind = *self.kinds.get(random.index(self.kinds.len()))?;
        // Target leaders more often, because a fault can do more harm there.
        let target = match random.below(4) {
            0 | 1 => {
                let partition = random.below(u64::from(self.partitions));
                FaultTarget::Leader(u32::try_from(partition).unwrap_or(0))
            }
            2 => FaultTarget::Controller,
            _ => FaultTarget::Node(random.index(self.nodes)),
        };
        let (lasting, rest) = (self.fault_duration.choose(random), self.rest.choose(random));
        Some(PlannedFault { kind, target, duration: lasting, rest, random_seed: random.draw() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schedule(seed: u64, kinds: &[Kind]) -> FaultSchedule {
        let span = |least, most| DurationRange {
            least: Duration::from_millis(least),
            most: Duration::from_millis(most),
        };
        FaultSchedule {
            kinds: kinds.to_vec(),
            nodes: 3,
            partitions: 6,
            fault_duration: span(100, 200),
            rest: span(0, 0),
            random: Rng::from_state(seed),
        }
    }

    /// A failed run must be reproducible.
    #[test]
    fn a_seed_gives_the_same_faults_again() {
        let faults =
            |seed| schedule(seed, &[Kind::Kill, Kind::Pause]).take(100).collect::<Vec<_>>();
        assert_eq!(faults(7), faults(7));
        assert_ne!(faults(7), faults(8));
    }

    #[test]
    fn faults_overlap_but_never_destroy_two_replicas_of_a_log() {
        let mut schedule = schedule(1, &[Kind::KillAllDamage, Kind::Wipe, Kind::Kill]);
        for _ in 0..100 {
            let round = schedule.next_round(100).unwrap();
            assert_eq!(round.len(), 2);
            assert!(round.iter().any(|fault| fault.kind == Kind::Kill));
        }
    }

    /// Also checks that no fault lasts too long.
    #[test]
    fn every_kind_and_every_target_is_chosen() {
        let kinds = [Kind::Kill, Kind::Bridge, Kind::Loss];
        let faults: Vec<PlannedFault> = schedule(1, &kinds).take(300).collect();
        assert!(kinds.iter().all(|kind| faults.iter().any(|fault| fault.kind == *kind)));
        let targets = |wanted: fn(&FaultTarget) -> bool| faults.iter().any(|it| wanted(&it.target));
        assert!(targets(|target| *target == FaultTarget::Controller));
        assert!(targets(|target| *target == FaultTarget::Leader(5)));
        assert!(targets(|target| *target == FaultTarget::Node(2)));
        let span = Duration::from_millis(100)..=Duration::from_millis(200);
        assert!(faults.iter().all(|fault| span.contains(&fault.duration)));
        assert!(schedule(1, &[]).next().is_none());
    }
}
