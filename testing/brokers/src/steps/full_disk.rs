//! What must hold while one disk is full. Every scenario has two topics for these checks, each with
//! a partition that each node leads.

use milena_admin::health::check_cluster;
use milena_client::admin::NewTopic;
use milena_protocol::record::builder::BatchOptions;

use super::cluster::Cluster;
use super::requests::{batch, eventually, new_topic, try_write};
use super::volume::used_bytes;
use crate::enumeration::{Partition, RunError, Session};

/// Has one replica.
const SINGLE: &str = "single";
/// Has three replicas, if there are as many nodes.
const REPLICATED: &str = "replicated";
/// More than a log has preallocated.
const LARGE_BYTES: usize = 200 << 10;
/// The writes of that size after which even the space that a node has freed is used up.
const WRITES_TO_REFILL: usize = 32;

pub(super) fn topics(nodes: usize) -> Vec<NewTopic> {
    let topic = |name, replicas: usize| {
        let ring = |leader| (leader..leader + replicas).map(|node| node % nodes).collect();
        new_topic(name, &(0..nodes).map(ring).collect::<Vec<_>>(), false)
    };
    vec![topic(SINGLE, 1), topic(REPLICATED, nodes.min(3))]
}

pub(super) async fn check_while_full(
    cluster: &Cluster,
    session: &Session,
    node: usize,
    restarts: bool,
) -> Result<(), RunError> {
    if session.nodes > 1 {
        check_replicated_writes(cluster, session, node).await?;
    }
    check_health(session, node).await?;
    if restarts {
        cluster.kill(node).await;
        cluster.start(node).await;
        eventually("start", async || cluster.require_serving(node)).await?;
    }
    Ok(())
}

/// The other replicas take the writes, and the full one does not copy them into its reserve.
async fn check_replicated_writes(
    cluster: &Cluster,
    session: &Session,
    node: usize,
) -> Result<(), RunError> {
    let volume = cluster.volume(node);
    let size = || volume.entries_of(REPLICATED).iter().map(|log| used_bytes(log)).sum::<u64>();
    let before = size();
    write_to_all(session, REPLICATED).await?;
    let growth = size().saturating_sub(before);
    if growth >= LARGE_BYTES as u64 {
        return Err(format!("reserve: node {} stores {growth} more bytes", node + 1).into());
    }
    Ok(())
}

async fn check_health(session: &Session, node: usize) -> Result<(), RunError> {
    let partition = Partition { topic: SINGLE, index: node as i32 };
    let batch = batch(BatchOptions::default(), "large", LARGE_BYTES, 0);
    eventually("false health", async || {
        for _ in 0..WRITES_TO_REFILL {
            let Err(rejection) = try_write(session, partition, &batch).await else { continue };
            let diagnosis = check_cluster(&session.admin).await?.diagnosis;
            return if diagnosis.healthy { Err(rejection) } else { Ok(()) };
        }
        Err(format!("{partition} takes writes on a full disk").into())
    })
    .await
}

/// Every partition takes writes again.
pub(super) async fn check_after_freeing(session: &Session) -> Result<(), RunError> {
    write_to_all(session, SINGLE).await?;
    write_to_all(session, REPLICATED).await
}

async fn write_to_all(session: &Session, topic: &'static str) -> Result<(), RunError> {
    let batch = batch(BatchOptions::default(), "large", LARGE_BYTES, 0);
    for partition in (0..session.nodes as i32).map(|index| Partition { topic, index }) {
        eventually("unwritable", async || try_write(session, partition, &batch).await).await?;
    }
    Ok(())
}
