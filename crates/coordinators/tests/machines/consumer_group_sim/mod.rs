//! Simulates a consumer group and its members with lost messages, coordinator failovers, slow,
//! stuck, silent and dying consumers, and changing subscriptions and topics.
//!
//! A seed determines the whole run: `CONSUMER_GROUP_SEEDS=N` runs that many,
//! `CONSUMER_GROUP_SEED=S` shows one.

mod bugs;
mod classic;
mod consumer;
mod world;

use milena_coordinators::group::consumer::{ConsumerGroupRules, Kip848Rules};
use milena_seeds::simulation;
use milena_seeds::simulation::{Outcome, quietly};
use world::ConsumerGroupSimulation;

const SEEDS: u64 = 100;

fn run<R: ConsumerGroupRules>(seed: u64, is_traced: bool) -> Outcome {
    let mut world = ConsumerGroupSimulation::<R>::new(seed, is_traced);
    let violation = quietly(|| world.run()).err();
    (world.report(), violation)
}

#[test]
fn every_partition_has_one_reader_in_the_end_and_never_two() {
    let expected = [
        "answer lost",
        "append refused",
        "classic joined",
        "classic lost its place",
        "classic told to join",
        "coordinator moved",
        "died",
        "fell silent",
        "fenced",
        "forgotten",
        "healed",
        "late request",
        "left",
        "left for a while",
        "name taken",
        "old commit",
        "records lost",
        "request doubled",
        "request lost",
        "resubscribed",
        "ticked",
        "topics changed",
    ];
    simulation::holds("CONSUMER_GROUP", SEEDS, run::<Kip848Rules>, &expected);
}

#[test]
fn a_seed_gives_the_same_run_again() {
    simulation::repeats(run::<Kip848Rules>);
}

fn found<R: ConsumerGroupRules>(name: &str) -> bool {
    simulation::finds("CONSUMER_GROUP", name, run::<R>)
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_are_found() {
    let found = [
        found::<bugs::NothingIsOwned>("a partition is given away too early"),
        found::<bugs::SilenceRevokes>("a missing report counts as revoked"),
        found::<bugs::AnyEpochCatchesUp>("any epoch catches up"),
        found::<bugs::FormerOwnersCommit>("commits of former owners count"),
        found::<bugs::NoRevocationTimeout>("no revocation timeout"),
    ];
    assert!(found.iter().all(|found| *found), "a planted bug was not found");
}
