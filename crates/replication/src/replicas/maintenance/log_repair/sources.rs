//! Fetches a damaged range from the other replicas of a partition, or from its remote tier.
//!
//! The requests use the debugging replica id (-2), which leaders and followers of every release and
//! of Apache Kafka serve. `milena_storage` decides which batches are accepted.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use milena_client::connection::Connection;
use milena_protocol::api::fetch::{FetchPartition, FetchReplicaState, FetchRequest, FetchTopic};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Offset};
use milena_runtime::system::blocking;
use milena_storage::{DamagedRange, LogMerge, LogRepair, RepairError};

use crate::peers::{BrokerConnector, PeerPurpose};
use crate::replicas::maintenance::context::MaintenanceContext;
use crate::replicas::partition::Partition;

/// The debugging replica id, which may read any replica up to its log end offset.
const DEBUGGING_REPLICA: NodeId = NodeId(-2);
const FETCH_BYTES: i32 = 1 << 20;

/// The result of an attempt to repair a damaged range.
pub(super) enum RepairOutcome {
    /// These offsets are intact again.
    Repaired { offsets: Range<Offset>, source: String },
    /// These offsets were skipped.
    Skipped(Range<Offset>),
    /// The log has changed, and must be inspected again.
    Disturbed,
    /// This node cannot write the repair, for this reason.
    Failed(String),
    /// No replica returned a copy, for these reasons. The `unavailable` ones may have one.
    NoCopy { reasons: String, unavailable: Vec<i32> },
}

/// Why a replica did not complete a repair.
pub(super) enum SourceFailure {
    Unavailable(String),
    NoCopy(String),
    CompactedDifferently,
}

/// Why no source completed a repair.
#[derive(Default)]
struct SourceFailures {
    replicas: BTreeMap<NodeId, SourceFailure>,
    remote: Option<String>,
    merge: Option<&'static str>,
}

/// The other replicas of a partition, during one attempt.
pub(super) struct RepairSources<'a> {
    context: &'a MaintenanceContext,
    partition: &'a Partition,
    connections: BTreeMap<NodeId, Result<Connection, String>>,
}

impl<'a> RepairSources<'a> {
    pub(super) fn new(context: &'a MaintenanceContext, partition: &'a Partition) -> Self {
        Self { context, partition, connections: BTreeMap::new() }
    }

    /// Repairs a range or a prefix of it. Offsets in `skip` are skipped if no replica has them.
    pub(super) async fn repair(
        &mut self,
        range: &DamagedRange,
        skip: Option<Range<Offset>>,
    ) -> RepairOutcome {
        match self.try_repair(range.clone(), skip).await {
            Ok(outcome) => outcome,
            Err(RepairError::Disturbed) => RepairOutcome::Disturbed,
            Err(error) => RepairOutcome::Failed(error.to_string()),
        }
    }

    async fn try_repair(
        &mut self,
        range: DamagedRange,
        skip: Option<Range<Offset>>,
    ) -> Result<RepairOutcome, RepairError> {
        let mut failures = SourceFailures::default();
        let mut repair = match self.patch(&range, &mut failures).await? {
            (repair, Some(source)) => return commit(repair, source).await,
            (repair, None) => repair,
        };
        if repair.is_partial() || failures.compacted_differently().next().is_some() {
            // A rebuild writes files of the same names.
            drop(repair);
            if let Some(outcome) = self.rebuild(&mut failures).await? {
                return Ok(outcome);
            }
            if skip.is_none() {
                return Ok(failures.into_outcome());
            }
            repair = match self.patch(&range, &mut SourceFailures::default()).await? {
                (repair, Some(source)) => return commit(repair, source).await,
                (repair, None) => repair,
            };
        }
        let Some(lost) = skip else { return Ok(failures.into_outcome()) };
        let skipped = self.skip(repair, lost).await?;
        Ok(skipped.map_or_else(|| failures.into_outcome(), RepairOutcome::Skipped))
    }

    /// Skips offsets as another replica has, or else by this one's evidence, and returns them.
    async fn skip(
        &mut self,
        mut repair: LogRepair,
        lost: Range<Offset>,
    ) -> Result<Option<Range<Offset>>, RepairError> {
        let Some(start) = repair.next_offset().filter(|it| lost.contains(it)) else {
            return Ok(None);
        };
        repair.allow_skipped(lost.clone());
        for replica in self.replicas() {
            (repair, _) = self.copy(replica, repair).await?;
            if repair.can_commit() {
                let replaced = on_disk(move || repair.commit()).await?;
                return Ok(Some(start..replaced.end.min(lost.end)));
            }
        }
        on_disk(move || {
            let skipped = repair.skip(&lost)?;
            skipped.map(|offsets| repair.commit().map(|_| offsets)).transpose()
        })
        .await
    }

    /// Collects the batches of one range. Also returns their source if they can be committed.
    async fn patch(
        &mut self,
        range: &DamagedRange,
        failures: &mut SourceFailures,
    ) -> Result<(LogRepair, Option<String>), RepairError> {
        let (reader, range) = (self.partition.reader().clone(), range.clone());
        let mut repair = on_disk(move || {
            let mut repair = LogRepair::begin(&reader, &range)?;
            repair.restore_headers()?;
            Ok(repair)
        })
        .await?;
        if repair.can_commit() {
            return Ok((repair, Some("the same segment".to_owned())));
        }
        for replica in self.replicas() {
            let failure;
            (repair, failure) = self.copy(replica, repair).await?;
            if repair.can_commit() {
                return Ok((repair, Some(format!("broker {replica}"))));
            }
            failures.replicas.extend(failure.map(|failure| (replica, failure)));
        }
        if self.partition.is_tiered() {
            (repair, failures.remote) = self.copy_uploaded(repair).await?;
        }
        let source = repair.can_commit().then(|| "the remote tier".to_owned());
        Ok((repair, source))
    }

    /// Replaces all sealed segments of a compacted log: with a merge of all replicas, or else with
    /// those of one. Returns `None` if neither is possible.
    async fn rebuild(
        &mut self,
        failures: &mut SourceFailures,
    ) -> Result<Option<RepairOutcome>, RepairError> {
        match self.merge().await {
            Err(RepairError::Rejected(reason)) => failures.merge = Some(reason),
            merged => return merged.map(Some),
        }
        for replica in failures.compacted_differently().collect::<Vec<_>>() {
            let reader = self.partition.reader().clone();
            let rebuild = on_disk(move || LogRepair::rebuild(&reader)).await?;
            match self.copy(replica, rebuild).await? {
                (_, Some(failure)) => failures.replicas.insert(replica, failure),
                (rebuild, None) => {
                    return commit(rebuild, format!("broker {replica}")).await.map(Some);
                }
            };
        }
        Ok(None)
    }

    async fn merge(&mut self) -> Result<RepairOutcome, RepairError> {
        let (reader, replicas) = (self.partition.reader().clone(), self.replicas());
        let count = replicas.len();
        let mut merge = on_disk(move || LogMerge::begin(&reader, count)).await?;
        loop {
            let next;
            (next, merge) = on_disk(move || Ok((merge.next_fetch()?, merge))).await?;
            let Some((index, offset)) = next else { break };
            let records = match replicas.get(index) {
                Some(replica) => self.fetch(*replica, offset).await.unwrap_or_default(),
                None => Bytes::new(),
            };
            merge = on_disk(move || {
                merge.accept(index, &records);
                Ok(merge)
            })
            .await?;
        }
        let offsets = on_disk(move || merge.commit()).await?;
        Ok(RepairOutcome::Repaired { offsets, source: "all replicas".to_owned() })
    }

    /// Returns the other replicas, in-sync replicas first.
    pub(super) fn replicas(&self) -> Vec<NodeId> {
        let image = self.context.replicas.image();
        let Some(partition) = image.partition(self.partition.topic_id(), self.partition.index())
        else {
            return Vec::new();
        };
        let others = partition.replicas.iter().filter(|id| **id != self.context.node_id);
        let mut others: Vec<NodeId> = others.copied().collect();
        others.sort_by_key(|id| !partition.isr.contains(id));
        others
    }

    /// Adds batches of one replica to a repair, until it is complete or the replica fails.
    async fn copy(
        &mut self,
        replica: NodeId,
        mut repair: LogRepair,
    ) -> Result<(LogRepair, Option<SourceFailure>), RepairError> {
        while let Some(offset) = repair.next_offset().filter(|_| !repair.is_segment_full()) {
            let records = match self.fetch(replica, offset).await {
                Ok(records) => records,
                Err(failure) => return Ok((repair, Some(failure))),
            };
            let accepted;
            (accepted, repair) = on_disk(move || Ok((repair.accept(&records), repair))).await?;
            let failure = match accepted {
                Ok(()) => continue,
                Err(RepairError::Rejected(reason)) => SourceFailure::NoCopy(reason.to_owned()),
                Err(RepairError::CompactedDifferently) => SourceFailure::CompactedDifferently,
                Err(error) => return Err(error),
            };
            return Ok((repair, Some(failure)));
        }
        Ok((repair, None))
    }

    /// Adds uploaded batches to a repair. Also returns why they did not complete it.
    async fn copy_uploaded(
        &self,
        mut repair: LogRepair,
    ) -> Result<(LogRepair, Option<String>), RepairError> {
        while let Some(offset) = repair.next_offset().filter(|_| !repair.is_segment_full()) {
            let records = match self.context.uploaded.read_uploaded(self.partition, offset).await {
                Ok(Some(records)) => records,
                Ok(None) => return Ok((repair, Some("it does not have these offsets".to_owned()))),
                Err(reason) => return Ok((repair, Some(reason))),
            };
            let accepted;
            (accepted, repair) = on_disk(move || Ok((repair.accept(&records), repair))).await?;
            match accepted {
                Ok(()) => {}
                Err(error @ (RepairError::Rejected(_) | RepairError::CompactedDifferently)) => {
                    return Ok((repair, Some(error.to_string())));
                }
                Err(error) => return Err(error),
            }
        }
        Ok((repair, None))
    }

    pub(super) async fn fetch(
        &mut self,
        replica: NodeId,
        offset: Offset,
    ) -> Result<Bytes, SourceFailure> {
        let connection = match self.connections.remove(&replica) {
            Some(connection) => connection,
            None => self.dial(replica).await,
        };
        let (response, connection) = match connection {
            Ok(connection) => match connection.ask(&self.request(offset)).await {
                Ok(response) => (Ok(response), Ok(connection)),
                Err(error) => (Err(error.to_string()), Err(error.to_string())),
            },
            Err(error) => (Err(error.clone()), Err(error)),
        };
        self.connections.insert(replica, connection);
        let response = response.map_err(SourceFailure::Unavailable)?;
        let found = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let found = found.ok_or_else(|| SourceFailure::Unavailable("empty response".to_owned()))?;
        let no_copy = |reason: &str| Err(SourceFailure::NoCopy(reason.to_owned()));
        match found.error_code {
            ErrorCode::NONE => Ok(found.records.map(|records| records.0).unwrap_or_default()),
            ErrorCode::OFFSET_OUT_OF_RANGE => no_copy("it does not have these offsets"),
            // An offline replica responds without its offsets.
            ErrorCode::KAFKA_STORAGE_ERROR if found.log_start_offset >= Offset::ZERO => {
                no_copy("its copy is damaged too")
            }
            ErrorCode::CORRUPT_MESSAGE => no_copy("its copy is damaged too"),
            code => Err(SourceFailure::Unavailable(code.to_string())),
        }
    }

    async fn dial(&self, replica: NodeId) -> Result<Connection, String> {
        let (config, metadata) = (&self.context.config, &self.context.metadata);
        if !metadata.image().is_live(replica) {
            return Err("it is down".to_owned());
        }
        let connector = BrokerConnector::new(PeerPurpose::Repair, config, Arc::clone(metadata));
        connector.dial(replica).await.map_err(|error| error.to_string())
    }

    fn request(&self, fetch_offset: Offset) -> FetchRequest {
        let partition = FetchPartition {
            partition: self.partition.index(),
            fetch_offset,
            partition_max_bytes: FETCH_BYTES,
            ..Default::default()
        };
        FetchRequest {
            replica_id: DEBUGGING_REPLICA,
            replica_state: FetchReplicaState {
                replica_id: DEBUGGING_REPLICA,
                ..Default::default()
            },
            max_bytes: FETCH_BYTES,
            session_epoch: -1,
            topics: vec![FetchTopic {
                topic: self.partition.topic().clone(),
                topic_id: self.partition.topic_id(),
                partitions: vec![partition],
            }],
            ..Default::default()
        }
    }
}

impl SourceFailures {
    fn compacted_differently(&self) -> impl Iterator<Item = NodeId> {
        let differs =
            |failure: &SourceFailure| matches!(failure, SourceFailure::CompactedDifferently);
        self.replicas.iter().filter(move |(_, failure)| differs(failure)).map(|(id, _)| *id)
    }

    fn into_outcome(self) -> RepairOutcome {
        let (mut reasons, mut unavailable) = (Vec::new(), Vec::new());
        for (replica, failure) in &self.replicas {
            match failure {
                SourceFailure::Unavailable(reason) => {
                    unavailable.push(replica.0);
                    reasons.push(format!("broker {replica} is unavailable ({reason})"));
                }
                SourceFailure::NoCopy(reason) => {
                    reasons.push(format!("broker {replica}: {reason}"))
                }
                SourceFailure::CompactedDifferently => {}
            }
        }
        if self.replicas.is_empty() {
            reasons.push("the partition has no other replica".to_owned());
        }
        reasons.extend(self.remote.map(|reason| format!("the remote tier: {reason}")));
        reasons.extend(self.merge.map(|reason| format!("all replicas together: {reason}")));
        RepairOutcome::NoCopy { reasons: reasons.join("; "), unavailable }
    }
}

async fn commit(repair: LogRepair, source: String) -> Result<RepairOutcome, RepairError> {
    Ok(RepairOutcome::Repaired { offsets: on_disk(move || repair.commit()).await?, source })
}

/// Runs a step of a repair on a thread that may block.
pub(super) async fn on_disk<T: Send + 'static>(
    step: impl FnOnce() -> Result<T, RepairError> + Send + 'static,
) -> Result<T, RepairError> {
    let stopped = RepairError::Rejected("the repair was interrupted");
    blocking::spawn(step).await.unwrap_or(Err(stopped))
}
