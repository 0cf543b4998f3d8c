//! Ends nodes and damages their files. The option `kinds=flip-bit+cut-segment` limits the damage.

use std::path::PathBuf;

use clap::ValueEnum;

use super::files::{self, Damage, DamagedFiles};
use crate::cluster::needs::ClusterNeeds;
use crate::cluster::plan::ClusterNode;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::fault::contract::{ActiveFault, Hit};

/// Many sealed segments, and a cleaner and a scrubber that reach them within a round.
const BUSY_STORAGE: [&str; 4] = [
    "log.roll.ms=10000",
    "log.cleaner.backoff.ms=200",
    "milena.log.scrub.interval.ms=3000",
    "milena.log.scrub.bytes.per.second=268435456",
];

pub fn declare(needs: &mut ClusterNeeds) {
    needs.settings.extend(BUSY_STORAGE.map(str::to_owned));
}

pub fn end_one(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let is_killed = !hit.random.one_in(3);
    if is_killed { deployment.kill(hit.victim) } else { deployment.stop(&[hit.victim]) }?;
    hit.detail += if is_killed { "SIGKILL, " } else { "SIGTERM, " };
    let data = deployment.node(hit.victim)?.data_directories();
    damage_node(&data, hit)
}

pub fn kill_all(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    deployment.node_ids().into_iter().try_for_each(|id| deployment.kill(id))?;
    damage_any(deployment, hit)
}

pub fn stop_all(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    deployment.stop(&deployment.node_ids())?;
    damage_any(deployment, hit)
}

/// Damages one node, or another batch on each replica of a partition.
fn damage_any(deployment: &Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    if hit.random.one_in(3) {
        let kinds = take_kinds(hit)?;
        let damaged = files::inject_everywhere(&directories(deployment), &kinds, &mut hit.random)?;
        return Ok(await_repair(damaged, hit));
    }
    // The victim of a fault of several nodes is never a dedicated controller.
    let dedicated = deployment.members.ids(|node| !node.is_broker);
    let controller = hit.random.pick(&dedicated).filter(|_| hit.random.one_in(4));
    let victim = *controller.unwrap_or(&hit.victim);
    hit.detail = format!("node {}, ", victim.0);
    damage_node(&deployment.node(victim)?.data_directories(), hit)
}

fn damage_node(data: &[PathBuf], hit: &mut Hit) -> RunResult<ActiveFault> {
    let kinds = take_kinds(hit)?;
    let damaged = files::inject(data, &kinds, hit.claimed, &mut hit.random)?;
    Ok(await_repair(Vec::from_iter(damaged), hit))
}

fn await_repair(damaged: Vec<DamagedFiles>, hit: &mut Hit) -> ActiveFault {
    let descriptions = Vec::from_iter(damaged.iter().map(|it| it.description.as_str())).join(", ");
    hit.detail += if damaged.is_empty() { "nothing to damage" } else { &descriptions };
    hit.claimed.extend(damaged.iter().map(DamagedFiles::claim));
    ActiveFault::default().on_recovery(move |deployment| {
        Ok(damaged.iter().try_for_each(|it| it.verify(&directories(deployment)))?)
    })
}

fn take_kinds(hit: &mut Hit) -> RunResult<Vec<Damage>> {
    let names = hit.options.take("kinds", String::new())?;
    if !names.is_empty() {
        return names.split('+').map(|name| Ok(Damage::from_str(name, false)?)).collect();
    }
    Ok(Damage::value_variants().to_vec())
}

fn directories(deployment: &Deployment) -> Vec<PathBuf> {
    deployment.members.nodes().iter().flat_map(ClusterNode::data_directories).collect()
}
