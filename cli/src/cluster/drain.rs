//! `milena cluster drain NODE`: reassigns all replicas of a broker, and with them its leaderships,
//! to other brokers.

use std::io::Write;
use std::time::{Duration, Instant};

use clap::Args;
use milena_client::admin::{Admin, Reassignment};
use milena_protocol::ids::NodeId;
use serde_json::json;

use crate::confirmation::Confirmation;
use crate::connect::{Connect, block_on};
use crate::output::{CliError, counted, format_bytes, print_failure, write_json};
use milena_admin::format::node_ids::join_ids;
use milena_admin::reassignment::{
    MigrationObserver, PlacementGoal, ReplicaMigration, ReplicationThrottle,
};

/// The delay between reports of the bytes left to copy.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The arguments of `milena cluster drain` and `milena cluster remove`.
#[derive(Args, Clone, Debug)]
pub struct Leaving {
    /// The node id.
    pub node: i32,
    /// Reduces a partition's replication factor if no other live broker can take the replica. If
    /// the node itself is fenced, these partitions also lose their replicas on other fenced
    /// brokers.
    #[arg(long)]
    pub fewer_replicas: bool,
    /// Limits the bytes per second that each broker sends and receives for these reassignments. The
    /// previous limits are restored when all replicas have moved, or when the command fails before
    /// starting a reassignment.
    #[arg(long, value_name = "BYTES_PER_SECOND")]
    #[arg(value_parser = clap::value_parser!(i64).range(1..))]
    pub throttle: Option<i64>,
    #[command(flatten)]
    pub connect: Connect,
    /// Prints JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub confirmation: Confirmation,
}

pub fn run(arguments: &Leaving, out: &mut impl Write) -> Result<(), CliError> {
    let question = format!("Reassign all replicas of broker {}", arguments.node);
    arguments.confirmation.ask(&arguments.connect, &question)?;
    let node = NodeId(arguments.node);
    let moved = block_on(async {
        let admin = Admin::new(arguments.connect.client().await?);
        let mut progress = ProgressReporter::new(arguments.json, out);
        drain(&admin, arguments, &mut progress).await
    })?;
    if arguments.json {
        return Ok(write_json(&json!({ "node_id": node.0, "moved": moved }), out)?);
    }
    let moved = counted(moved, "partition");
    Ok(writeln!(out, "broker {node} has no replicas left; {moved} moved")?)
}

/// Reassigns all replicas of a broker and waits for completion. Returns the number of partitions.
pub async fn drain(
    admin: &Admin,
    leaving: &Leaving,
    progress: &mut ProgressReporter<'_>,
) -> Result<usize, CliError> {
    let node = NodeId(leaving.node);
    let brokers = admin.describe_cluster().await?.brokers;
    let topics = admin.list_topics().await?;
    let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
    // A broker that was removed from the cluster may still have replicas assigned.
    let is_known = brokers.iter().any(|broker| broker.node_id == node)
        || partitions.any(|one| one.replicas.contains(&node));
    if !is_known {
        let known = join_ids(brokers.iter().map(|broker| &broker.node_id));
        return Err(CliError::Cannot(format!(
            "there is no broker {node}; the brokers are {known}"
        )));
    }
    let throttle = leaving.throttle.map(ReplicationThrottle::new);
    let goal = PlacementGoal::DrainBroker(node);
    let migration = ReplicaMigration { goal, may_shrink: leaving.fewer_replicas };
    Ok(migration.run(admin, throttle, progress).await?)
}

/// Reports progress in text mode. JSON output contains only the result.
pub struct ProgressReporter<'a> {
    out: Option<&'a mut dyn Write>,
    /// When the bytes left to copy were last reported.
    told_at: Instant,
}

impl<'a> ProgressReporter<'a> {
    /// Creates a reporter that prints to `out`, unless the output is JSON.
    pub fn new(is_json: bool, out: &'a mut dyn Write) -> Self {
        Self { out: (!is_json).then_some(out), told_at: Instant::now() }
    }
}

impl MigrationObserver for ProgressReporter<'_> {
    fn notify(&mut self, line: &str) {
        if let Some(out) = &mut self.out {
            // If nothing reads the output any more, the command continues silently.
            let _ = writeln!(out, "{line}").and_then(|()| out.flush());
        }
    }

    /// Prints a warning, to standard error if the output is JSON.
    fn warn(&mut self, line: &str) {
        if self.out.is_some() {
            self.notify(line);
        } else {
            print_failure(line);
        }
    }

    /// Reports the bytes left to copy.
    async fn report(&mut self, admin: &Admin, line: &str, under_way: &[Reassignment]) {
        if self.out.is_some() && self.told_at.elapsed() >= REPORT_INTERVAL {
            let bytes = format_bytes(admin.bytes_to_copy(under_way).await);
            self.notify(&format!("{line}, {bytes} to copy"));
            self.told_at = Instant::now();
        }
    }
}
