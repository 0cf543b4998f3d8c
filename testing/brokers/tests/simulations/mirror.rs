//! Runs the simulation of two clusters that mirror each other.

use std::process::Command;

use milena_brokers::processes::outcome;
use milena_seeds::simulation::campaign;

use crate::command::{run_seed, simulator, violation};

/// The number of timings within which an example must reach its situation.
pub const EXAMPLE_SEEDS: u64 = 6;
/// Seeds that differ by this have clusters of the same sizes. Seed 0 has one node in each.
pub const SIZE_PERIOD: u64 = 5;

pub fn simulation(seed: u64) -> Command {
    simulator(&["mirror", &seed.to_string()])
}

pub fn example(seed: u64, actions: &str) -> Command {
    example_of("mirror", seed, actions)
}

pub fn example_of(suite: &str, seed: u64, actions: &str) -> Command {
    let mut command = simulator(&[suite, &seed.to_string()]);
    command.env("MIRROR_ACTIONS", actions);
    command
}

#[test]
fn two_clusters_stay_equal_whatever_their_operator_does() {
    campaign("MIRROR", 20, &|seed, is_traced| run_seed(simulation(seed), is_traced));
}

#[test]
fn offsets_permissions_settings_and_schemas_follow_every_switch() {
    let regions = |seed: u64| simulator(&["regions", &seed.to_string()]);
    campaign("REGIONS", 20, &|seed, is_traced| run_seed(regions(seed), is_traced));
}

#[test]
fn a_lost_region_returns_with_the_other_ones_offsets_permissions_and_schemas() {
    assert_eq!(violation(&mut example_of("regions", 0, "lose-region,rewind,access")), None);
}

/// In this seed, the link keeps history.
#[test]
fn a_round_trip_keeps_the_archive_and_names_a_topic_that_it_leaves_out() {
    assert_eq!(violation(&mut example_of("regions", 15, "trim,create-topic,promote")), None);
}

#[test]
fn a_mirror_follows_an_unclean_election_once_it_is_truncated() {
    let seeds = (0..EXAMPLE_SEEDS).map(|round| round * SIZE_PERIOD + 2);
    let (report, violation) = seeds
        .map(|seed| outcome(&mut example(seed, "unclean")))
        .find(|(report, _)| report.transcript.iter().any(|it| it.contains("b gets Truncate")))
        .expect("none diverges");
    assert_eq!(violation, None, "{}", report.transcript.join("\n"));
}

#[test]
fn a_link_that_is_reversed_again_copies_a_topic_that_was_recreated_meanwhile() {
    assert_eq!(violation(&mut example(0, "promote,recreate,promote")), None);
}

/// In this seed, the link's coordinator has a connection whose packets were dropped.
#[cfg(feature = "long")]
#[test]
fn group_offsets_are_copied_again_after_a_partition_within_the_destination() {
    assert_eq!(violation(&mut simulation(84)), None);
}

/// In this seed, a failover comes before the link has copied any offset of the group.
#[test]
fn a_reversal_leaves_no_group_ahead_of_the_output_that_it_has_removed() {
    assert_eq!(violation(&mut simulation(275)), None);
}

/// In this seed, a quota is set shortly before a failover.
#[cfg(feature = "long")]
#[test]
fn a_reversal_names_a_quota_that_was_never_copied() {
    assert_eq!(violation(&mut simulator(&["regions", "5"])), None);
}

/// In this seed, a preferred leader is elected after the admin client has cached the other one.
#[cfg(feature = "long")]
#[test]
fn a_trim_follows_a_change_of_leader() {
    assert_eq!(violation(&mut simulator(&["regions", "414471516"])), None);
}

#[test]
fn a_queue_keeps_its_order_times_and_finished_records_in_the_other_cluster() {
    assert_eq!(violation(&mut example_of("regions", 0, "move-queue")), None);
}
