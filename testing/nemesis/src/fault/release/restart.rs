//! Restarts one node, and waits for it with requests that every release supports.

use std::time::UNIX_EPOCH;

use milena_client::connection::Connection;
use milena_protocol::api::metadata::MetadataRequest;

use crate::cluster::plan::NodeId;
use crate::cluster::watch::quorum_request;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::retry::retry;

/// Returns when every replica of every topic is in sync again.
pub(super) fn restart(deployment: &mut Deployment, node: NodeId, is_killed: bool) -> RunResult {
    end(deployment, node, is_killed)?;
    deployment.restart(node)?;
    await_in_sync(deployment, node)
}

pub(super) fn end(deployment: &mut Deployment, node: NodeId, is_killed: bool) -> RunResult {
    Ok(if is_killed { deployment.kill(node) } else { deployment.stop(&[node]) }?)
}

/// Waits for a node that has just been started, and for every replica of every topic.
pub(super) fn await_in_sync(deployment: &mut Deployment, node: NodeId) -> RunResult {
    let started_ms = UNIX_EPOCH.elapsed()?.as_millis() as i64;
    let (access, is_broker) = (deployment.access(), deployment.node(node)?.is_broker);
    let exit = retry(&format!("see node {} in sync", node.0), || {
        if let Some((id, status)) = deployment.members.take_exited()?.pop() {
            let members = &deployment.members;
            return Ok(Some(members.describe_exit(id, status) + "\n" + &members.log_tail(id)));
        }
        // Any one broker may still have the metadata from before the restart.
        for broker in deployment.members.nodes().iter().filter(|it| it.is_broker) {
            block_on(async {
                let connection = access.open(&broker.client_address().to_string()).await?;
                check_replicas(&connection, access.broker_count()).await?;
                if is_broker { Ok(()) } else { check_voter(&connection, node, started_ms).await }
            })?;
        }
        Ok(None)
    })?;
    exit.map_or(Ok(()), |why| Err(format!("a node has exited: {why}").into()))
}

pub(super) fn block_on<T>(work: impl Future<Output = RunResult<T>>) -> RunResult<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work)
}

async fn check_replicas(connection: &Connection, brokers: usize) -> RunResult {
    let metadata = connection.ask(&MetadataRequest { topics: None, ..Default::default() }).await?;
    if metadata.brokers.len() < brokers {
        return Err(format!("{} of {brokers} brokers are live", metadata.brokers.len()).into());
    }
    for topic in &metadata.topics {
        for it in &topic.partitions {
            if it.leader_id.0 < 0 || it.isr_nodes.len() < it.replica_nodes.len() {
                return Err(format!("{:?} has {it:?}", topic.name).into());
            }
        }
    }
    Ok(())
}

async fn check_voter(connection: &Connection, node: NodeId, started_ms: i64) -> RunResult {
    let response = connection.ask(&quorum_request()).await?;
    let quorums = response.topics.iter().flat_map(|topic| &topic.partitions);
    let mut voters = quorums.flat_map(|quorum| &quorum.current_voters);
    match voters.find(|voter| voter.replica_id.0 == node.0) {
        Some(voter) if voter.last_caught_up_timestamp.0 > started_ms => Ok(()),
        voter => Err(format!("the voter has not caught up: {voter:?}").into()),
    }
}
