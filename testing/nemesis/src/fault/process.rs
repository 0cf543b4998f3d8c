//! Faults that end or suspend processes.

use std::time::Duration;

use super::contract::Effect::{Repeatable, Restarts, StopsService};
use super::contract::{ActiveFault, Fault, Hit, Victims};
use crate::deployment::Deployment;
use crate::error::RunResult;

/// The latest point during startup at which a node is killed.
const STARTING_MS: u64 = 40;

pub const FAULTS: &[Fault] = &[
    Fault::new("kill", "kill -9, then a restart.", kill).with(&[Restarts, Repeatable]),
    Fault::new("kill-start", "kill -9, and again during the next startup.", kill_during_start)
        .with(&[Restarts, Repeatable]),
    Fault::new("stop", "SIGTERM, then a restart.", stop).with(&[Restarts, Repeatable]),
    Fault::new("pause", "SIGSTOP, then SIGCONT.", pause).with(&[Repeatable]),
    Fault::new("kill-all", "kill -9 of all nodes.", kill_all)
        .on(Victims::SeveralNodes)
        .with(&[Restarts, StopsService]),
    Fault::new("stop-all", "SIGTERM to all nodes.", stop_all)
        .on(Victims::SeveralNodes)
        .with(&[Restarts, StopsService]),
];

pub(super) fn kill(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    deployment.kill(hit.victim)?;
    Ok(ActiveFault::default())
}

fn kill_during_start(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    deployment.kill(hit.victim)?;
    deployment.restart(hit.victim)?;
    deployment.members.process(hit.victim).map_or(Ok(()), |process| process.wait_for_exec())?;
    std::thread::sleep(Duration::from_millis(hit.random.below(STARTING_MS + 1)));
    kill(deployment, hit)
}

pub(super) fn stop(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    deployment.stop(&[hit.victim])?;
    Ok(ActiveFault::default())
}

pub(super) fn pause(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let victim = hit.victim;
    deployment.cluster_of(victim).process(victim).map_or(Ok(()), |process| process.pause())?;
    Ok(ActiveFault::default().on_heal(move |deployment| {
        let process = deployment.cluster_of(victim).process(victim);
        Ok(process.map_or(Ok(()), |process| process.resume())?)
    }))
}

fn kill_all(deployment: &mut Deployment, _: &mut Hit) -> RunResult<ActiveFault> {
    deployment.node_ids().into_iter().try_for_each(|id| deployment.kill(id))?;
    Ok(ActiveFault::default())
}

fn stop_all(deployment: &mut Deployment, _: &mut Hit) -> RunResult<ActiveFault> {
    deployment.stop(&deployment.node_ids())?;
    Ok(ActiveFault::default())
}
