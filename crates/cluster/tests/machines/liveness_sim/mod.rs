//! Simulates the failure detectors of a cluster under freezes, slow syncs, pauses of the whole
//! machine and network partitions.
//!
//! A seed determines the whole run: `LIVENESS_SEEDS=N` runs that many, `LIVENESS_SEED=S` shows one.

mod bugs;
mod world;

use bugs::DriverBug;
use milena_cluster::liveness::{DefaultDetectorRules, DetectorRules};
use milena_seeds::simulation;
use milena_seeds::simulation::{Outcome, quietly};
use world::LivenessSimulation;

const SEEDS: u64 = 200;

fn run<R: DetectorRules>(bug: DriverBug) -> impl Fn(u64, bool) -> Outcome {
    move |seed, is_traced| {
        let mut world = LivenessSimulation::<R>::new(seed, bug, is_traced);
        let violation = quietly(|| world.run()).err();
        (world.report(), violation)
    }
}

#[test]
fn frozen_nodes_are_reported_in_time_and_running_ones_never() {
    let expected = ["broker reported", "controller replaced", "probe lost", "probe served"];
    simulation::holds("LIVENESS", SEEDS, run::<DefaultDetectorRules>(DriverBug::None), &expected);
}

#[test]
fn a_seed_gives_the_same_run_again() {
    simulation::repeats(run::<DefaultDetectorRules>(DriverBug::None));
}

fn found<R: DetectorRules>(name: &str, bug: DriverBug) -> bool {
    simulation::finds("LIVENESS", name, run::<R>(bug))
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_are_found() {
    let found = [
        found::<bugs::OwnPauseCounts>("a node's own pause counts as silence", DriverBug::None),
        found::<bugs::IsolatedNodeReports>("an isolated node reports the rest", DriverBug::None),
        found::<bugs::SilenceForgotten>("a new controller forgets the silence", DriverBug::None),
        found::<DefaultDetectorRules>("a probe waits for the disk", DriverBug::ProbeWaitsForDisk),
    ];
    assert!(found.iter().all(|found| *found), "a planted bug was not found");
}
