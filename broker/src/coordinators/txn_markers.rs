//! Writes transaction markers: directly to the partitions that this broker leads, and through
//! WriteTxnMarkers requests to the others.
//!
//! Each marker's outcome is reported to the coordinator as soon as it is known, and the coordinator
//! decides whether to retry. When a partition's leader changes, its marker is reported as failed
//! immediately instead of waiting for an unresponsive leader.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::coordinator::ProducerIdentity;
use milena_cluster::metadata::image::MetadataImage;
use milena_coordinators::group::GroupCoordinator;
use milena_coordinators::transaction::{
    self, MarkerOutcome, MarkerReport, TransactionMarkers, TransactionRequest,
};
use milena_protocol::api::write_txn_markers::{
    WriteTxnMarkersMarker, WriteTxnMarkersTopic, WriteTxnMarkersTopicResult,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId};
use milena_protocol::partition::TopicPartition;
use milena_replication::peers::{BatchingClient, MissingResponse};
use milena_replication::replicas::ReplicaManager;
use milena_replication::replicas::error_codes::produce_code;
use milena_replication::replicas::partition::{
    AppendReceipt, NotAcknowledged, Partition, ProduceError, TxnMarker,
};
use milena_runtime::metadata::MetadataCache;
use milena_runtime::request::tracer::Tracer;
use milena_runtime::system::tasks;
use milena_runtime::telemetry::names::PartitionName;
use milena_runtime::telemetry::otlp::span::SpanKind;
use milena_runtime::telemetry::otlp::stages;
use tokio::time::{Instant, timeout_at};

use super::shard::CoordinatorShard;
use super::shards::CoordinatorShards;
use super::txn_marker_batch::TxnMarkerBatch;

/// The topic of the group coordinators.
const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// How long a marker may wait to be committed before it counts as failed.
pub const MARKER_TIMEOUT: Duration = Duration::from_secs(10);
/// A marker for a disk that has stalled for longer is retried later, because the markers for other
/// disks share its request.
const MAX_DISK_STALL: Duration = Duration::from_millis(200);
/// How long a leader may still read requests from a connection that has broken.
const LATE_REQUESTS: Duration = Duration::from_secs(30);
/// The first transaction version in which a marker has a higher epoch than the producer (KIP-890).
const RAISES_EPOCH: i16 = 2;

type MarkerOutcomes = Vec<(TopicPartition, MarkerOutcome)>;

/// The parts of a broker that write markers.
pub struct MarkerContext {
    pub node_id: NodeId,
    pub metadata: Arc<MetadataCache>,
    pub replicas: Arc<ReplicaManager>,
    pub groups: Arc<CoordinatorShards<GroupCoordinator>>,
    /// The connections to the leaders of other partitions.
    pub leaders: BatchingClient<TxnMarkerBatch>,
    pub tracer: Option<Arc<Tracer>>,
}

/// The markers of one transaction, and the coordinator that receives their outcomes.
struct MarkerWriter {
    context: Arc<MarkerContext>,
    shard: Arc<CoordinatorShard<transaction::TransactionCoordinator>>,
    markers: TransactionMarkers,
}

/// Returns the callback with which transaction coordinators write markers. Each transaction runs in
/// its own task.
pub fn writer(
    context: Arc<MarkerContext>,
) -> impl Fn(Arc<CoordinatorShard<transaction::TransactionCoordinator>>, TransactionMarkers) {
    move |shard, markers| {
        let name = || "write transaction markers".to_owned();
        let span =
            context.tracer.as_ref().and_then(|tracer| tracer.begin(SpanKind::Internal, name));
        tasks::spawn(stages::drive(span, write(context.clone(), shard, markers)));
    }
}

/// Writes the markers of one transaction, and reports the outcome of each.
async fn write(
    context: Arc<MarkerContext>,
    shard: Arc<CoordinatorShard<transaction::TransactionCoordinator>>,
    markers: TransactionMarkers,
) {
    let mut by_leader: BTreeMap<NodeId, BTreeMap<TopicPartition, LeaderEpoch>> = BTreeMap::new();
    let mut outcomes = MarkerOutcomes::new();
    {
        let image = context.metadata.image();
        for at in &markers.partitions {
            match leader_of(&image, at) {
                None => outcomes.push((at.clone(), MarkerOutcome::Gone)),
                Some((NodeId::NONE, _)) => {
                    let code = ErrorCode::LEADER_NOT_AVAILABLE;
                    outcomes.push((at.clone(), MarkerOutcome::Failed(code)));
                }
                Some((leader, epoch)) => {
                    by_leader.entry(leader).or_default().insert(at.clone(), epoch);
                }
            }
        }
    }
    let local = by_leader.remove(&context.node_id);
    let writer = Arc::new(MarkerWriter { context, shard, markers });
    for (leader, partitions) in by_leader {
        let writer = Arc::clone(&writer);
        tasks::spawn(stages::carry(async move {
            let _stage = stages::begin("ask another leader");
            writer.write_remote(leader, partitions).await;
        }));
    }
    writer.report(outcomes);
    if let Some(partitions) = local {
        writer.report(writer.write_local(partitions.into_keys().collect()).await);
    }
}

/// Returns a partition's leader and leader epoch, or `None` if the partition does not exist.
fn leader_of(image: &MetadataImage, at: &TopicPartition) -> Option<(NodeId, LeaderEpoch)> {
    let partition = image.topic(&at.topic)?.partition(at.partition)?;
    Some((partition.leader, partition.leader_epoch))
}

impl MarkerWriter {
    async fn write_local(&self, partitions: Vec<TopicPartition>) -> MarkerOutcomes {
        let deadline = Instant::now() + MARKER_TIMEOUT;
        let mut outcomes = Vec::with_capacity(partitions.len());
        let mut placed = Vec::new();
        let appending = stages::begin("append");
        // All markers are appended first, so that they are replicated and synced together.
        for at in partitions {
            match self.append(&at).await {
                Ok(marker) => placed.push((at, marker)),
                Err(outcome) => outcomes.push((at, outcome)),
            }
        }
        drop(appending);
        begin_syncs(placed.iter().map(|(_, marker)| marker));
        let _stage = stages::begin("wait for replicas");
        for (at, (partition, marker)) in placed {
            outcomes.push((at, committed(&partition, &marker, deadline).await));
        }
        outcomes
    }

    async fn append(
        &self,
        at: &TopicPartition,
    ) -> Result<(Arc<Partition>, AppendReceipt), MarkerOutcome> {
        let topic_id = self.context.metadata.image().topic(&at.topic).map(|topic| topic.id());
        let topic_id = topic_id.ok_or(MarkerOutcome::Gone)?;
        let partition = self.context.replicas.leading(&topic_id, at.partition);
        let partition = partition.map_err(MarkerOutcome::Failed)?;
        let marker = TxnMarker {
            producer: self.markers.producer,
            is_commit: self.markers.is_commit,
            coordinator_epoch: self.markers.attempt.coordinator_epoch,
            is_raised: self.is_raised(),
        };
        let placed = append_marker(&self.context.groups, &partition, marker).await;
        Ok((partition, placed.map_err(MarkerOutcome::Failed)?))
    }

    fn is_raised(&self) -> bool {
        self.markers.transaction_version >= RAISES_EPOCH
    }

    /// Sends markers to the broker that leads their partitions in the given epochs.
    async fn write_remote(
        &self,
        leader: NodeId,
        mut awaited: BTreeMap<TopicPartition, LeaderEpoch>,
    ) {
        let requested = self.request(awaited.keys());
        let mut response = pin!(self.context.leaders.send(leader, requested));
        let response = loop {
            tokio::select! {
                response = &mut response => break response,
                () = self.any_moved(leader, &awaited) => {
                    self.report_moved(leader, &mut awaited);
                }
            }
            if awaited.is_empty() {
                return;
            }
        };
        let failed = |code| move |at| (at, MarkerOutcome::Failed(code));
        let outcomes = match response {
            Ok(results) => awaited.into_keys().map(|at| outcome(&results, at)).collect(),
            Err(missing) => {
                if missing == MissingResponse::NoResponse && !self.is_raised() {
                    self.wait_for_late_markers(leader, &mut awaited).await;
                }
                awaited.into_keys().map(failed(ErrorCode::NETWORK_EXCEPTION)).collect()
            }
        };
        self.report(outcomes);
    }

    /// Waits until the leader cannot write the markers any more. Before transaction version 2 the
    /// producer's next transaction may have the same epoch, and a late marker would end it. No
    /// marker can come once the partition has another leader epoch, or [`LATE_REQUESTS`] have
    /// passed.
    async fn wait_for_late_markers(
        &self,
        leader: NodeId,
        awaited: &mut BTreeMap<TopicPartition, LeaderEpoch>,
    ) {
        let deadline = Instant::now() + LATE_REQUESTS;
        while !awaited.is_empty() {
            if timeout_at(deadline, self.any_moved(leader, awaited)).await.is_err() {
                return;
            }
            self.report_moved(leader, awaited);
        }
    }

    /// Waits until one of the partitions changes its leader or leader epoch, or is deleted.
    async fn any_moved(&self, leader: NodeId, awaited: &BTreeMap<TopicPartition, LeaderEpoch>) {
        let has_moved = |image: &MetadataImage| {
            awaited.iter().any(|(at, epoch)| leader_of(image, at) != Some((leader, *epoch)))
        };
        self.context.metadata.until(has_moved).await;
    }

    /// Reports partitions whose leader or leader epoch has changed, and stops waiting for them:
    /// anything the old leader still appends will be truncated.
    fn report_moved(&self, leader: NodeId, awaited: &mut BTreeMap<TopicPartition, LeaderEpoch>) {
        let image = self.context.metadata.image_owned();
        let mut moved = MarkerOutcomes::new();
        awaited.retain(|at, epoch| {
            let stays = leader_of(&image, at) == Some((leader, *epoch));
            if !stays {
                let code = ErrorCode::NOT_LEADER_OR_FOLLOWER;
                moved.push((at.clone(), MarkerOutcome::Failed(code)));
            }
            stays
        });
        self.report(moved);
    }

    fn request<'a>(
        &self,
        partitions: impl Iterator<Item = &'a TopicPartition>,
    ) -> WriteTxnMarkersMarker {
        let mut topics: Vec<WriteTxnMarkersTopic> = Vec::new();
        // The partitions are sorted by topic.
        for at in partitions {
            match topics.last_mut().filter(|topic| topic.name == at.topic) {
                Some(topic) => topic.partition_indexes.push(at.partition),
                None => topics.push(WriteTxnMarkersTopic {
                    name: at.topic.clone(),
                    partition_indexes: vec![at.partition],
                }),
            }
        }
        WriteTxnMarkersMarker {
            producer_id: self.markers.producer.id,
            producer_epoch: self.markers.producer.epoch,
            transaction_result: self.markers.is_commit,
            topics,
            coordinator_epoch: self.markers.attempt.coordinator_epoch.0,
            transaction_version: i8::try_from(self.markers.transaction_version).unwrap_or(i8::MAX),
        }
    }

    fn report(&self, outcomes: MarkerOutcomes) {
        if outcomes.is_empty() {
            return;
        }
        let id = &self.markers.transactional_id;
        for (at, outcome) in &outcomes {
            if let MarkerOutcome::Failed(code) = outcome {
                let partition = PartitionName(&at.topic, at.partition);
                debug!(
                    transactional_id = %id, %partition, %code, "cannot write a transaction marker"
                );
            }
        }
        let attempt = self.markers.attempt;
        let report = MarkerReport { transactional_id: id.clone(), attempt, outcomes };
        if let Err(code) = self.shard.notify(TransactionRequest::Report(report)) {
            // The next coordinator of this partition writes the markers again.
            let partition = self.shard.partition();
            debug!(
                %partition, %code,
                "the coordinator did not accept the result of writing transaction markers"
            );
        }
    }
}

/// Extracts a marker's outcome from the leader's response.
fn outcome(
    results: &[WriteTxnMarkersTopicResult],
    at: TopicPartition,
) -> (TopicPartition, MarkerOutcome) {
    let topics = results.iter().filter(|topic| topic.name == at.topic);
    let mut partitions = topics.flat_map(|topic| &topic.partitions);
    let found = partitions.find(|found| found.partition_index == at.partition);
    let outcome = match found.map(|found| found.error_code) {
        Some(ErrorCode::NONE) => MarkerOutcome::Written,
        // The next attempt checks in the metadata whether the partition still exists.
        Some(code) => MarkerOutcome::Failed(code),
        None => MarkerOutcome::Failed(ErrorCode::UNKNOWN_SERVER_ERROR),
    };
    (at, outcome)
}

/// Appends a marker to a partition that this broker leads. For `__consumer_offsets` the group
/// coordinator appends it, because it commits or discards the transaction's offsets.
///
/// # Errors
/// The error code to return for the partition.
pub async fn append_marker(
    groups: &CoordinatorShards<GroupCoordinator>,
    partition: &Arc<Partition>,
    marker: TxnMarker,
) -> Result<AppendReceipt, ErrorCode> {
    let append = |partition: &Partition| partition.append_marker(marker, groups.stamp());
    append_marker_with(groups, partition, (marker.producer, marker.is_commit), append).await
}

/// As [`append_marker`], for a marker that `append` appends.
pub(super) async fn append_marker_with(
    groups: &CoordinatorShards<GroupCoordinator>,
    partition: &Arc<Partition>,
    (producer, is_commit): (ProducerIdentity, bool),
    append: impl FnOnce(&Partition) -> Result<AppendReceipt, ProduceError>,
) -> Result<AppendReceipt, ErrorCode> {
    partition.wait_for_disk(Partition::must_wait, || MAX_DISK_STALL).await?;
    if *partition.topic() != *OFFSETS_TOPIC {
        return append(partition).map_err(|error| produce_code(&error));
    }
    let decided = match groups.of_partition(partition.index()).await {
        Ok(groups) => groups.decide(producer, is_commit, append),
        Err(code) => Err(ProduceError::Rejected(code)),
    };
    decided.map_err(|error| match produce_code(&error) {
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::NOT_COORDINATOR => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        code => code,
    })
}

/// Starts the syncs that markers need. [`committed`] would start each only after the one before.
pub fn begin_syncs<'a>(markers: impl Iterator<Item = &'a (Arc<Partition>, AppendReceipt)>) {
    for (partition, placed) in markers.filter(|(_, placed)| placed.acknowledgement.must_flush) {
        partition.begin_sync(placed.acknowledgement.end);
    }
}

/// Waits until all in-sync replicas have a marker, and returns its outcome.
pub async fn committed(
    partition: &Arc<Partition>,
    placed: &AppendReceipt,
    deadline: Instant,
) -> MarkerOutcome {
    let acknowledged = partition.acknowledged(placed.acknowledgement);
    match timeout_at(deadline, acknowledged).await {
        Ok(Ok(())) => MarkerOutcome::Written,
        Ok(Err(NotAcknowledged::Storage(_))) => {
            MarkerOutcome::Failed(ErrorCode::KAFKA_STORAGE_ERROR)
        }
        Ok(Err(NotAcknowledged::Rejected(code))) => MarkerOutcome::Failed(code),
        Err(_) => MarkerOutcome::Failed(ErrorCode::REQUEST_TIMED_OUT),
    }
}
