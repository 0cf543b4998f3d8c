//! Faults of the second cluster, and of the network between the clusters.

use std::io;
use std::time::Duration;

use super::contract::Effect::Restarts;
use super::contract::{ActiveFault, Fault, Hit, Inject, Victims};
use super::network::{delay_packets, drop_packets};
use super::process;
use crate::cluster::members::NodeProcesses;
use crate::cluster::plan::NodeId;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::network::filter::{DropRule, Host};

pub const FAULTS: &[Fault] = &[
    of_mirror("mirror-kill", "kill -9 of a node of the second cluster.", kill).with(&[Restarts]),
    of_mirror("mirror-kill-all", "kill -9 of the second cluster.", kill_all).with(&[Restarts]),
    of_mirror("mirror-stop", "SIGTERM to a node of the second cluster.", stop).with(&[Restarts]),
    of_mirror("mirror-pause", "SIGSTOP of a node of the second cluster.", pause),
    of_mirror("mirror-cut", "Nothing passes between the clusters.", cut)
        .needing(|needs| needs.faulty_network = true),
    of_mirror("mirror-delay", "A node of the second cluster lags behind the others.", delay)
        .needing(|needs| needs.faulty_network = true),
];

const fn of_mirror(name: &'static str, about: &'static str, inject: Inject) -> Fault {
    Fault::new(name, about, inject).on(Victims::Mirror)
}

fn mirror(deployment: &mut Deployment) -> RunResult<&mut NodeProcesses> {
    Ok(deployment.mirror.as_mut().ok_or("no workload has a second cluster")?)
}

fn choose_victim(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<NodeId> {
    let nodes = mirror(deployment)?.nodes();
    let victim = nodes[hit.random.index(nodes.len())].id;
    hit.detail = format!("node {}", victim.0);
    Ok(victim)
}

fn kill(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    hit.victim = choose_victim(deployment, hit)?;
    process::kill(deployment, hit)
}

fn kill_all(deployment: &mut Deployment, _: &mut Hit) -> RunResult<ActiveFault> {
    mirror(deployment)?.ids(|_| true).into_iter().try_for_each(|id| deployment.kill(id))?;
    Ok(ActiveFault::default())
}

fn stop(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    hit.victim = choose_victim(deployment, hit)?;
    process::stop(deployment, hit)
}

fn pause(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    hit.victim = choose_victim(deployment, hit)?;
    process::pause(deployment, hit)
}

fn cut(deployment: &mut Deployment, _: &mut Hit) -> RunResult<ActiveFault> {
    let hosts =
        |of: &NodeProcesses| of.nodes().iter().map(Host::of).collect::<io::Result<Vec<_>>>();
    drop_packets(&DropRule::between(&hosts(&deployment.members)?, &hosts(mirror(deployment)?)?))
}

/// Without a delay, a failover would rarely find one partition of a transaction behind another.
fn delay(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let victim = choose_victim(deployment, hit)?;
    let delay = Duration::from_millis(hit.random.within(20, 100));
    delay_packets(deployment.node(victim)?, delay)
}
