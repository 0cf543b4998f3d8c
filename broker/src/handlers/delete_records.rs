//! DeleteRecords (21), versions 0–2: moves a partition's log start offset forward (KIP-107).
//!
//! Offset −1 means the high watermark. Compact-only topics reject the request. The response is sent
//! once all live replicas have advanced their log start offset too. Records whose removal can be
//! undone are uploaded first, and stay if that times out.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_protocol::api::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsRequest,
    DeleteRecordsResponse, DeleteRecordsTopic, DeleteRecordsTopicResult,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Uuid};
use milena_replication::replicas::error_codes::storage_code;
use milena_replication::replicas::partition::Partition;
use milena_replication::replicas::partition::deletion::DeleteRecordsError;
use milena_runtime::request::RequestContext;
use milena_runtime::security::audit::{self, AuditedChange};
use milena_runtime::security::{AclOperation, AclResourceType};
use tokio::time::Instant;

use crate::broker::Broker;
use crate::request_steps::resolve::{self, TopicKey};
use crate::services::backup::removals::{await_upload, lacks_upload, upload_wait};

pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let deadline = Instant::now() + timeout;
    let (mut response, deleted) = delete_all(&broker, &context, request).await;
    let results = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for (result, partition) in results.zip(deleted) {
        let Some(partition) = partition else { continue };
        let everywhere = partition.deleted_everywhere(result.low_watermark);
        let everywhere = tokio::time::timeout_at(deadline, everywhere).await;
        match everywhere.unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT)) {
            Ok(low_watermark) => result.low_watermark = low_watermark,
            Err(code) => {
                result.error_code = code;
                result.low_watermark = Offset::NONE;
            }
        }
    }
    response
}

async fn delete_all(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: DeleteRecordsRequest,
) -> (DeleteRecordsResponse, Vec<Option<Arc<Partition>>>) {
    let deadline = Instant::now() + upload_wait(request.timeout_ms);
    // All uploads start before the first is awaited.
    let trims = Vec::from_iter(request.topics.iter().map(|topic| prepare(broker, context, topic)));
    let trims = trims.into_iter().flatten().collect();
    let mut deleted = delete(broker, context, trims, deadline).await.into_iter();
    let mut partitions = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut results = Vec::with_capacity(topic.partitions.len());
        for (requested, trim) in topic.partitions.iter().zip(&mut deleted) {
            let (partition, low_watermark, error_code) = match trim {
                Ok((partition, start)) => (Some(partition), start, ErrorCode::NONE),
                Err(code) => (None, Offset::NONE, code),
            };
            partitions.push(partition);
            let partition_index = requested.partition_index;
            results.push(DeleteRecordsPartitionResult {
                partition_index,
                low_watermark,
                error_code,
            });
        }
        topics.push(DeleteRecordsTopicResult { partitions: results, name: topic.name });
    }
    (DeleteRecordsResponse { topics, ..Default::default() }, partitions)
}

/// A partition that this broker leads, and the offset before which its records are deleted.
type Trim = Result<(Arc<Partition>, Offset), ErrorCode>;

/// Checks the partitions of a topic, and starts its upload if one of them needs that.
fn prepare(broker: &Broker, context: &RequestContext, requested: &DeleteRecordsTopic) -> Vec<Trim> {
    let topic =
        resolve::topic(broker, context, AclOperation::Delete, TopicKey::Name(&requested.name));
    let topic_id = requested.topic_id;
    let check = |requested: &DeleteRecordsPartition| {
        let topic = topic.as_ref().map_err(|code| *code)?;
        if topic_id != Uuid::ZERO && topic_id != topic.id {
            return Err(ErrorCode::INCONSISTENT_TOPIC_ID);
        }
        if topic.is_internal {
            return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
        }
        let partition = broker.replicas.leading(&topic.id, requested.partition_index)?;
        if partition.is_mirror() {
            return Err(ErrorCode::POLICY_VIOLATION);
        }
        let offset = match requested.offset {
            Offset::NONE => partition.reader().offsets().high_watermark,
            offset => offset,
        };
        Ok((partition, offset))
    };
    let trims = Vec::from_iter(requested.partitions.iter().map(check));
    if trims.iter().flatten().any(|(partition, end)| lacks_upload(broker, partition, *end)) {
        broker.tiering.begin_flush(Some(&requested.name));
    }
    trims
}

/// Returns the new start of each partition. Those of a data directory are stored together.
async fn delete(
    broker: &Arc<Broker>,
    context: &RequestContext,
    mut trims: Vec<Trim>,
    deadline: Instant,
) -> Vec<Trim> {
    let mut directories = BTreeMap::<_, (Vec<usize>, Vec<_>)>::new();
    for (index, trim) in trims.iter_mut().enumerate() {
        let Ok((partition, offset)) = trim.clone() else { continue };
        if !await_upload(broker, &partition, offset, deadline).await {
            *trim = Err(ErrorCode::REQUEST_TIMED_OUT);
            continue;
        }
        // This stays only if the task is lost, when the broker stops.
        *trim = Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        let (indexes, together) = directories.entry(partition.directory_id()).or_default();
        indexes.push(index);
        together.push((partition, offset));
    }
    // The new starts are written to disk, and audited even if the client disconnects.
    let tasks = Vec::from_iter(directories.into_iter().map(|(directory, (indexes, together))| {
        let (gate, broker, context) =
            (broker.replicas.shared().gate(directory).clone(), Arc::clone(broker), context.clone());
        async move {
            let deleted = gate.spawn(move || delete_together(&broker, &context, together)).await;
            indexes.into_iter().zip(deleted.unwrap_or_default())
        }
    }));
    for (index, deleted) in join_all(tasks).await.into_iter().flatten() {
        trims[index] = deleted;
    }
    trims
}

/// Blocks.
fn delete_together(
    broker: &Broker,
    context: &RequestContext,
    trims: Vec<(Arc<Partition>, Offset)>,
) -> Vec<Trim> {
    let results = Partition::delete_records_together(&trims);
    let audited = trims.into_iter().zip(results).map(|((partition, _), deleted)| {
        let start = deleted.map_err(|error| match error {
            DeleteRecordsError::OutOfRange => ErrorCode::OFFSET_OUT_OF_RANGE,
            DeleteRecordsError::OnlyCompacted => ErrorCode::POLICY_VIOLATION,
            DeleteRecordsError::Storage(error) => storage_code(&error),
        })?;
        audit_deletion(broker, context, partition.topic(), partition.index(), start);
        Ok((partition, start))
    });
    audited.collect()
}

/// Records a partition's new log start offset in the audit log.
pub fn audit_deletion(
    broker: &Broker,
    context: &RequestContext,
    topic: &str,
    index: PartitionIndex,
    before: Offset,
) {
    let resource = audit::resource(AclResourceType::Topic, topic);
    let change = format!("records before offset {before} deleted in partition {index}");
    broker.security.audit.changed(context.origin(), AuditedChange::new(resource, change));
}

/// Records a deletion that another broker may have executed, but has not confirmed.
pub fn audit_attempt(
    broker: &Broker,
    context: &RequestContext,
    topic: &str,
    requested: &DeleteRecordsPartition,
) {
    let DeleteRecordsPartition { partition_index: index, offset } = requested;
    let resource = audit::resource(AclResourceType::Topic, topic);
    let change = format!("records before offset {offset} possibly deleted in partition {index}");
    broker.security.audit.changed(context.origin(), AuditedChange::new(resource, change));
}
