//! `milena cluster drain NODE`: reassigns all replicas of a broker, and with them its leaderships,
//! to other brokers. The active controller does that if the feature level allows it; otherwise this
//! process does.

use std::io::Write;
use std::time::{Duration, Instant};

use clap::Args;
use milena_admin::balance::{self, BalanceCommand, Drain};
use milena_admin::brokers::RESPONSE_TIMEOUT;
use milena_admin::reassignment::{
    MigrationObserver, PlacementGoal, ReassignmentWaits, ReplicaMigration, ReplicationThrottle,
    build_snapshot,
};
use milena_client::admin::{Admin, Reassignment};
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_reports::format::node_ids::join_ids;
use serde_json::json;
use tokio::time::timeout;

use super::balancer_client::{self, ReportPoller, remaining};
use crate::confirmation::Confirmation;
use crate::connect::Connect;
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, counted, format_bytes, print_failure, write_json};
use crate::table::printable;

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
    /// limit ends when all replicas have moved.
    #[arg(long, value_name = "BYTES_PER_SECOND")]
    #[arg(value_parser = clap::value_parser!(i64).range(1..))]
    pub throttle: Option<i64>,
    /// Cancels an earlier drain or removal, and lets the broker receive replicas again.
    #[arg(long, conflicts_with_all = ["fewer_replicas", "throttle"])]
    pub cancel: bool,
    #[command(flatten)]
    pub connect: Connect,
    /// Prints JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub confirmation: Confirmation,
}

pub fn run(arguments: &Leaving, out: &mut impl Write) -> CliResult {
    if arguments.cancel {
        return cancel(arguments, out);
    }
    let question = format!("Reassign all replicas of broker {}", arguments.node);
    arguments.confirmation.confirm(&arguments.connect, &question)?;
    let node = NodeId(arguments.node);
    let moved = arguments.connect.run(async |admin| {
        let mut progress = ProgressReporter::new(arguments.json, out);
        drain(&admin, arguments, false, &mut progress).await.map(|drained| drained.moved)
    })?;
    if arguments.json {
        return Ok(write_json(&json!({ "node_id": node.0, "moved": moved }), out)?);
    }
    let moved = counted(moved, "partition");
    Ok(writeln!(out, "broker {node} has no replicas left; {moved} moved")?)
}

/// Cancels a drain or a removal that the active controller carries out.
pub fn cancel(arguments: &Leaving, out: &mut impl Write) -> CliResult {
    let broker = arguments.node;
    arguments.connect.run(async |admin| {
        balancer_client::execute(&admin, &BalanceCommand::CancelDrain { broker }).await
    })?;
    if arguments.json {
        return Ok(write_json(&json!({ "node_id": broker, "cancelled": true }), out)?);
    }
    Ok(writeln!(out, "broker {broker} is not being drained, and can receive replicas")?)
}

/// The result of a drain.
pub struct Drained {
    /// The number of partitions.
    pub moved: usize,
    /// Whether the active controller has also removed the node.
    pub is_removed: bool,
}

/// Reassigns all replicas of a broker and waits for completion. With `removes`, the active
/// controller removes the node afterwards if it can.
pub async fn drain(
    admin: &Admin,
    leaving: &Leaving,
    removes: bool,
    progress: &mut ProgressReporter<'_>,
) -> CliResult<Drained> {
    let node = NodeId(leaving.node);
    let cluster = admin.describe_cluster().await?;
    let brokers = &cluster.brokers;
    let topics = admin.list_topics().await?;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let assigned = partitions.filter(|one| one.replicas.contains(&node)).count();
    // A broker that was removed from the cluster may still have replicas assigned.
    let is_known = brokers.iter().any(|broker| broker.node_id == node) || assigned > 0;
    if !is_known {
        let known = join_ids(brokers.iter().map(|broker| &broker.node_id));
        return Err(CliError::Cannot(format!(
            "there is no broker {node}; the brokers are {known}"
        )));
    }
    let goal = PlacementGoal::DrainBroker(node);
    let migration = ReplicaMigration { goal, may_shrink: leaving.fewer_replicas };
    if !balance::is_available(&cluster) {
        // A hidden topic would keep its replicas on a broker that is reported as empty.
        let visible = admin.check_all_topics_visible().await;
        visible.map_err(|error| CliError::from(error).with_permission("DESCRIBE on all topics"))?;
        let throttle = leaving.throttle.map(ReplicationThrottle::new);
        let moved = migration.run(admin, throttle, progress).await?;
        return Ok(Drained { moved, is_removed: false });
    }
    let moving = await_controller(admin, admin.reassignments()).await?;
    let snapshot = build_snapshot(brokers, &topics, &moving);
    let offline = snapshot.partitions.iter().filter(|it| it.leader.is_none());
    let offline: Vec<_> = offline.filter(|it| it.replicas.contains(&node)).collect();
    // The controller would keep the order, and carry it out whenever the broker returns.
    if let Some(first) = offline.first().filter(|_| !snapshot.is_live(node)) {
        return Err(CliError::Cannot(format!(
            "nothing was changed: broker {node} has {} without a leader, such as {}. Start a \
             broker that has all of their records. If there is none left, delete the topic, or \
             accept the loss of records with `milena cluster leaders elect --unclean`. Then run \
             this command again",
            counted(offline.len(), "partition"),
            first.id
        )));
    }
    let plan = snapshot.plan(&migration.goal, |_| false);
    migration.check(&snapshot, &plan).map_err(CliError::Cannot)?;
    let (may_shrink, throttle) = (leaving.fewer_replicas, leaving.throttle);
    let drain = Drain { may_shrink, throttle, removes, is_complete: false };
    balancer_client::execute(admin, &BalanceCommand::Drain { broker: node.0, drain }).await?;
    follow_drain(admin, node, drain, progress).await?;
    Ok(Drained { moved: assigned, is_removed: removes })
}

/// Waits until the active controller has emptied or removed a broker.
async fn follow_drain(
    admin: &Admin,
    node: NodeId,
    drain: Drain,
    progress: &mut ProgressReporter<'_>,
) -> CliResult {
    let (mut poller, removes) = (ReportPoller::new(admin), drain.removes);
    let mut waits = ReassignmentWaits::default();
    loop {
        let report = poller.next().await?;
        let Some(broker) = report.broker(node) else { return Ok(()) };
        if broker.state == "drained" && broker.now.replicas == 0 && !removes {
            return Ok(());
        }
        let blocked = report.blocked.iter().find(|it| it.broker_id == node.0 && it.goal == "drain");
        let is_stuck = broker.now.replicas == broker.after.replicas;
        let incoming =
            if report.moves_in_progress > 0 { incoming_move(admin, node).await } else { None };
        let failure = match (blocked, &incoming) {
            _ if broker.state != "draining" => Some("the drain was cancelled".to_owned()),
            (_, Some(IncomingMove { topic, partition, is_target_down: true })) => Some(format!(
                "broker {node} is down, and {topic}-{partition} is being reassigned to it. Start \
                 the broker, or choose others with `milena topic move {topic} --to BROKERS`"
            )),
            (Some(blocked), _) if is_stuck => Some(format!(
                "broker {node} cannot be drained: {}. The drain continues once that is fixed, \
                 unless you run `milena cluster drain {node} --cancel`",
                blocked.rule
            )),
            _ => None,
        };
        if poller.has_lasted(failure.is_some()) {
            let error = CliError::Cannot(failure.unwrap_or_default());
            if !removes || broker.state != "draining" {
                return Err(error);
            }
            // A removal that has failed must not happen later by itself.
            let drain = Drain { removes: false, ..drain };
            let command = BalanceCommand::Drain { broker: node.0, drain };
            balancer_client::execute(admin, &command).await?;
            return Err(error.with_next_step("the node stays until you remove it again"));
        }
        let line = match (broker.now.replicas, incoming) {
            (0, Some(IncomingMove { topic, partition, .. })) => {
                let copy = remaining(&report);
                format!("broker {node}: waiting for the reassignment of {topic}-{partition}{copy}")
            }
            (0, None) if removes => {
                format!("node {node} leaves once a majority of the other voters is live")
            }
            (left, _) => {
                let mut down = report.brokers_in("down");
                down.extend(report.brokers_in("dead"));
                let label = if down.is_empty() { "" } else { "; brokers that are down: " };
                let (left, copy) = (counted(left, "partition"), remaining(&report));
                format!("broker {node}: {left} to move{copy}{label}{}", join_ids(&down))
            }
        };
        if poller.is_news(&line) {
            progress.notify(&line);
        }
        if report.moves_in_progress > 0 {
            progress.explain(&waits.poll(admin, |_, replicas| replicas.contains(&node)).await);
        }
    }
}

/// A reassignment to a draining broker. The balancer cancels its own, but waits for an operator's.
struct IncomingMove {
    topic: String,
    partition: PartitionIndex,
    is_target_down: bool,
}

/// Returns the first reassignment that adds a replica to a broker; `None` also if a request fails.
async fn incoming_move(admin: &Admin, node: NodeId) -> Option<IncomingMove> {
    let moving = timeout(RESPONSE_TIMEOUT, admin.reassignments()).await.ok()?.ok()?;
    let Reassignment { topic, partition, .. } =
        moving.into_iter().find(|it| it.adding.contains(&node))?;
    let brokers = admin.describe_cluster().await.ok()?.brokers;
    let is_target_down = !brokers.iter().any(|it| it.node_id == node && !it.is_fenced);
    Some(IncomingMove { topic, partition, is_target_down })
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
            let _ = writeln!(out, "{}", printable(line.to_owned())).and_then(|()| out.flush());
        }
    }

    /// Prints a warning, to standard error if the output is JSON.
    fn warn(&mut self, line: &str) {
        if self.out.is_some() {
            self.notify(line);
        } else {
            print_failure(printable(line.to_owned()));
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
