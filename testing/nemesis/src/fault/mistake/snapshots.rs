//! A rehearsal on snapshots of the nodes, which start at other addresses with only each other as
//! bootstrap servers. The originals must not notice.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::{Value, json};

use super::witness::WitnessTopic;
use crate::cluster::access::ClusterAccess;
use crate::cluster::launch::LaunchOptions;
use crate::cluster::manual;
use crate::cluster::members::NodeProcesses;
use crate::cluster::plan::ClusterNode;
use crate::cluster::process::ChildProcess;
use crate::cluster::properties::QuorumKind;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::fault::contract::{ActiveFault, Hit};
use crate::retry::{holds_within, retry_for};
use crate::tool;
use crate::volume::empty_directory;
use crate::workload::threads::{ClientThreads, pause};

/// The command that makes copies a cluster of their own.
const FORK: [&str; 2] = ["cluster", "fork"];
const TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(300);

pub fn start_snapshots(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let (is_single, forks) = (hit.options.take("single", false)?, hit.options.take("fork", false)?);
    let mut originals = deployment.members.nodes().to_vec();
    originals.retain(|node| !is_single || node.id == hit.victim);
    let production = deployment.access();
    let witness = WitnessTopic::create(&production, &mut hit.random)?;
    let mut copies = prepare_copies(deployment, originals.len())?;
    take_snapshots(deployment, &originals, copies.nodes())?;
    retry_for(TIMEOUT, PAUSE, || deployment.check_health())?;
    let before = describe_members(&production)?;

    let rehearsal = production.through(copies.nodes().to_vec());
    if forks {
        fork(&mut copies, &rehearsal)?;
        witness.check_nothing_is_lost(&rehearsal)?;
        if describe_members(&rehearsal)?["cluster_id"] == before["cluster_id"] {
            return Err("the copies have kept the id of the original cluster".into());
        }
    }
    copies.start_missing()?;
    let is_deleted = Arc::new(AtomicBool::new(false));
    let mut operator = keep_deleting(rehearsal, witness.name.clone(), Arc::clone(&is_deleted));
    Ok(ActiveFault::default().on_heal_with_detail(move |_| {
        let has_deleted = || is_deleted.load(Ordering::Relaxed);
        let has_ended = holds_within(TIMEOUT, PAUSE, || has_deleted() || has_exit(&mut copies));
        operator.stop()?;
        let after = describe_members(&production)?;
        if after != before {
            return Err(format!("the copies have changed {before} to {after}").into());
        }
        witness.check_nothing_is_lost(&production)?;
        let (count, rejected) = (copies.nodes().len(), count_rejections(&mut copies)?);
        if !has_ended || forks && rejected > 0 {
            return Err("the copies do not delete a topic".into());
        }
        let outcome = if has_deleted() { "succeeds" } else { "fails" };
        Ok(format!("{rejected} of {count} copies reject the start, and the deletion {outcome}"))
    }))
}

/// The copies end when the result is dropped.
fn prepare_copies(deployment: &Deployment, count: usize) -> RunResult<NodeProcesses> {
    let nodes = &deployment.copies[..count];
    let options = LaunchOptions {
        follows_manual: false,
        quorum: QuorumKind::Dynamic,
        ..deployment.members.options().clone()
    };
    let mut copies = NodeProcesses::prepare(options, nodes.to_vec(), Vec::new())?;
    for node in nodes {
        copies.set_node_settings(node.id, manual::copy_settings(node, nodes));
        empty_directory(&node.data())?;
    }
    Ok(copies)
}

/// Suspends all nodes meanwhile, so that the snapshots are atomic and of the same moment.
fn take_snapshots(
    deployment: &mut Deployment,
    originals: &[ClusterNode],
    copies: &[ClusterNode],
) -> RunResult {
    let ids = deployment.node_ids();
    let members = &mut deployment.members;
    ids.iter().try_for_each(|id| members.process(*id).map_or(Ok(()), ChildProcess::pause))?;
    let copied = originals.iter().zip(copies).try_for_each(|(original, copy)| {
        tool::run(tool::find("cp").arg("-aT").arg(original.data()).arg(copy.data()), "")
    });
    ids.iter().try_for_each(|id| members.process(*id).map_or(Ok(()), ChildProcess::resume))?;
    Ok(copied?)
}

/// Makes the copies a cluster of their own, and waits until that is healthy.
fn fork(copies: &mut NodeProcesses, rehearsal: &ClusterAccess) -> RunResult {
    for node in copies.nodes() {
        let mut command = Command::new(rehearsal.binary()?);
        tool::run(command.args(FORK).args(["rehearsal", "--log-dir"]).arg(node.data()), "")?;
    }
    copies.start_missing()?;
    let count = copies.nodes().len().to_string();
    let health = ["cluster", "health", "--brokers", &count];
    retry_for(TIMEOUT, PAUSE, || rehearsal.administer(&health))
        .map_err(|error| format!("the cluster of the copies is not healthy: {error}"))?;
    Ok(())
}

fn keep_deleting(
    rehearsal: ClusterAccess,
    topic: String,
    is_deleted: Arc<AtomicBool>,
) -> ClientThreads {
    let mut operator = ClientThreads::default();
    operator.spawn(move |is_over| {
        while !is_deleted.load(Ordering::Relaxed) && pause(PAUSE, is_over) {
            let delete = ["topic", "delete", &topic, "--if-exists", "-y", "--timeout", "3"];
            is_deleted.store(rehearsal.administer(&delete).is_ok(), Ordering::Relaxed);
        }
        Ok(())
    });
    operator
}

/// Returns what only a change of the members, or an election, changes.
fn describe_members(access: &ClusterAccess) -> RunResult<Value> {
    let info: Value = serde_json::from_str(&access.administer(&["cluster", "info", "--json"])?)?;
    let columns = |rows: &Value, keys: [&str; 3]| {
        let rows = rows.as_array().into_iter().flatten();
        Vec::from_iter(rows.map(|row| keys.map(|key| row[key].clone())))
    };
    let (quorum, replica) = (&info["quorum"], ["node_id", "directory_id", "addresses"]);
    Ok(json!({
        "cluster_id": info["cluster_id"],
        "brokers": columns(&info["brokers"], ["id", "address", "is_fenced"]),
        "leader_epoch": quorum["leader_epoch"],
        "voters": columns(&quorum["voters"], replica),
        "observers": columns(&quorum["observers"], replica),
    }))
}

fn has_exit(copies: &mut NodeProcesses) -> bool {
    let mut ids = copies.ids(|_| true).into_iter();
    ids.any(|id| copies.process(id).is_some_and(|it| matches!(it.ended(), Ok(Some(_)))))
}

/// Counts the copies that have exited. Fails at one that does not name the next step.
fn count_rejections(copies: &mut NodeProcesses) -> RunResult<usize> {
    let exited = copies.take_exited()?;
    for (id, status) in &exited {
        if status.code().is_none() || !copies.latest_output(*id).contains(&FORK.join(" ")) {
            let tail = copies.log_tail(*id);
            return Err(format!("a copy has exited without a next step: {status}\n{tail}").into());
        }
    }
    Ok(exited.len())
}
