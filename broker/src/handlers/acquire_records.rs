//! AcquireRecords (24006), version 0: records of a share group for an HTTP worker.
//!
//! A request that waits acquires nothing, so its sender can wait at several leaders, and give up,
//! without using a delivery attempt.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_coordinators::share::partition::{AcquireMode, AcquireRequest, receipt_holder};
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::api::acquire_records::{
    AcquireRecordsPartition, AcquireRecordsRequest, AcquireRecordsResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};
use milena_runtime::system::entropy::random_u64;
use tokio::time::{Instant, sleep, timeout_at};

use crate::broker::Broker;
use crate::handlers::share_fetch::{acquired_range, record_count};
use crate::handlers::share_proxy;
use crate::services::share::partition::{LiveSharePartition, SEARCH_PAUSE, ShareFetchLimits};
use crate::services::share::wait::ShareWaiterRegistration;

/// The size of the batches in a response, unless the first one is larger.
const MAX_BYTES: usize = 1 << 20;
const MAX_WAIT: Duration = Duration::from_secs(3);
/// How long to wait for a share partition to load, or before a failed one is opened again.
const LOAD_WAIT: Duration = Duration::from_millis(500);
const LOADING: ErrorCode = ErrorCode::COORDINATOR_LOAD_IN_PROGRESS;

/// Serves another node.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: AcquireRecordsRequest,
) -> AcquireRecordsResponse {
    if !broker.allows(&context, AclOperation::ClusterAction, AclResource::Cluster) {
        return empty(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }
    let mut response = execute(&broker, &request).await;
    for partition in &mut response.partitions {
        // A view of a failed file reads as zeros, which would look like compacted records.
        let copy = Bytes::copy_from_slice(&partition.records);
        if !milena_storage::is_intact(&std::mem::replace(&mut partition.records, copy)) {
            return empty(ErrorCode::KAFKA_STORAGE_ERROR);
        }
    }
    response
}

/// Executes an authorized request. The response holds views of the log.
pub async fn execute(
    broker: &Arc<Broker>,
    request: &AcquireRecordsRequest,
) -> AcquireRecordsResponse {
    let (group, topic_id) = (&request.group_id, request.topic_id);
    let image = broker.metadata.image_owned();
    let Some(topic) = image.topic_by_id(topic_id) else {
        return empty(ErrorCode::UNKNOWN_TOPIC_ID);
    };
    let count = topic.partitions().len();
    let _member = match share_proxy::join(broker, group, (topic_id, count)).await {
        Ok(member) => member,
        Err((code, error_message)) => {
            return AcquireRecordsResponse { error_message, ..empty(code) };
        }
    };
    let deadline = Instant::now() + LOAD_WAIT;
    loop {
        let mut settled = pin!(broker.share.partitions.settled());
        settled.as_mut().enable();
        let (mut live, mut error_code) = (Vec::new(), ErrorCode::NONE);
        for (partition, _) in topic.partitions().filter(|(_, it)| it.leader == broker.node_id) {
            let key = SharePartitionKey { group: group.clone(), topic_id, partition };
            let led = broker.replicas.leading(&topic_id, partition);
            match led.and_then(|led| broker.share.partitions.open(&key, &led)?.ok_or(LOADING)) {
                Ok(opened) => live.push(opened),
                Err(code) => error_code = code,
            }
        }
        if request.max_records <= 0 {
            let mut waiting = ShareWaiterRegistration::default();
            waiting.join(&live);
            if !live.iter().any(|live| live.has_records()) {
                tokio::select! {
                    () = waiting.moved() => {}
                    () = settled, if error_code == LOADING => {}
                    () = broker.metadata.until(|next| next.offset() != image.offset()) => {}
                    () = sleep(if error_code.is_none() { MAX_WAIT } else { LOAD_WAIT }) => {}
                }
            }
            return AcquireRecordsResponse::default();
        }
        let response = acquire(&live, request, error_code).await;
        // A due record may lie behind many that are not.
        if response.partitions.is_empty() && live.iter().any(|live| live.is_searching()) {
            if Instant::now() >= deadline {
                return empty(LOADING);
            }
            sleep(SEARCH_PAUSE).await;
            continue;
        }
        if response.error_code != LOADING || timeout_at(deadline, settled).await.is_err() {
            return response;
        }
    }
}

/// Acquires from a random partition on, so that a backlog in one does not starve the others.
async fn acquire(
    live: &[Arc<LiveSharePartition>],
    request: &AcquireRecordsRequest,
    mut error_code: ErrorCode,
) -> AcquireRecordsResponse {
    let (delivery_id, mut partitions) = (random_u64() as i64, Vec::new());
    let (member, max_records) =
        (receipt_holder(delivery_id, &request.principal), request.max_records.into());
    let mut wanted = AcquireRequest { member, has_others: false, max_records };
    let mut limits = ShareFetchLimits {
        max_bytes: MAX_BYTES,
        at_least_one_batch: true,
        batch_size: max_records,
        mode: AcquireMode::RecordLimit,
    };
    let (last, first) = live.split_at(delivery_id as usize % live.len().max(1));
    for live in first.iter().chain(last) {
        match live.acquire(&wanted, limits).await {
            Err(code) => error_code = code,
            // The pause after a failed scan must not look like an empty queue.
            Ok(acquired) if acquired.ranges.is_empty() => {
                error_code =
                    live.scan_error().map_or(error_code, |_| ErrorCode::KAFKA_STORAGE_ERROR);
            }
            Ok(acquired) => {
                wanted.max_records -= acquired.ranges.iter().map(record_count).sum::<i64>();
                limits.max_bytes = limits.max_bytes.saturating_sub(acquired.records.len());
                limits.at_least_one_batch = false;
                partitions.push(AcquireRecordsPartition {
                    partition_index: live.key().partition,
                    ranges: acquired.ranges.iter().map(acquired_range).collect(),
                    records: acquired.records,
                });
            }
        }
        if wanted.max_records <= 0 || limits.max_bytes == 0 {
            break;
        }
    }
    match partitions.is_empty() {
        true => empty(error_code),
        false => AcquireRecordsResponse { delivery_id, partitions, ..empty(ErrorCode::NONE) },
    }
}

/// A response without records.
pub fn empty(error_code: ErrorCode) -> AcquireRecordsResponse {
    AcquireRecordsResponse { error_code, error_message: None, ..Default::default() }
}
