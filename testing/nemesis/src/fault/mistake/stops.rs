//! An operator trusts `milena cluster can-stop`, and then the disk fails that matters most.

use std::time::Duration;

use serde_json::Value;

use super::volumes;
use crate::cluster::access::ClusterAccess;
use crate::cluster::plan::NodeId;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::fault::contract::{ActiveFault, Hit, require_effect};
use crate::retry::retry_for;
use crate::topic_names::TOPIC;
use crate::volume::empty_directory;

/// The offsets that a partition must gain while the nodes are stopped.
const EXPOSED_OFFSETS: i64 = 20;
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
const WRITE_PAUSE: Duration = Duration::from_millis(300);

pub fn stop_all_allowed(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let (access, mut candidates) = (deployment.access(), deployment.node_ids());
    let mut stopped = Vec::new();
    while !candidates.is_empty() {
        let id = candidates.remove(hit.random.index(candidates.len()));
        if access.administer(&["cluster", "can-stop", &id.0.to_string()]).is_ok() {
            deployment.stop(&[id])?;
            stopped.push(id);
        }
    }
    let numbers = Vec::from_iter(stopped.iter().map(|id| id.0));
    let victim = await_exposed_records(&access)
        .map_err(|error| format!("after `can-stop` has allowed nodes {numbers:?}: {error}"))?;
    deployment.kill(victim)?;
    empty_directory(&deployment.node(victim)?.data())?;
    hit.detail = format!("node {} loses its disk", victim.0);
    Ok(ActiveFault::default().on_heal_with_detail(move |deployment| {
        stopped.iter().try_for_each(|id| deployment.restart(*id))?;
        volumes::replace(deployment, victim)?;
        require_effect(!stopped.is_empty(), format!("nodes {numbers:?} were stopped"))
    }))
}

/// Waits until the partition with the smallest ISR has new records, and returns its leader.
fn await_exposed_records(access: &ClusterAccess) -> RunResult<NodeId> {
    let mut first_seen = None;
    retry_for(WRITE_TIMEOUT, WRITE_PAUSE, || -> RunResult<NodeId> {
        let text = access.administer(&["topic", "describe", TOPIC, "--json"])?;
        let topics: Value = serde_json::from_str(&text)?;
        let partitions = topics[0]["partitions"].as_array().into_iter().flatten();
        let weakest = partitions.min_by_key(|it| it["isr"].as_array().map(Vec::len));
        let weakest = weakest.ok_or("the topic has no partition")?;
        let number =
            |key: &str| weakest[key].as_i64().ok_or_else(|| format!("no {key}: {weakest}"));
        let (index, end_offset) = (number("partition")?, number("end_offset")?);
        // An ISR may shrink only after its stopped replica has exited.
        first_seen = first_seen.filter(|(seen, _): &(i64, i64)| *seen == index);
        if end_offset < first_seen.get_or_insert((index, end_offset)).1 + EXPOSED_OFFSETS {
            return Err(format!("a partition takes no records: {weakest}").into());
        }
        Ok(NodeId(i32::try_from(number("leader")?)?))
    })
}
