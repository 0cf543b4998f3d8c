//! Runs the simulation of queues with key order and delivery times.

use std::process::Command;

use milena_seeds::simulation::campaign;

use crate::command::{run_seed, simulator};

pub fn simulation(seed: u64) -> Command {
    simulator(&["queues", &seed.to_string()])
}

#[test]
fn records_arrive_in_key_order_and_on_time_under_faults() {
    campaign("QUEUES", 20, &|seed, is_traced| run_seed(simulation(seed), is_traced));
}

/// One seed trims before a group has fetched. In the other, CreatePartitions succeeds after its
/// timeout.
#[cfg(feature = "long")]
#[test]
fn the_checks_accept_an_early_trim_and_a_partition_that_was_added_unconfirmed() {
    for seed in [770_327_094, 770_327_083] {
        assert_eq!(run_seed(simulation(seed), false).1, None, "seed {seed}");
    }
}
