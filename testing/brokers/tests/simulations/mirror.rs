//! Runs the simulation of two clusters that mirror each other.

use std::process::{Command, Stdio};

use milena_brokers::mirror::BUGS;
use milena_seeds::quick_or_long;

/// The number of timings within which the example of a bug must reveal it.
const EXAMPLE_SEEDS: u64 = 6;
/// Seeds that differ by this have clusters of the same sizes. Seed 0 has one node in each.
const SIZE_PERIOD: u64 = 5;

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

fn simulation(seeds: impl ToString) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate-brokers"));
    command.args(["mirror", &seeds.to_string()]);
    command
}

fn example(seed: u64, actions: &str) -> Command {
    let mut command = simulation(seed);
    command.env("MIRROR_ACTIONS", actions);
    command
}

fn transcript(command: &mut Command) -> String {
    String::from_utf8(command.stderr(Stdio::null()).output().unwrap().stdout).unwrap()
}

fn violation(command: &mut Command) -> Option<String> {
    let transcript = transcript(command);
    let (_, end) = transcript.lines().last().and_then(|line| line.split_once(" ms: ")).unwrap();
    (end != "-").then(|| end.to_owned())
}

#[test]
fn two_clusters_stay_equal_whatever_their_operator_does() {
    if let Some(seed) = number("MIRROR_SEED") {
        let filter = std::env::var("BROKERS_LOG").unwrap_or("warn,turmoil=off".to_owned());
        assert!(simulation(seed).env("BROKERS_LOG", filter).status().unwrap().success());
        return;
    }
    let first = number("MIRROR_FIRST_SEED").unwrap_or(0);
    let end = first + number("MIRROR_SEEDS").unwrap_or(quick_or_long(2, 20));
    let printed = transcript(&mut simulation(format!("{first}..{end}")));
    print!("{printed}");
    assert!(printed.ends_with(" 0 violations\n"));
}

/// The replay runs with logging, which must not change the run.
#[test]
fn a_seed_replays_exactly() {
    for seed in 3..3 + quick_or_long(1, 5) {
        let run = || example(seed, "ambush,split,reverse,promote");
        let first = transcript(&mut run());
        assert!(first.ends_with(" ms: -\n"), "{first}");
        assert_eq!(first, transcript(run().env("BROKERS_LOG", "info,turmoil=off")));
    }
}

#[test]
fn a_mirror_follows_an_unclean_election_once_it_is_truncated() {
    let seeds = (0..EXAMPLE_SEEDS).map(|round| round * SIZE_PERIOD + 2);
    let mut transcripts = seeds.map(|seed| transcript(&mut example(seed, "unclean")));
    let truncated = transcripts.find(|it| it.contains("b gets Truncate")).expect("none diverges");
    assert!(truncated.ends_with(" ms: -\n"), "{truncated}");
}

#[test]
fn a_link_that_is_reversed_again_copies_a_topic_that_was_recreated_meanwhile() {
    assert_eq!(violation(&mut example(0, "promote,recreate,promote")), None);
}

/// In this seed, the link's coordinator has a connection whose packets were dropped.
#[test]
fn group_offsets_are_copied_again_after_a_partition_within_the_destination() {
    assert_eq!(violation(&mut simulation(84)), None);
}

/// In this seed, a failover comes before the link has copied any offset of the group.
#[test]
fn a_reversal_leaves_no_group_ahead_of_the_output_that_it_has_removed() {
    assert_eq!(violation(&mut simulation(275)), None);
}

/// The same seed must pass without the bug, so that the violation is the bug's.
#[test]
fn each_planted_bug_violates_its_invariant() {
    for bug in BUGS.iter().take(quick_or_long(1, usize::MAX)) {
        let run = |seed| violation(example(seed, bug.example).arg(bug.name));
        let is_found = |seed: &u64| run(*seed).is_some_and(|it| it.starts_with(bug.violates));
        let seed = (0..EXAMPLE_SEEDS).map(|round| round * SIZE_PERIOD).find(is_found);
        let seed = seed.unwrap_or_else(|| panic!("{} is not found: {:?}", bug.name, run(0)));
        assert_eq!(violation(&mut example(seed, bug.example)), None, "without {}", bug.name);
    }
}
