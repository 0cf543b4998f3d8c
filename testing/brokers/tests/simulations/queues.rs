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
