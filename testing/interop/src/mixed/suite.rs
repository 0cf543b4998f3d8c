//! Runs all tests on two clusters: one has two Milena nodes, the other two of Apache Kafka.

use milena_programs::check::{CheckReporter, TaskResult};
use milena_programs::environment::TestEnvironment;

use super::cluster::MixedCluster;
use super::node::BrokerKind;
use super::{elections, groups, logs, partitions, transactions, workers};
use crate::java;

/// Runs the suite. Elections are tested on both clusters; the other tests would be the same on
/// each, and run once.
pub fn run(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    let tools = java::tools(place)?;
    with_two_of_kafka(MixedCluster::new(place, &tools, BrokerKind::Milena, checks)?)?;
    with_two_of_ours(MixedCluster::new(place, &tools, BrokerKind::Kafka, checks)?, place)
}

fn with_two_of_kafka(mut cluster: MixedCluster<'_>) -> TaskResult {
    elections::run(&mut cluster)?;
    partitions::run(&mut cluster)?;
    logs::kill_and_compare(&mut cluster, &[partitions::TOPIC])
}

fn with_two_of_ours(mut cluster: MixedCluster<'_>, place: &TestEnvironment) -> TaskResult {
    elections::run(&mut cluster)?;
    groups::run(&mut cluster)?;
    transactions::run(&mut cluster, place)?;
    workers::run(&mut cluster, place)?;
    let topics =
        ["across", "work", "__consumer_offsets", "__transaction_state", "__share_group_state"];
    logs::kill_and_compare(&mut cluster, &topics)
}
