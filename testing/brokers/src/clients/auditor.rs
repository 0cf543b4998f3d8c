//! Auditors consume the committed copies: one from the leaders through the client library, the
//! other from each replica in turn (KIP-392).

use milena_client::client::Client;
use milena_client::consumer::Isolation;
use milena_client::error::ClientError;
use milena_nemesis::operator::fetch_request;
use milena_protocol::api::fetch::{FetchPartition, FetchPartitionResponse};
use milena_protocol::ids::{NodeId, Offset, PartitionIndex, Uuid};
use tokio::time::sleep;

use super::bootstrap::connect;
use super::records::{MAX_EMPTY_POLLS, read_topic};
use crate::fetched::{next_offset, visible_records};
use crate::history::RunHistory;
use crate::layout::{COPIES, PARTITIONS};
use crate::plan::NODES;
use crate::planted::PlantedBug;
use crate::progress::{REST, RunPhase, RunProgress};

/// The index of the auditor that reads from leaders.
const AT_LEADERS: usize = 0;
/// The index of the auditor that reads from any replica.
const AT_REPLICAS: usize = 1;

/// How long a replica may wait for new records before it responds.
const MAX_WAIT_MS: i32 = 200;
/// The fetch limit per partition, in bytes. It is small so that transactions span several
/// responses.
const MAX_BYTES: i32 = 2_000;

/// Returns the auditor's isolation level: read committed, unless the bug `planted` is active.
fn isolation(bug: Option<PlantedBug>, planted: PlantedBug) -> Isolation {
    if bug == Some(planted) { Isolation::ReadUncommitted } else { Isolation::ReadCommitted }
}

/// Consumes all copies from the leaders.
pub async fn audit_leaders(
    bug: Option<PlantedBug>,
    progress: RunProgress,
    history: RunHistory,
) -> turmoil::Result {
    let isolation = isolation(bug, PlantedBug::UndecidedIsVisible);
    let is_over = || progress.is_all_copied();
    let take = |partition, offset, value| {
        history.audited(AT_LEADERS, partition, offset, value);
        progress.mark_audited(AT_LEADERS, partition, offset + 1);
    };
    read_topic("auditor 0", COPIES, isolation, &progress, &history, is_over, take).await
}

/// Consumes all copies from any replica.
pub async fn audit_replicas(
    bug: Option<PlantedBug>,
    progress: RunProgress,
    history: RunHistory,
) -> turmoil::Result {
    progress.wait_for(RunPhase::Faulty).await;
    let isolation = isolation(bug, PlantedBug::UndecidedAtFollowers);
    let client = connect().await;
    let topic_id = loop {
        match client.topic(COPIES, false).await {
            Ok(topic) => break topic.id,
            Err(_) => sleep(REST).await,
        }
    };
    let mut next = [0; PARTITIONS as usize];
    let (mut node, mut silences) = (0, 0);
    while silences < MAX_EMPTY_POLLS {
        let was_over = progress.is_all_copied();
        node = node % NODES as i32 + 1;
        let Ok(responses) = fetch(&client, NodeId(node), topic_id, next, isolation).await else {
            silences = 0;
            sleep(REST).await;
            continue;
        };
        let mut is_silent = was_over;
        for mut response in responses {
            let partition = response.partition_index.0;
            let Some(next) = next.get_mut(partition as usize) else { continue };
            if isolation == Isolation::ReadUncommitted {
                response.aborted_transactions = None;
            }
            for record in visible_records(&response)?.into_iter().filter(|it| it.offset >= *next) {
                history.audited(AT_REPLICAS, partition, record.offset, record.value);
            }
            let end = next_offset(&response, *next);
            is_silent &= response.error_code.is_none() && end == *next;
            *next = end;
            progress.mark_audited(AT_REPLICAS, partition, *next);
        }
        silences = if is_silent { silences + 1 } else { 0 };
    }
    Ok(())
}

async fn fetch(
    client: &Client,
    node: NodeId,
    topic_id: Uuid,
    next: [i64; PARTITIONS as usize],
    isolation: Isolation,
) -> Result<Vec<FetchPartitionResponse>, ClientError> {
    let partition = |(index, offset)| FetchPartition {
        partition: PartitionIndex(index),
        fetch_offset: Offset(offset),
        partition_max_bytes: MAX_BYTES,
        ..FetchPartition::default()
    };
    let partitions = (0..).zip(next).map(partition).collect();
    let request = fetch_request((COPIES, topic_id), partitions, isolation, MAX_WAIT_MS);
    let response = client.broker(node).await?.ask(&request).await?;
    Ok(response.responses.into_iter().flat_map(|topic| topic.partitions).collect())
}
