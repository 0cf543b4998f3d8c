//! Tests transactions whose partitions have leaders of both kinds, with a coordinator of each kind.

use std::time::Duration;

use milena_programs::check::TaskResult;
use milena_programs::environment::TestEnvironment;

use super::cluster::MixedCluster;
use super::partitions::expect_all_in_sync;
use crate::java;

/// The topic for the transactions.
const TOPIC: &str = "across";
/// How long the program may take.
const LIMIT: Duration = Duration::from_secs(300);

pub fn run(cluster: &mut MixedCluster<'_>, place: &TestEnvironment) -> TaskResult {
    let programs = java::programs(place, "java")?;
    programs
        .program("Across", LIMIT)
        .args([&cluster.addresses(), TOPIC, "1", "2", "3"])
        .run_checks(cluster.checks)?;
    expect_all_in_sync(cluster, TOPIC, "all replicas are in sync")
}
