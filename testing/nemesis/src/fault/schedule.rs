//! A seed decides which fault comes next, where, and for how long. Faults are drawn from a deck, so
//! that each occurs before any is repeated.

use std::str::FromStr;
use std::time::Duration;

use milena_seeds::Rng;

use super::contract::Fault;
use crate::spec::Spec;

#[derive(Clone, Debug)]
pub struct PlannedFault {
    pub fault: &'static Fault,
    pub options: Spec,
    /// The seed for the victim and the other choices within the fault.
    pub seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DurationRange {
    least: Duration,
    most: Duration,
}

impl DurationRange {
    pub fn choose(self, random: &mut Rng) -> Duration {
        self.least + (self.most - self.least).mul_f64(random.below(1_001) as f64 / 1e3)
    }
}

/// Parses seconds as `A..B`, or a single number for both bounds.
impl FromStr for DurationRange {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (least, most) = text.split_once("..").unwrap_or((text, text));
        let seconds = |text: &str| Duration::try_from_secs_f64(text.parse().ok()?).ok();
        match (seconds(least), seconds(most)) {
            (Some(least), Some(most)) if least <= most => Ok(Self { least, most }),
            _ => Err("expected seconds, such as 2 or 0.5..3"),
        }
    }
}

#[derive(Clone, Debug)]
pub struct FaultSchedule {
    faults: Vec<(&'static Fault, Spec)>,
    /// The indexes of the faults that have not led a round since the deck was filled.
    deck: Vec<usize>,
    has_dealt_all: bool,
    is_in_order: bool,
    random: Rng,
}

impl FaultSchedule {
    pub fn new(faults: Vec<(&'static Fault, Spec)>, is_in_order: bool, random: Rng) -> Self {
        Self { has_dealt_all: faults.is_empty(), faults, deck: Vec::new(), is_in_order, random }
    }

    /// Returns whether every fault has occurred.
    pub fn has_dealt_all(&self) -> bool {
        self.has_dealt_all
    }

    /// Returns one fault, or two in `overlap_percent` of the rounds, or none if it has none.
    pub fn next_round(&mut self, overlap_percent: u64) -> Vec<PlannedFault> {
        if self.faults.is_empty() {
            return Vec::new();
        }
        if self.deck.is_empty() {
            self.deck.extend(0..self.faults.len());
        }
        let card = if self.is_in_order { 0 } else { self.random.index(self.deck.len()) };
        let first = &self.faults[self.deck.remove(card)];
        self.has_dealt_all |= self.deck.is_empty();
        let overlaps = self.random.below(100) < overlap_percent;
        let partners = self.faults.iter().filter(|it| overlaps && first.0.can_overlap(it.0));
        let second = self.random.pick(&partners.collect::<Vec<_>>()).copied();
        let round = [first].into_iter().chain(second).cloned();
        round
            .map(|(fault, options)| PlannedFault { fault, options, seed: self.random.draw() })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::contract::{ActiveFault, Effect};
    use super::*;

    const fn fault(name: &'static str, effects: &'static [Effect]) -> Fault {
        Fault::new(name, "", |_, _| Ok(ActiveFault::default())).with(effects)
    }

    static FAULTS: [Fault; 3] = [
        fault("damage", &[Effect::DestroysData]),
        fault("kill", &[]),
        fault("wipe", &[Effect::DestroysData]),
    ];

    fn rounds(seed: u64, overlap_percent: u64) -> Vec<Vec<&'static str>> {
        let faults = FAULTS.iter().map(|fault| (fault, Spec::default())).collect();
        let mut schedule = FaultSchedule::new(faults, false, Rng::new(seed));
        let rounds = (0..99).map(|_| schedule.next_round(overlap_percent));
        rounds.map(|round| round.iter().map(|it| it.fault.name).collect()).collect()
    }

    #[test]
    fn a_seed_gives_the_same_faults_again() {
        assert_eq!(rounds(7, 50), rounds(7, 50));
        assert_ne!(rounds(7, 50), rounds(8, 50));
    }

    #[test]
    fn faults_overlap_but_never_destroy_two_replicas_of_a_log() {
        assert!(rounds(1, 100).iter().all(|round| round.len() == 2 && round.contains(&"kill")));
    }

    #[test]
    fn every_fault_occurs_before_one_is_repeated() {
        for deck in rounds(1, 0).concat().chunks_mut(3) {
            deck.sort_unstable();
            assert_eq!(deck, ["damage", "kill", "wipe"]);
        }
    }
}
