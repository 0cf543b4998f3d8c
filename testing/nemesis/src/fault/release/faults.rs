//! The faults that change the release of nodes, or the feature levels.
//!
//! `upgrade`, `rolling-rollback` and `full-stop` have these options:
//! - `stops=term+kill`: the signals that stop the nodes, in turn. The default is `term`.
//! - `fast-writes`: each broker stops during fast writes. In a full stop, one does.
//! - `tiered=PREFIX`: before and after, all segments of these topics must leave the disks.

use std::fs;
use std::process::Command;

use milena_client::admin::Admin;
use milena_cluster::sign_out::SignOut;
use milena_reports::command;

use super::restart::{await_in_sync, block_on, end, restart};
use super::{fast_writes, rejection};
use crate::cluster::plan::{ClusterNode, NodeId};
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::fault::contract::{ActiveFault, Effect, Fault, Hit, Inject, Victims};
use crate::retry::retry;
use crate::tool;

const RAISE_LEVELS: &str = "cluster features upgrade --all";

pub const FAULTS: &[Fault] =
    &[
        Fault::new("rollback", "One node runs the previous release for a while.", roll_back_one)
            .with(&[Effect::Restarts, Effect::Weakens]),
        procedure("upgrade", "Each node in turn restarts on this release.", |deployment, hit| {
            roll(deployment, hit, false)
        }),
        procedure("rolling-rollback", "The same on the previous release.", |deployment, hit| {
            roll(deployment, hit, true)
        }),
        procedure("full-stop", "All nodes stop, and start on this release.", stop_and_upgrade)
            .with(&[Effect::Exclusive, Effect::Restarts, Effect::StopsService]),
        procedure("rejected-upgrade", "This release exits beside older nodes.", upgrade_too_early),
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
    })?;
    store_sign_out(deployment)
}

/// Leaves an entry in the metadata that needs no feature level, and that a rollback must ignore.
fn store_sign_out(deployment: &Deployment) -> RunResult {
    let (token_id, user) = ("nemesis".to_owned(), "nemesis".to_owned());
    let sign_out = command::Command::SignOut(SignOut { token_id, user, expires_at_ms: i64::MAX });
    retry("store a sign-out", || {
        block_on(async {
            let admin = Admin::new(deployment.access().connect().await?);
            Ok(command::execute(&admin, &sign_out).await.map(drop)?)
        })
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
    change_release(deployment, hit, |deployment, stops, has_fast_writes| {
        for &(node, is_killed) in stops {
            install(deployment, node, is_rollback)?;
            let step = |deployment: &mut Deployment| restart(deployment, node, is_killed);
            match has_fast_writes && deployment.node(node)?.is_broker {
                true => fast_writes::during(deployment, node, step)?,
                false => step(deployment)?,
            }
        }
        if is_rollback { Ok(()) } else { store_sign_out(deployment) }
    })
}

fn stop_and_upgrade(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let victim = hit.victim;
    change_release(deployment, hit, |deployment, stops, has_fast_writes| {
        let step = |deployment: &mut Deployment| {
            // The voters stop last, so that the other nodes can hand over their partitions.
            for &(node, is_killed) in stops.iter().rev() {
                end(deployment, node, is_killed)?;
                install(deployment, node, false)?;
            }
            deployment.start_missing()?;
            await_in_sync(deployment, victim)
        };
        if has_fast_writes {
            fast_writes::during(deployment, victim, step)
        } else {
            step(deployment)
        }
    })
}

/// Takes the options, and checks the cluster after `change`. That gets each node with whether it is
/// to be killed, and the option `fast-writes`.
fn change_release(
    deployment: &mut Deployment,
    hit: &mut Hit,
    change: impl FnOnce(&mut Deployment, &[(NodeId, bool)], bool) -> RunResult,
) -> RunResult<ActiveFault> {
    let signals = hit.options.take("stops", "term".to_owned())?;
    let has_fast_writes = hit.options.take("fast-writes", false)?;
    let tiered = hit.options.take("tiered", String::new())?;
    if signals.split('+').any(|signal| signal != "term" && signal != "kill") {
        return Err(format!("`{signals}` is not valid for stops").into());
    }
    let kills = signals.split('+').map(|signal| signal == "kill").cycle();
    let stops: Vec<_> = voters_first(deployment).into_iter().zip(kills).collect();
    await_local_retention(deployment, &tiered)?;
    change(deployment, &stops, has_fast_writes)?;
    hit.detail = format!("{} fast writes checked", fast_writes::verify(deployment)?);
    await_local_retention(deployment, &tiered)?;
    run_installed(deployment, "cluster health")?;
    Ok(ActiveFault::default())
}

/// Tries a rolling upgrade from a release that needs a full stop, on a voter and on another node.
fn upgrade_too_early(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let nodes = voters_first(deployment);
    for (node, is_killed) in [(nodes[0], true), (nodes[nodes.len() - 1], false)] {
        end(deployment, node, is_killed)?;
        install(deployment, node, false)?;
        hit.detail = rejection::check_start(deployment, node)?;
        install(deployment, node, true)?;
        restart(deployment, node, false)?;
    }
    Ok(ActiveFault::default())
}

/// Leaves the directories as Apache Kafka needs them.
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
