//! Requests for a partition in which an append waits for the disk.

use std::sync::{Arc, mpsc};
use std::thread;

use futures_util::FutureExt as _;
use milena_protocol::api::write_txn_markers::{
    WriteTxnMarkersMarker, WriteTxnMarkersRequest, WriteTxnMarkersTopic,
};
use milena_protocol::record::Compression;
use milena_replication::replicas::partition::Partition;
use milena_runtime::limits::memory_budget::MemoryReservation;
use milena_runtime::system::thread_work::{self, Work};

use super::*;
use crate::coordinators::txn_markers::MARKER_TIMEOUT;
use crate::handlers::write_txn_markers;

const POLL_PAUSE: Duration = Duration::from_millis(1);

/// Blocks an append on another thread. Returns the function that ends it.
fn block(partition: &Arc<Partition>) -> impl FnOnce() + use<> {
    let ((release, released), held) = (mpsc::channel::<()>(), Arc::clone(partition));
    let hang = move || _ = released.recv_timeout(TIMEOUT);
    let holder = thread::spawn(move || held.gate().run(|| held.hold_lock(hang)));
    while partition.gate().stalled_for() < Duration::from_millis(50) || !partition.is_blocked() {
        thread::sleep(POLL_PAUSE);
    }
    move || {
        drop(release);
        holder.join().unwrap();
    }
}

fn idempotent_produce(sequence: i32) -> ProduceRequest {
    let mut batch = BatchBuilder::new(BatchOptions {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(0),
        base_sequence: Sequence(sequence),
        ..Default::default()
    });
    batch.append(Timestamp(1), None, Some(b"v"), &[]);
    let records = Some(Records(batch.build().unwrap()));
    let partition_data = vec![ProducePartitionData { index: PARTITION, records }];
    let topic = ProduceTopicData { name: TOPIC.into(), partition_data, ..Default::default() };
    ProduceRequest { acks: 1, topic_data: vec![topic], ..Default::default() }
}

#[tokio::test]
async fn a_produce_waits_for_a_blocked_partition_without_a_thread() {
    let cluster = ReplicationCluster::new(&[]);
    let release = block(&cluster.partition(1));
    let context = context(ApiKey::Produce, 10);
    let outcome = produce::begin(&cluster.broker(1), &context, idempotent_produce(0));
    let mut response = Box::pin(outcome.response());
    assert!(response.as_mut().now_or_never().is_none(), "it has waited on this thread");
    release();
    assert_eq!(produce::first_error(&response.await), ErrorCode::NONE);
    assert_eq!(cluster.ends(1).0, Offset(1));
}

#[tokio::test]
async fn a_large_decompression_waits_for_a_permit() {
    let cluster = ReplicationCluster::new(&[]);
    let (broker, context) = (cluster.broker(1), context(ApiKey::Produce, 10));
    let mut batch =
        BatchBuilder::new(BatchOptions { compression: Compression::Zstd, ..Default::default() });
    batch.append(Timestamp(1), None, Some(vec![0; 3 << 20].as_slice()), &[]);
    let mut request = idempotent_produce(0);
    request.topic_data[0].partition_data[0].records = Some(Records(batch.build().unwrap()));
    let permits = broker.limits.decompressions();
    let all = permits.try_acquire_many(permits.available_permits() as u32).unwrap();
    let mut response = Box::pin(produce::begin(&broker, &context, request).response());
    assert!(response.as_mut().now_or_never().is_none());
    drop(all);
    assert_eq!(produce::first_error(&response.await), ErrorCode::NONE);
}

/// Blocked requests must leave memory for the others, and their rejection must not reorder batches.
#[tokio::test]
async fn a_blocked_produce_is_rejected_when_memory_is_scarce() {
    let cluster = ReplicationCluster::new(&[]);
    let (broker, context) = (cluster.broker(1), context(ApiKey::Produce, 10));
    let budget = broker.limits.requests();
    let mut memory = MemoryReservation::new(budget);
    while !budget.is_scarce() {
        assert!(memory.resize(budget.held_bytes() * 3 / 2 + 1).await);
    }
    let send = async |sequence| {
        let outcome = produce::begin(&broker, &context, idempotent_produce(sequence));
        produce::first_error(&outcome.response().await)
    };
    let release = block(&cluster.partition(1));
    assert_eq!(send(0).await, ErrorCode::KAFKA_STORAGE_ERROR);
    release();
    assert_eq!(send(1).await, ErrorCode::KAFKA_STORAGE_ERROR, "it has overtaken its predecessor");
    assert_eq!([send(0).await, send(1).await], [ErrorCode::NONE; 2]);
}

/// The coordinator has retried it by then, and it would end the producer's next transaction.
#[tokio::test(start_paused = true)]
async fn a_marker_behind_one_that_has_waited_too_long_is_not_appended() {
    let cluster = ReplicationCluster::new(&[]);
    let (partition, runtime) = (cluster.partition(1), tokio::runtime::Handle::current());
    let (holds, is_held) = mpsc::channel();
    let holder = thread::spawn(move || {
        partition.hold_lock(|| {
            holds.send(()).unwrap();
            let waiting = (Work::Wait, partition.lock_number());
            while !thread_work::now().iter().any(|it| (it.work, it.subject) == waiting) {
                thread::sleep(POLL_PAUSE);
            }
            runtime.block_on(tokio::time::advance(MARKER_TIMEOUT));
        });
    });
    is_held.recv().unwrap();
    let topic = WriteTxnMarkersTopic { name: TOPIC.into(), partition_indexes: vec![PARTITION] };
    let marker = |id| WriteTxnMarkersMarker {
        producer_id: ProducerId(id),
        producer_epoch: ProducerEpoch(0),
        topics: vec![topic.clone()],
        ..Default::default()
    };
    let request = WriteTxnMarkersRequest { markers: vec![marker(1), marker(2)] };
    let context = context(ApiKey::WriteTxnMarkers, 1);
    write_txn_markers::handle(cluster.broker(1), context, request).await;
    holder.join().unwrap();
    assert_eq!(cluster.ends(1).0, Offset(1), "the late marker was appended");
}
