//! Changes to the members of a cluster: their addresses, votes, replicas and certificates.

use std::io;
use std::time::{Duration, Instant};

use super::contract::{ActiveFault, Effect, Fault, Hit, Victims};
use crate::cluster::plan::NodeId;
use crate::cluster::process::ChildProcess;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::volume;

pub const FAULTS: &[Fault] = &[
    Fault::new("address", "A node restarts at an unused address, or two swap theirs.", move_node)
        .on(Victims::SeveralNodes)
        .with(&[Effect::Restarts])
        .needing(|needs| needs.spare_address = true),
    Fault::new("voter", "A controller leaves the voters, and is added again.", remove_voter)
        .on(Victims::Controllers)
        .with(&[Effect::Weakens, Effect::NeedsHealthyCluster])
        .needing(|needs| needs.dynamic_quorum = true),
    Fault::new("drain", "All replicas of a broker move to the others. Needs four brokers.", drain)
        .on(Victims::Brokers)
        .with(&[Effect::Weakens]),
    Fault::new("ca-rotate", "The CA of `--secure` is rotated.", rotate_ca)
        .needing(|needs| needs.built_in_ca = true),
    Fault::new(
        "node-remove",
        "A node is removed, with `rotate-ca` during a rotation, and joins again on empty disks. \
         Needs four brokers.",
        remove_node,
    )
    .with(&[Effect::MayEndNodes, Effect::Exclusive])
    .needing(|needs| needs.built_in_ca = true),
];

/// How long the removal of a node may take, until its process has ended.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(120);
const REMOVAL_PAUSE: Duration = Duration::from_millis(50);

/// Brokers swap only with brokers, so that the clients' bootstrap addresses stay valid.
fn move_node(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let (mut victim, mut peers) = (hit.victim, deployment.broker_ids());
    let controllers = deployment.members.ids(|node| !node.is_broker);
    if !controllers.is_empty() && hit.random.one_in(2) {
        (victim, peers) = (controllers[hit.random.index(controllers.len())], controllers);
    }
    let other = Some(peers[hit.random.index(peers.len())]).filter(|id| *id != victim);
    [victim].into_iter().chain(other).try_for_each(|id| deployment.kill(id))?;
    deployment.members.swap_addresses(victim, other);
    hit.detail = match other {
        Some(other) => format!("node {} swaps with node {}", victim.0, other.0),
        None => format!("node {} moves to an unused address", victim.0),
    };
    Ok(ActiveFault::default())
}

fn remove_voter(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let (access, victim, id) = (deployment.access(), hit.victim, hit.victim.0.to_string());
    access.administer(&["cluster", "voters", "remove", &id])?;
    Ok(ActiveFault::default().on_recovery(move |deployment| {
        let address = deployment.node(victim)?.controller_address().to_string();
        access.administer(&["cluster", "voters", "add", &id, "--address", &address])?;
        Ok(())
    }))
}

fn drain(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    require_spare_broker(deployment)?;
    let (access, id) = (deployment.access(), hit.victim.0.to_string());
    let mut command = start_command(deployment, hit.victim, &["cluster", "drain", &id])?;
    Ok(ActiveFault::default().on_recovery(move |_| {
        // The command may have failed under a second fault. Running it again resumes the drain.
        command.kill()?;
        access.administer(&["cluster", "drain", &id])?;
        // Reopens the broker for later drains. Below the balancer's level, it is open anyway.
        let _ = access.administer(&["cluster", "drain", &id, "--cancel"]);
        Ok(())
    }))
}

/// Clients get each CA only before the next rotation, so they depend on the cross-signature.
fn rotate_ca(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    const ROTATE: [&str; 3] = ["cluster", "ca", "rotate"];
    let access = deployment.access();
    access.trust_cas_of(deployment.node(hit.victim)?)?;
    let mut command = start_command(deployment, hit.victim, &ROTATE)?;
    Ok(ActiveFault::default().on_recovery(move |_| {
        // The command may have failed under a second fault.
        if !command.ended()?.ok_or("the CA is rotating")?.success() {
            access.administer(&ROTATE)?;
        }
        Ok(())
    }))
}

fn remove_node(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    require_spare_broker(deployment)?;
    let rotation = hit.options.take("rotate-ca", false)?.then(|| rotate_ca(deployment, hit));
    let (fault, victim) = (rotation.transpose()?.unwrap_or_default(), hit.victim);
    let command = start_removal(deployment, victim)?;
    Ok(fault.on_heal(move |deployment| finish_removal(deployment, victim, command)))
}

/// Waits until the removed node has ended by itself, then empties its disks.
fn finish_removal(deployment: &mut Deployment, id: NodeId, mut command: ChildProcess) -> RunResult {
    let node = deployment.node(id)?.clone();
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    loop {
        let process = deployment.members.process(id);
        let is_running = process.map_or(Ok(false), |it| it.ended().map(|end| end.is_none()))?;
        match command.ended()? {
            Some(_) if !is_running && node.data().join("removed").exists() => break,
            _ if Instant::now() >= deadline => {
                let logs = node.directory.display();
                return Err(format!("the node was not removed; see the logs in {logs}").into());
            }
            // It gives up if an election takes long, and continues when it is run again.
            Some(status) if !status.success() => command = start_removal(deployment, id)?,
            _ => std::thread::sleep(REMOVAL_PAUSE),
        }
    }
    deployment.members.forget(id);
    Ok(node.data_directories().iter().try_for_each(|it| volume::empty_directory(it))?)
}

fn start_removal(deployment: &Deployment, id: NodeId) -> io::Result<ChildProcess> {
    start_command(deployment, id, &["cluster", "remove", &id.0.to_string()])
}

/// Starts a `milena` command, with its output beside a node's.
fn start_command(deployment: &Deployment, id: NodeId, words: &[&str]) -> io::Result<ChildProcess> {
    let log = deployment.node(id)?.directory.join("commands.log");
    ChildProcess::start(&deployment.access().command(words)?, &log)
}

fn require_spare_broker(deployment: &Deployment) -> RunResult {
    if deployment.broker_ids().len() < 4 {
        return Err("this fault needs a topology with nodes=4 or more".into());
    }
    Ok(())
}
