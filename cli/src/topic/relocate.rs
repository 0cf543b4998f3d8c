//! `milena topic move`: reassigns the replicas of a topic to the given brokers.

use std::io::Write;

use clap::Args;
use milena_admin::reassignment::{
    ReplicaMigration, ReplicationThrottle, avoided_brokers, build_snapshot, move_goal,
};
use milena_protocol::ids::{NodeId, PartitionIndex};
use serde_json::json;

use crate::cluster::balancer_client::report_pin;
use crate::cluster::drain::ProgressReporter;
use crate::connect::Connect;
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, counted, write_json};

/// The arguments of `milena topic move`.
#[derive(Args, Clone, Debug)]
pub struct Relocate {
    /// The topic to reassign.
    name: String,
    /// Reassigns only this partition. If --to lists as many brokers as it has replicas, the first
    /// becomes its preferred leader.
    #[arg(short, long)]
    partition: Option<i32>,
    /// The brokers that may host the replicas, such as 1,2,3.
    #[arg(long, value_name = "BROKERS", required = true, value_delimiter = ',')]
    to: Vec<i32>,
    /// Limits the bytes per second that each broker sends and receives for these reassignments. The
    /// previous limits are restored when all replicas have moved.
    #[arg(long, value_name = "BYTES_PER_SECOND")]
    #[arg(value_parser = clap::value_parser!(i64).range(1..))]
    throttle: Option<i64>,
    #[command(flatten)]
    connect: Connect,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
}

pub fn run(arguments: &Relocate, out: &mut impl Write) -> CliResult {
    let Relocate { name, json, .. } = arguments;
    let moved = arguments.connect.run(async |admin| {
        let mut seen = build_snapshot(
            &admin.describe_cluster().await?.brokers,
            &[admin.describe_topic(name).await?],
            &await_controller(&admin, admin.reassignments()).await?,
        );
        seen.avoided = avoided_brokers(&admin).await;
        let nodes: Vec<NodeId> = arguments.to.iter().copied().map(NodeId).collect();
        let partition = arguments.partition.map(PartitionIndex);
        let goal = move_goal(&seen, name, partition, &nodes).map_err(CliError::Cannot)?;
        let throttle = arguments.throttle.map(ReplicationThrottle::new);
        let migration = ReplicaMigration { goal, may_shrink: false };
        let mut progress = ProgressReporter::new(*json, out);
        let moved = migration.run(&admin, throttle, &mut progress).await?;
        if moved > 0 {
            report_pin(&admin, name).await;
        }
        Ok::<_, CliError>(moved)
    })?;
    if *json {
        return Ok(write_json(&json!({ "name": name, "moved": moved }), out)?);
    }
    Ok(writeln!(out, "{name}: {} moved", counted(moved, "partition"))?)
}
