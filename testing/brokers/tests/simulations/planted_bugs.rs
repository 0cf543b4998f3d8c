//! Shows that the checks can fail, so that passing them means something. An example must also pass
//! without its bug, so that the violation is the bug's.

use milena_brokers::bucket::BucketBug;
use milena_brokers::planted::PlantedBug;
use milena_brokers::steps::StepBug;
use milena_seeds::simulation::finds_among;

use crate::command::{simulator, violation};
use crate::{brokers, bucket, mirror, queues};

/// The number of schedules within which each bug of three brokers must be found.
const BROKERS_SEEDS: u64 = 40;
/// The number of timings within which the example of a bug with a bucket must reveal it.
const BUCKET_SEEDS: u64 = 12;

#[test]
fn each_bug_of_three_brokers_is_found() {
    let is_missed = |bug: &PlantedBug| {
        let Some(first) = bug.revealing_seed() else { return false };
        let seeds = std::iter::once(first).chain(0..BROKERS_SEEDS);
        let run = |seed| violation(brokers::simulation(seed).arg(bug.name()));
        !bug.is_survived() && !finds_among("BROKERS", bug.name(), seeds, &run)
    };
    let missed: Vec<_> = PlantedBug::ALL.into_iter().filter(is_missed).collect();
    assert!(missed.is_empty(), "not found: {missed:?}");
}

#[test]
fn a_cluster_survives_the_bugs_that_it_tolerates() {
    for bug in PlantedBug::ALL.into_iter().filter(|bug| bug.is_survived()) {
        let found = violation(brokers::simulation(bug.revealing_seed().unwrap()).arg(bug.name()));
        assert_eq!(found, None, "{}", bug.name());
    }
}

#[test]
fn each_known_loss_with_a_bucket_is_found() {
    for bug in BucketBug::ALL {
        let (actions, nodes) = bug.example();
        let example = |seed| bucket::example(seed, actions);
        // These seeds have the same cluster, but for its number of nodes.
        let mut seeds = (0..BUCKET_SEEDS).map(|round| round * 840 + nodes as u64 - 1);
        let found = seeds.find_map(|it| Some((it, violation(example(it).arg(bug.name()))?)));
        let (seed, found) = found.unwrap_or_else(|| panic!("{} is not found", bug.name()));
        println!("{}, seed {seed}: {found}", bug.name());
        assert_eq!(violation(&mut example(seed)), None, "{} without the bug", bug.name());
    }
}

#[test]
fn each_bug_of_two_clusters_violates_its_invariant() {
    for bug in milena_brokers::mirror::BUGS {
        let example = |seed| mirror::example_of(bug.suite, seed, bug.example);
        let run = |seed| violation(example(seed).arg(bug.name));
        let is_found = |seed: &u64| run(*seed).is_some_and(|it| it.starts_with(bug.violates));
        let seed = (0..mirror::EXAMPLE_SEEDS).map(|it| it * mirror::SIZE_PERIOD).find(is_found);
        let seed = seed.unwrap_or_else(|| panic!("{} is not found: {:?}", bug.name, run(0)));
        assert_eq!(violation(&mut example(seed)), None, "without {}", bug.name);
    }
}

/// The module `queues` runs this seed without a bug.
#[test]
fn each_bug_of_queues_violates_its_invariant() {
    for bug in milena_brokers::queues::BUGS {
        let found = violation(queues::simulation(0).arg(bug.name)).unwrap_or_default();
        assert!(found.starts_with(bug.violates), "{}: {found:?}", bug.name);
    }
}

/// Returns the violation of the first case of a bug's example that fails with the bug.
fn reveal(bug: &StepBug) -> Option<String> {
    if !bug.example.contains('*') {
        return violation(&mut simulator(&["step", bug.example, bug.name]));
    }
    let output = simulator(&["steps", bug.example, "1", bug.name]).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    let failure = printed.lines().find_map(|line| line.strip_prefix("FAILED ")?.split_once(": "));
    failure.map(|(_, violation)| violation.to_owned())
}

/// The module `steps` runs these examples without their bugs.
#[test]
fn each_bug_at_a_step_violates_its_rule() {
    for bug in milena_brokers::steps::BUGS {
        let violation = reveal(bug).unwrap_or_else(|| panic!("{} is not found", bug.name));
        assert!(violation.starts_with(bug.violates), "{}: {violation}", bug.name);
    }
}
