//! Faults that end, suspend or throttle processes.

use std::time::Duration;

use super::contract::Effect::{DemotesNone, Exclusive, Repeatable, Restarts, StopsService};
use super::contract::{ActiveFault, Fault, Hit, Victims, require_effect};
use crate::cluster::cpu::CpuQuota;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::queue_clients::draw_settings;

/// The latest point during startup at which a node is killed.
const STARTING_MS: u64 = 40;

pub const FAULTS: &[Fault] = &[
    Fault::new("kill", "kill -9, then a restart.", kill).with(&[Restarts, Repeatable]),
    Fault::new("kill-start", "kill -9, and again during the next startup.", kill_during_start)
        .with(&[Restarts, Repeatable]),
    Fault::new("stop", "SIGTERM, then a restart.", stop).with(&[Restarts, Repeatable]),
    Fault::new("reconfigure", "SIGTERM, then a restart with other limits of queues.", reconfigure)
        .with(&[Restarts, Repeatable]),
    Fault::new("pause", "SIGSTOP, then SIGCONT.", pause).with(&[Repeatable]),
    Fault::new("kill-all", "kill -9 of all nodes.", kill_all)
        .on(Victims::SeveralNodes)
        .with(&[Restarts, StopsService]),
    Fault::new("stop-all", "SIGTERM to all nodes.", stop_all)
        .on(Victims::SeveralNodes)
        .with(&[Restarts, StopsService]),
    Fault::new("less-memory", "The same, and they keep only 128 MiB, or `mib`.", lower_memory)
        .on(Victims::SeveralNodes)
        .with(&[Restarts, StopsService, Exclusive]),
    Fault::new("kill-quorum", "kill -9 of all dedicated controllers.", kill_quorum)
        .on(Victims::SeveralNodes)
        .with(&[Restarts, Exclusive]),
    Fault::new("cpu-quota", "Each node gets 5 % of a core, or `percent`.", limit_cpu)
        .on(Victims::SeveralNodes)
        .with(&[DemotesNone, Exclusive]),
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

fn reconfigure(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let settings = draw_settings(&mut hit.random);
    hit.detail = settings.join(" ");
    deployment.cluster_of(hit.victim).add_settings(settings);
    stop(deployment, hit)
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

fn lower_memory(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let stopped = stop_all(deployment, hit)?;
    deployment.members.lower_memory(hit.options.take("mib", 128)?)?;
    Ok(stopped)
}

fn kill_quorum(deployment: &mut Deployment, _: &mut Hit) -> RunResult<ActiveFault> {
    if deployment.members.nodes().iter().any(|node| node.is_broker && node.is_controller) {
        return Err("this fault needs dedicated controllers".into());
    }
    deployment.controller_ids().into_iter().try_for_each(|id| deployment.kill(id))?;
    Ok(ActiveFault::default())
}

fn limit_cpu(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let percent = hit.options.take("percent", 5)?;
    let mut quotas = Vec::new();
    for id in deployment.node_ids() {
        let process = deployment.members.process(id).ok_or("a node is down")?;
        match CpuQuota::impose(process.id(), percent) {
            Ok(quota) => quotas.push(quota),
            Err(error) => {
                deployment.unavailable.push(format!("CPU quotas: {error}"));
                return Ok(ActiveFault::default());
            }
        }
    }
    Ok(ActiveFault::default().on_heal_with_detail(move |_| {
        let periods: Vec<u64> = quotas.iter().map(CpuQuota::throttled_periods).collect();
        let is_throttled = periods.iter().any(|count| *count > 0);
        require_effect(is_throttled, format!("the nodes were throttled {periods:?} times"))
    }))
}
