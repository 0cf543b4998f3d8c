//! Simulates many quorum members on simulated disks, network and time.
//!
//! A seed determines the whole run: `QUORUM_SEEDS=N` runs that many, `QUORUM_SEED=S` shows one.

mod bugs;
mod checks;
mod disk;
mod elections;
mod figures;
mod lost_disks;
mod plan;
mod world;

use bugs::DriverBug;
use milena_cluster::quorum::{KraftRules, QuorumRules};
use milena_seeds::simulation;
use milena_seeds::simulation::script;
use milena_seeds::simulation::{Outcome, quietly};
use world::World;

const SEEDS: u64 = 200;

const SITUATIONS: [&str; 8] = [
    "diverging",
    "leader",
    "leader resigned",
    "snapshot installed",
    "snapshot taken",
    "truncated",
    "voter added",
    "voter removed",
];

fn run<R: QuorumRules>(bug: DriverBug) -> impl Fn(u64, bool) -> Outcome {
    move |seed, is_traced| {
        let mut world = World::<R>::new(seed, bug, is_traced);
        let violation = quietly(|| world.run()).err();
        (world.report(), violation)
    }
}

/// Checks that no epoch has two leaders, no vote is forgotten, and no committed record is lost.
#[test]
fn nothing_committed_is_lost_whatever_happens() {
    simulation::holds("QUORUM", SEEDS, run::<KraftRules>(DriverBug::None), &SITUATIONS);
}

/// Runs seeds in which addresses lead to other nodes than intended.
fn run_with_changing_addresses<R: QuorumRules>(seed: u64, is_traced: bool) -> Outcome {
    let mut world = World::<R>::new(seed, DriverBug::None, is_traced).with_changing_addresses();
    let violation = quietly(|| world.run()).err();
    (world.report(), violation)
}

#[test]
fn safety_does_not_depend_on_addresses() {
    simulation::holds("ADDRESSES", 60, run_with_changing_addresses::<KraftRules>, &SITUATIONS);
}

#[test]
fn wrong_verdicts_of_the_failure_detector_lose_nothing() {
    simulation::passes("VERDICTS", SEEDS / 2, |seed| {
        let mut world = World::<KraftRules>::new(seed, DriverBug::None, false);
        world.has_false_verdicts = true;
        quietly(|| world.run())
    });
}

/// Regression seeds. In 2015172, a candidate gets its last vote after a leader of a later epoch has
/// committed records. It leads without them, and cannot commit anything.
#[test]
fn seeds_that_failed_hold() {
    let found: &[u64] = &[2_015_172];
    for seed in found {
        assert_eq!(run::<KraftRules>(DriverBug::None)(*seed, false).1, None, "seed {seed}");
    }
}

#[test]
fn a_seed_gives_the_same_run_again() {
    simulation::repeats(run::<KraftRules>(DriverBug::None));
}

fn found<R: QuorumRules>(name: &str, bug: DriverBug) -> bool {
    simulation::finds("QUORUM", name, run::<R>(bug))
}

fn scripted(name: &str, scenario: impl Fn(u64) -> Result<(), String> + Sync) -> bool {
    script::finds("QUORUM", name, scenario)
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_are_found() {
    use bugs::{EarlyVoterChange, OlderEpochCommits};
    let found = [
        found::<KraftRules>("unsynced data counts", DriverBug::UnsyncedCounts),
        found::<KraftRules>("a vote is not persisted", DriverBug::VoteNotPersisted),
        found::<bugs::StaleLogVote>("a vote for a stale log", DriverBug::None),
        found::<bugs::HalfMajority>("half a majority", DriverBug::None),
        found::<bugs::OverlappingVoterChange>("overlapping voter changes", DriverBug::None),
        found::<bugs::NoCorrelation>("answers without correlation", DriverBug::None),
        found::<bugs::UnvalidatedFetch>("a fetch is not validated", DriverBug::None),
        simulation::finds(
            "QUORUM",
            "a vote for another voter",
            run_with_changing_addresses::<bugs::VoteForAnotherVoter>,
        ),
        scripted("an empty disk votes", lost_disks::lagging_candidate::<bugs::EmptyDiskVotes>),
        scripted("empty disks elect one", lost_disks::empty_majority::<bugs::EmptyDiskVotes>),
        scripted("an older epoch commits", figures::older_epoch::<OlderEpochCommits>),
        scripted("a voter without its log votes", figures::lost_log::<bugs::IncompleteVoterVotes>),
        scripted("an early voter change", figures::early_voter_change::<EarlyVoterChange>),
    ];
    assert!(found.iter().all(|found| *found), "a planted bug was not found");
}

#[test]
fn a_voter_that_lost_its_log_elects_no_leader_without_committed_records() {
    for seed in 0..20 {
        assert_eq!(quietly(|| figures::lost_log::<KraftRules>(seed)), Ok(()), "seed {seed}");
    }
}

/// Runs the scenarios that random runs reach too rarely.
#[test]
fn the_classic_figures_end_well() {
    for seed in 0..20 {
        assert_eq!(quietly(|| figures::older_epoch::<KraftRules>(seed)), Ok(()), "seed {seed}");
        assert_eq!(
            quietly(|| figures::early_voter_change::<KraftRules>(seed)),
            Ok(()),
            "seed {seed}"
        );
    }
}
