//! The faults that change the release of nodes, or the feature levels.
//!
//! `upgrade` and `rolling-rollback` have these options:
//! - `stops=term+kill`: the signals that stop the nodes, in turn. The default is `term`.
//! - `all-features`, from 0.3.0 on: the previous release gets its highest levels and must report
//!   health, and each broker stops during fast writes.
//! - `tiered=PREFIX`: before and after, all segments of these topics must leave the disks.

use std::fs;
use std::process::Command;

use super::fast_writes;
use super::restart::restart;
use crate::cluster::plan::{ClusterNode, NodeId};
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::fault::contract::{ActiveFault, Effect, Fault, Hit, Inject, Victims};
use crate::retry::retry;
use crate::tool;

const RAISE_LEVELS: &str = "cluster features upgrade --all";

pub const FAULTS: &[Fault] = &[
    Fault::new("rollback", "One node runs the previous release for a while.", roll_back_one)
        .with(&[Effect::Restarts, Effect::Weakens]),
    procedure("upgrade", "Each node in turn restarts on this release.", |deployment, hit| {
        roll(deployment, hit, false)
    }),
    procedure("rolling-rollback", "The same on the previous release.", |deployment, hit| {
        roll(deployment, hit, true)
    }),
    procedure("raise-levels", "All feature levels are raised.", |deployment, _| {
        run_installed(deployment, RAISE_LEVELS).map(|()| ActiveFault::default())
    }),
    procedure("storage-level", "Fast writes begin, survive a kill, and end.", try_fast_writes),
];

const fn procedure(name: &'static str, about: &'static str, inject: Inject) -> Fault {
    let effects = &[Effect::Exclusive, Effect::Restarts];
    Fault::new(name, about, inject).on(Victims::SeveralNodes).with(effects)
}

/// Upgrades a cluster that the previous release has formed, before it gets random faults.
pub fn upgrade_all(deployment: &mut Deployment) -> RunResult {
    voters_first(deployment).into_iter().try_for_each(|node| {
        install(deployment, node, false)?;
        restart(deployment, node, false)
    })
}

fn roll_back_one(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let node = hit.victim;
    install(deployment, node, true)?;
    deployment.stop(&[node])?;
    deployment.restart(node)?;
    Ok(ActiveFault::default().on_heal(move |deployment| {
        install(deployment, node, false)?;
        Ok(deployment.stop(&[node])?)
    }))
}

fn roll(deployment: &mut Deployment, hit: &mut Hit, is_rollback: bool) -> RunResult<ActiveFault> {
    let stops = hit.options.take("stops", "term".to_owned())?;
    let has_all_features = hit.options.take("all-features", false)?;
    let tiered = hit.options.take("tiered", String::new())?;
    if stops.split('+').any(|stop| stop != "term" && stop != "kill") {
        return Err(format!("`{stops}` is not valid for stops").into());
    }
    if has_all_features && is_rolled_back(deployment) {
        run_installed(deployment, RAISE_LEVELS)?;
    }
    await_local_retention(deployment, &tiered)?;
    for (node, stop) in voters_first(deployment).into_iter().zip(stops.split('+').cycle()) {
        install(deployment, node, is_rollback)?;
        let step = |deployment: &mut Deployment| restart(deployment, node, stop == "kill");
        match has_all_features && deployment.node(node)?.is_broker {
            true => fast_writes::during(deployment, node, step)?,
            false => step(deployment)?,
        }
    }
    hit.detail = format!("{} fast writes checked", fast_writes::verify(deployment)?);
    await_local_retention(deployment, &tiered)?;
    if has_all_features || !is_rollback {
        run_installed(deployment, "cluster health")?;
    }
    Ok(ActiveFault::default())
}

/// Leaves the cluster as a rollback to 0.2.0 or earlier needs it.
fn try_fast_writes(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    run_installed(deployment, "cluster features upgrade milena.storage.version=1")?;
    fast_writes::during(deployment, hit.victim, |deployment| {
        restart(deployment, hit.victim, true)
    })?;
    fast_writes::during(deployment, hit.victim, |deployment| {
        run_installed(deployment, "cluster features downgrade milena.storage.version=0")?;
        fast_writes::await_removal(deployment)
    })?;
    hit.detail = format!("{} fast writes checked", fast_writes::verify(deployment)?);
    Ok(ActiveFault::default())
}

/// Selects the release for the next start of a node.
fn install(deployment: &mut Deployment, node: NodeId, is_previous: bool) -> RunResult {
    if deployment.members.options().previous.is_none() {
        return Err("upgrades and rollbacks need --previous".into());
    }
    deployment.members.set_rolled_back(node, is_previous);
    Ok(())
}

fn is_rolled_back(deployment: &Deployment) -> bool {
    deployment.node_ids().into_iter().all(|node| deployment.members.is_rolled_back(node))
}

/// The order that the manual prescribes.
fn voters_first(deployment: &Deployment) -> Vec<NodeId> {
    [deployment.controller_ids(), deployment.members.ids(|node| !node.is_controller)].concat()
}

/// Runs a command with the binary that the nodes run, which knows only its own levels and checks.
fn run_installed(deployment: &Deployment, line: &str) -> RunResult {
    let options = deployment.members.options();
    let program = options.previous.as_ref().filter(|_| is_rolled_back(deployment));
    let mut command = Command::new(program.unwrap_or(&options.broker).milena_binary()?);
    command.args(deployment.access().command(&line.split(' ').collect::<Vec<_>>())?.get_args());
    retry(&format!("run `milena {line}`"), || Ok(tool::run(&mut command, "")?))
}

/// Waits until every replica has removed its present segments, which takes an upload.
fn await_local_retention(deployment: &Deployment, prefix: &str) -> RunResult {
    if prefix.is_empty() {
        return Ok(());
    }
    let list = |directory| fs::read_dir(directory).into_iter().flatten().flatten();
    let directories = deployment.members.nodes().iter().flat_map(ClusterNode::data_directories);
    let logs = directories
        .flat_map(list)
        .filter(|it| it.file_name().to_string_lossy().starts_with(prefix));
    let files = logs.flat_map(|log| list(log.path())).map(|file| file.path());
    let segments: Vec<_> = files.filter(|it| it.extension() == Some("log".as_ref())).collect();
    if segments.is_empty() {
        return Err(format!("no topic begins with {prefix}").into());
    }
    retry("see segments leave the disks", || match segments.iter().find(|it| it.exists()) {
        Some(segment) => Err(format!("{} remains", segment.display()).into()),
        None => Ok(()),
    })
}
