//! The queries with which a fault is aimed, and its diagnosis checked.

use std::time::Duration;

use serde_json::Value;

use super::access::{ClusterAccess, block_on};
use super::plan::NodeId;
use crate::error::RunResult;
use crate::retry::{holds_within, retry_for};

const FINDING_TIMEOUT: Duration = Duration::from_secs(15);
const GROWTH_TIMEOUT: Duration = Duration::from_secs(60);
const FINDING_PAUSE: Duration = Duration::from_secs(1);

/// Returns the leader of a topic's first partition that `except` does not lead.
pub fn find_leader(
    access: &ClusterAccess,
    topic: &str,
    except: Option<NodeId>,
) -> RunResult<Option<NodeId>> {
    let topic = block_on(async {
        let client = access.connect().await?;
        Ok(client.topic(topic, false).await?)
    })?;
    let mut leaders = topic.partitions.iter().filter_map(|it| it.leader).map(|id| NodeId(id.0));
    Ok(leaders.find(|leader| Some(*leader) != except))
}

/// Waits until each partition of a topic has three in-sync replicas, or one on every broker.
pub fn await_growth(access: &ClusterAccess, name: &str) -> RunResult {
    let wanted = access.broker_count().min(3);
    retry_for(GROWTH_TIMEOUT, FINDING_PAUSE, || -> RunResult {
        let topic = block_on(async { Ok(access.connect().await?.topic(name, false).await?) })?;
        match topic.partitions.iter().find(|it| it.isr.len() < wanted) {
            Some(it) => Err(format!("{name} has not grown with the cluster: {it:?}").into()),
            None => Ok(()),
        }
    })
}

/// Waits until `milena cluster health` has a finding of a kind that names a subject, such as
/// `node 2`.
///
/// # Errors
/// After the timeout, with what the command has printed.
pub fn await_finding(access: &ClusterAccess, kind: &str, subject: &str) -> RunResult {
    retry_for(FINDING_TIMEOUT, FINDING_PAUSE, || -> RunResult {
        let output = access.command(&["cluster", "health", "--json"])?.output()?;
        let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        if has_finding(&report, kind, subject) {
            return Ok(());
        }
        let error = String::from_utf8_lossy(&output.stderr);
        Err(format!("health does not report `{kind}` for {subject}: {report} {error}").into())
    })
}

/// Returns whether `milena cluster health` names something before the timeout.
pub fn await_mention(access: &ClusterAccess, name: &str) -> RunResult<bool> {
    let mut health = access.command(&["cluster", "health", "--json"])?;
    Ok(holds_within(FINDING_TIMEOUT, FINDING_PAUSE, || {
        health.output().is_ok_and(|it| String::from_utf8_lossy(&it.stdout).contains(name))
    }))
}

fn has_finding(report: &Value, kind: &str, subject: &str) -> bool {
    let lists = ["findings", "warnings"].into_iter().filter_map(|key| report[key].as_array());
    let mut findings = lists.flatten().filter(|it| it["kind"] == kind);
    findings.any(|it| it["which"].to_string().contains(subject))
}
