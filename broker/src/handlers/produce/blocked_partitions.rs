//! Holds back a request whose appends would wait for a disk, so that it takes no thread and can
//! still be rejected.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::replica::rejected_batches::NamedPartition;
use milena_protocol::error_code::ErrorCode;
use milena_replication::replicas::error_codes::AppendFault;
use milena_replication::replicas::partition::Partition;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};
use milena_runtime::telemetry::otlp::stages;

use super::batches::{FIRST_BY_ID, PartitionSlot, ProducedBatches};
use crate::broker::Broker;
use crate::request_steps::resolve::{self, TopicKey};

/// Appends that would wait are rejected once their disk has stalled for this long. It is less than
/// the clients' default request timeout, so that they learn the cause and keep their connection.
const MAX_STALL: Duration = Duration::from_secs(25);
/// The same while the memory for requests is scarce, since those for other disks need it too. On a
/// small node that is common, and so are shorter stalls in which the kernel throttles writes.
const MAX_STALL_WITHOUT_MEMORY: Duration = Duration::from_secs(1);

const NOT_RESPONDING: &str = "the partition's disk does not respond: retry, and run \
    `milena cluster health` to find the directory";

/// Whether a request has a batch that must wait.
#[inline]
pub(super) fn any(broker: &Broker, context: &RequestContext, request: &ProducedBatches) -> bool {
    let mut gates = broker.replicas.shared().gates().iter();
    gates.any(|gate| gate.is_stalled() || gate.is_crowded())
        && !find(broker, context, request).is_empty()
}

/// Waits until each batch can be appended, or has been replaced by an error.
pub(super) async fn wait(broker: &Broker, context: &RequestContext, request: &mut ProducedBatches) {
    let _stage = stages::begin("wait for the disk");
    let max_stall = || match broker.limits.requests().is_scarce() {
        true => MAX_STALL_WITHOUT_MEMORY,
        false => MAX_STALL,
    };
    for (at, partition) in find(broker, context, request) {
        if let Err(code) = partition.wait_for_disk(Partition::must_wait, max_stall).await {
            reject(context, request, at, code);
        }
    }
}

/// Returns the batches that must wait, and that the client may write.
#[cold]
fn find(
    broker: &Broker,
    context: &RequestContext,
    request: &ProducedBatches,
) -> Vec<(PartitionSlot, Arc<Partition>)> {
    let mut blocked = Vec::new();
    for (topic_at, topic) in request.topics.iter().enumerate() {
        let key = TopicKey::new(context.version >= FIRST_BY_ID, &topic.name, topic.topic_id);
        let Ok(found) = resolve::existing_topic(broker, key) else { continue };
        // The append audits a denial.
        let (requester, resource) = (&context.peer.requester, AclResource::Topic(&found.name));
        if !broker.security.authorizer.sees(requester, AclOperation::Write, resource) {
            continue;
        }
        for (partition_at, produced) in topic.partitions.iter().enumerate() {
            let partition = broker.replicas.leading(&found.id, produced.index).ok();
            let partition = partition.filter(|it| produced.batch.is_ok() && it.must_wait());
            let at = PartitionSlot { topic: topic_at, partition: partition_at };
            blocked.extend(partition.map(|partition| (at, partition)));
        }
    }
    blocked
}

fn reject(
    context: &RequestContext,
    request: &mut ProducedBatches,
    at: PartitionSlot,
    code: ErrorCode,
) {
    let Some(topic) = request.topics.get_mut(at.topic) else { return };
    let Some(produced) = topic.partitions.get_mut(at.partition) else { return };
    if let Some(sequences) = produced.sequences() {
        let named =
            NamedPartition { topic: &topic.name, topic_id: topic.topic_id, index: produced.index };
        context.peer.rejected_batches.take_error_before(named, sequences);
        context.peer.rejected_batches.note(named, sequences, code);
    }
    produced.batch = Err(Box::new(AppendFault::explained(code, NOT_RESPONDING)));
}
