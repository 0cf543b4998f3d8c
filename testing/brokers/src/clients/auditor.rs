//! Auditors consume the committed copies: one from the leaders through the client library, the
//! other from each replica in turn (KIP-392).

use std::collections::BTreeSet;

use milena_client::client::Client;
use milena_client::consumer::Isolation;
use milena_client::error::ClientError;
use milena_protocol::api::fetch::{
    FetchAbortedTransaction, FetchPartition, FetchPartitionResponse, FetchRequest, FetchTopic,
};
use milena_protocol::ids::{NodeId, Offset, PartitionIndex, ProducerId, Uuid};
use milena_protocol::record::Batch;
use milena_protocol::record::control::ControlType;
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;
use tokio::time::sleep;

use super::bootstrap::connect;
use super::records::{MAX_EMPTY_POLLS, read_topic};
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
        for response in responses {
            let partition = response.partition_index.0;
            let Some(next) = next.get_mut(partition as usize) else { continue };
            let displayed = visible_records(&response, *next, isolation)?;
            is_silent &= response.error_code.is_none() && displayed.next == *next;
            *next = displayed.next;
            for (offset, value) in displayed.records {
                history.audited(AT_REPLICAS, partition, offset, value);
            }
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
    let request = FetchRequest {
        max_wait_ms: MAX_WAIT_MS,
        min_bytes: 1,
        isolation_level: isolation.number(),
        topics: vec![FetchTopic { topic: COPIES.into(), topic_id, partitions }],
        ..FetchRequest::default()
    };
    let response = client.broker(node).await?.ask(&request).await?;
    Ok(response.responses.into_iter().flat_map(|topic| topic.partitions).collect())
}

/// The records of one partition in a fetch response that are visible to a consumer.
struct VisibleRecords {
    /// Offsets and values.
    records: Vec<(i64, Vec<u8>)>,
    /// The next offset to fetch.
    next: i64,
}

/// Filters out the transactions that the response lists as aborted, as any consumer does.
fn visible_records(
    response: &FetchPartitionResponse,
    from: i64,
    isolation: Isolation,
) -> Result<VisibleRecords, Box<dyn std::error::Error>> {
    let mut displayed = VisibleRecords { records: Vec::new(), next: from };
    let Some(bytes) = &response.records else { return Ok(displayed) };
    let mut ahead = response.aborted_transactions.clone().unwrap_or_default();
    if isolation == Isolation::ReadUncommitted {
        ahead.clear();
    }
    let mut aborted = BTreeSet::new();
    for batch in Batches::new(&bytes.0) {
        let has_begun = |one: &mut FetchAbortedTransaction| one.first_offset <= batch.last_offset();
        aborted.extend(ahead.extract_if(.., has_begun).map(|one| one.producer_id));
        displayed.next = batch.next_offset().0;
        if !is_left_out(&batch, &mut aborted) {
            for record in Records::new(batch.records_bytes(), batch.record_count()) {
                let record = record?;
                let offset = batch.base_offset().0 + i64::from(record.offset_delta);
                if offset >= from {
                    displayed.records.push((offset, record.value.unwrap_or_default().to_vec()));
                }
            }
        }
    }
    Ok(displayed)
}

fn is_left_out(batch: &Batch<'_>, aborted: &mut BTreeSet<ProducerId>) -> bool {
    let attributes = batch.attributes();
    if !attributes.is_control() {
        return attributes.is_transactional() && aborted.contains(&batch.producer_id());
    }
    let marker = Records::new(batch.records_bytes(), batch.record_count()).next();
    let key = marker.and_then(Result::ok).and_then(|record| record.key);
    if key.and_then(ControlType::from_key) == Some(ControlType::Abort) {
        aborted.remove(&batch.producer_id());
    }
    true
}
