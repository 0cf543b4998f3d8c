//! Tests the controller's rules in isolation, with simulated brokers, logs, network and time.
//!
//! A seed determines the whole run: `CONTROLLER_SEEDS=N` runs that many, `CONTROLLER_SEED=S` shows
//! one.

mod bugs;
mod checks;
mod host;
mod plan;
mod world;

use bugs::{ControllerBugs, NoBugs};
use milena_seeds::simulation;
use milena_seeds::simulation::{Outcome, quietly};
use world::ControllerSimulation;

const SEEDS: u64 = 300;

fn run<B: ControllerBugs>(seed: u64, is_traced: bool) -> Outcome {
    let mut world = ControllerSimulation::<B>::new(seed, is_traced);
    let violation = quietly(|| world.run()).err();
    (world.report(), violation)
}

/// A partition must not have two leaders, a leader that lacks acknowledged records, or stay
/// leaderless.
#[test]
fn partitions_are_led_by_who_has_everything_whatever_happens() {
    let expected = [
        "acknowledged",
        "another controller",
        "blocks of producer ids",
        "directory failed",
        "duplicate refused",
        "fenced by silence",
        "gone at once",
        "killed",
        "move begun",
        "move given up",
        "move not given up",
        "moved",
        "power cut",
        "proposal accepted",
        "proposal refused",
        "returned",
        "stopped in turn",
        "topic deleted",
        "unclean election",
        "unregistered",
    ];
    simulation::holds("CONTROLLER", SEEDS, run::<NoBugs>, &expected);
}

#[test]
fn a_seed_gives_the_same_run_again() {
    simulation::repeats(run::<NoBugs>);
}

fn found<B: ControllerBugs>(name: &str) -> bool {
    simulation::finds("CONTROLLER", name, run::<B>)
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_are_found() {
    let found = [
        found::<bugs::FencedStays>("a fenced broker stays where it is"),
        found::<bugs::AnyPartitionEpoch>("a proposal of any epoch counts"),
        found::<bugs::NoGrace>("a new controller has heard of nobody"),
        found::<bugs::StopsAtOnce>("who stops waits for nobody"),
        found::<bugs::LossyIsClean>("a lossy restart counts as clean"),
        found::<bugs::AnybodyRegisters>("a session keeps nobody out"),
        found::<bugs::EarlyEnd>("a move ends before its target is in sync"),
        found::<bugs::EpochStays>("a replica goes within a leader epoch"),
        found::<bugs::NewDiskElectsNobody>("the last leader is not elected on a new disk"),
        found::<bugs::SameBlock>("a block of producer ids is given twice"),
    ];
    assert!(found.iter().all(|found| *found), "a planted bug was not found");
}
