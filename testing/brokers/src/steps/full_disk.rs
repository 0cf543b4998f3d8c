//! What must hold while one disk is full. Every scenario has two topics for these checks, each with
//! a partition that each node leads.

use milena_client::admin::NewTopic;
use milena_protocol::api::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milena_protocol::ids::PartitionIndex;
use milena_protocol::record::builder::BatchOptions;
use milena_reports::health::check_cluster;
use milena_storage::Disk;

use super::case::FreeSpace;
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
/// The sizes of the values that use up preallocated space. The last leaves too little for a marker.
const FILLER_BYTES: [usize; 3] = [4_000, 400, 0];
/// The size of the reserve file of the coordinators, of which offsets may use a part.
const MAX_FILLER_BYTES: usize = 1 << 20;
const GROUP: &str = "filler";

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
    (node, left): (usize, FreeSpace),
    restarts: bool,
) -> Result<(), RunError> {
    if session.nodes > 1 {
        check_replicated_writes(cluster, session, node).await?;
    }
    check_health(session, node).await?;
    if restarts {
        cluster.kill(node).await;
        if left == FreeSpace::Nothing {
            // The other program takes what the node has freed.
            cluster.volume(node).fill(0);
        }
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
            // Any lasting rejection fails the health check, but only this finding gives the cause.
            let is_reported = diagnosis.findings.iter().any(|it| it.kind == "full disks");
            return if is_reported { Ok(()) } else { Err(rejection) };
        }
        Err(format!("{partition} takes writes on a full disk").into())
    })
    .await
}

/// The node also starts once its reserve files are used up, and another program has their space.
pub(super) async fn check_start_without_reserve(
    cluster: &Cluster,
    node: usize,
) -> Result<(), RunError> {
    cluster.kill(node).await;
    let volume = cluster.volume(node);
    volume.entries_from("reserve").iter().try_for_each(|file| volume.disk.remove_file(file))?;
    volume.fill(0);
    cluster.start(node).await;
    eventually("start", async || cluster.require_serving(node)).await
}

/// Writes ever smaller records to a partition, and offsets of it, until none fits any more.
pub(super) async fn use_up_allocated_space(
    session: &Session,
    partition: Partition,
) -> Result<(), RunError> {
    write_until_rejected("records", async |bytes| {
        let batch = batch(BatchOptions::default(), "", bytes, 0);
        try_write(session, partition, &batch).await.map(drop)
    })
    .await?;
    write_until_rejected("offsets", async |bytes| commit_offset(session, partition, bytes).await)
        .await
}

async fn write_until_rejected(
    what: &str,
    write: impl AsyncFn(usize) -> Result<(), RunError>,
) -> Result<(), RunError> {
    let mut total = 0;
    for bytes in FILLER_BYTES {
        while write(bytes).await.is_ok() {
            total += bytes.max(1);
            if total >= MAX_FILLER_BYTES {
                return Err(format!("reserve: a full disk takes {total} bytes of {what}").into());
            }
        }
    }
    Ok(())
}

async fn commit_offset(session: &Session, of: Partition, bytes: usize) -> Result<(), RunError> {
    let partitions = vec![OffsetCommitRequestPartition {
        partition_index: PartitionIndex(of.index),
        committed_metadata: Some(".".repeat(bytes).into()),
        ..Default::default()
    }];
    let topic =
        OffsetCommitRequestTopic { name: of.topic.into(), partitions, ..Default::default() };
    let request =
        OffsetCommitRequest { group_id: GROUP.into(), topics: vec![topic], ..Default::default() };
    let (_, coordinator) = session.admin.client().coordinator(GROUP).await?;
    let response = coordinator.submit(&request, 9)?.wait().await?;
    let code = response.topics[0].partitions[0].error_code;
    if code.is_none() { Ok(()) } else { Err(code.to_string().into()) }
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
