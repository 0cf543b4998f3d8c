//! Reads and writes the states of share partitions, which the share coordinators keep.
//!
//! A local coordinator is called directly, and a remote one through batched requests. While a
//! coordinator moves or loads, the call waits, and retries as soon as the metadata names the new
//! one.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::finished_ranges::FinishedRanges;
use milena_coordinators::share::coordinator::{
    ShareCoordinator, ShareStateApi, ShareStateOperation, ShareStateRequest, ShareStateStart,
};
use milena_coordinators::share::state::{
    SharePartitionKey, ShareState, ShareStateChange, ShareStateSummary,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};
use milena_replication::peers::BatchingClient;
use milena_runtime::config::Config;
use milena_runtime::metadata::MetadataCache;
use milena_runtime::system::retries::failover_backoff;
use tokio::time::{Instant, timeout, timeout_at};

use super::state_clients::{ShareStateBatch, ShareStateClients};
use crate::coordinators::{CoordinatorShards, GrowthLimits};

/// How long a call waits for a coordinator: longer than it takes to fence a stopped broker, and
/// shorter than clients' request timeout.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The limit in bytes that omits no finished ranges.
pub const ALL_RANGES: i32 = i32::MAX;

#[derive(Debug)]
pub struct SharePersister {
    node: NodeId,
    metadata: Arc<MetadataCache>,
    coordinators: Arc<CoordinatorShards<ShareCoordinator>>,
    clients: ShareStateClients,
}

impl SharePersister {
    /// Creates a persister for the coordinators that the metadata names.
    pub fn new(
        node: NodeId,
        config: &Config,
        metadata: &Arc<MetadataCache>,
        coordinators: Arc<CoordinatorShards<ShareCoordinator>>,
    ) -> Self {
        let clients = ShareStateClients::new(config, metadata);
        Self { node, metadata: Arc::clone(metadata), coordinators, clients }
    }

    /// The limits that stored states share with loaded share partitions.
    pub(super) fn growth(&self) -> &GrowthLimits {
        self.coordinators.growth()
    }

    /// Reads a share partition's state for its leader. Requests from older leaders are rejected
    /// from then on.
    ///
    /// # Errors
    /// INVALID_REQUEST if there is no state, FENCED_LEADER_EPOCH if a newer leader has read or
    /// written it, UNKNOWN_TOPIC_OR_PARTITION if the topic is deleted, COORDINATOR_NOT_AVAILABLE if
    /// no coordinator responds within 20 seconds.
    pub async fn read(
        &self,
        key: &SharePartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> Result<ShareState, ErrorCode> {
        let state = self.call_coordinator(&self.clients.read, key, leader_epoch).await?;
        Ok(ShareState { leader_epoch, ..state })
    }

    /// Writes a change to a share partition's state, and returns once it is committed. After an
    /// error it may still have been written; it is safe to retry.
    ///
    /// # Errors
    /// As [`SharePersister::read`], and FENCED_STATE_EPOCH if the state was reset since.
    pub async fn write(
        &self,
        key: &SharePartitionKey,
        change: ShareStateChange,
    ) -> Result<(), ErrorCode> {
        self.call_coordinator(&self.clients.write, key, change).await
    }

    /// Creates the state of a share partition, or resets it. `state_epoch` is the group's epoch.
    /// Without `start` the partition's leader decides where the group starts, and a state that has
    /// this epoch already stays as it is.
    ///
    /// # Errors
    /// FENCED_STATE_EPOCH if the state has a higher epoch, else as [`SharePersister::read`].
    pub async fn initialize(
        &self,
        key: &SharePartitionKey,
        state_epoch: i32,
        start: Option<Offset>,
    ) -> Result<(), ErrorCode> {
        let start = ShareStateStart { state_epoch, start };
        self.call_coordinator(&self.clients.initialize, key, start).await
    }

    /// Reads a state summary for administrators. `leader_epoch` is the partition's epoch in the
    /// metadata. A missing state has no `start` and is not an error.
    pub async fn summary(
        &self,
        key: &SharePartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> Result<ShareStateSummary, ErrorCode> {
        Ok(self.read_head(key, leader_epoch).await?.summary())
    }

    /// As [`Self::summary`], with the losses.
    pub(super) async fn read_head(
        &self,
        key: &SharePartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> Result<ShareState, ErrorCode> {
        self.call_coordinator(&self.clients.summary, key, (leader_epoch, 0)).await
    }

    /// Reads the start offset and the finished ranges, or only their digest if they exceed
    /// `max_bytes`. A coordinator of Apache Kafka returns neither.
    pub async fn read_finished(
        &self,
        key: &SharePartitionKey,
        max_bytes: i32,
    ) -> Result<ShareState, ErrorCode> {
        self.call_coordinator(&self.clients.summary, key, (LeaderEpoch::NONE, max_bytes)).await
    }

    /// If there are ranges, adds those that a state lacks, and raises its start offset. The log
    /// must hold their records on disk. It can be repeated after an error.
    ///
    /// # Errors
    /// As [`SharePersister::write`].
    pub async fn add_finished(
        &self,
        key: &SharePartitionKey,
        leader_epoch: LeaderEpoch,
        start: Offset,
        ranges: &FinishedRanges,
    ) -> Result<(), ErrorCode> {
        if ranges.packed.is_empty() {
            return Ok(());
        }
        let mut own = self.read_finished(key, ALL_RANGES).await?;
        let missing = ranges.missing_in(start, &own.finished.take().unwrap_or_default());
        for change in own.changes_to_add(leader_epoch, start, (&missing, ranges)) {
            self.write(key, change).await?;
        }
        Ok(())
    }

    /// Deletes the state of a share partition. It succeeds if there is none.
    ///
    /// # Errors
    /// COORDINATOR_NOT_AVAILABLE if no coordinator responds within 20 seconds.
    pub async fn delete(&self, key: &SharePartitionKey) -> Result<(), ErrorCode> {
        self.call_coordinator(&self.clients.delete, key, ()).await
    }

    async fn call_coordinator<A: ShareStateApi>(
        &self,
        others: &BatchingClient<ShareStateBatch<A>>,
        key: &SharePartitionKey,
        ask: A::Input,
    ) -> Result<A::Reply, ErrorCode> {
        let name = key.to_string();
        let deadline = Instant::now() + TIMEOUT;
        let mut backoff = failover_backoff();
        loop {
            let leader = self.coordinators.leader_of(&name);
            let requested = self.call_coordinator_once(others, leader, (&name, key), ask.clone());
            let response = timeout_at(deadline, requested).await;
            let code = match response.unwrap_or(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)) {
                Err(code) if self.is_passing(code, key) => code,
                response => return response,
            };
            if Instant::now() >= deadline {
                warn!(share_partition = %name, %code, "no share coordinator responds");
                return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
            }
            if timeout(backoff.next_delay(), self.moved(&name, leader)).await.is_ok() {
                backoff.reset();
            }
        }
    }

    async fn call_coordinator_once<A: ShareStateApi>(
        &self,
        others: &BatchingClient<ShareStateBatch<A>>,
        leader: Option<NodeId>,
        (name, key): (&str, &SharePartitionKey),
        ask: A::Input,
    ) -> Result<A::Reply, ErrorCode> {
        match leader {
            None => Err(self.create_topic().await),
            Some(NodeId::NONE) => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
            Some(leader) if leader == self.node => {
                self.call_local(name, key, A::to_operation(ask)).await.map(A::respond)
            }
            Some(other) => tokio::select! {
                response = others.send(other, (key.clone(), ask)) => {
                    response.unwrap_or(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE))
                }
                () = self.moved(name, leader) => Err(ErrorCode::NOT_COORDINATOR),
            },
        }
    }

    /// Calls this broker's coordinator of `key`, whose text is `name`.
    pub(crate) async fn call_local(
        &self,
        name: &str,
        key: &SharePartitionKey,
        ask: ShareStateOperation,
    ) -> Result<ShareState, ErrorCode> {
        // The group's coordinator records these in another log, and never repeats them.
        let needs_sync =
            matches!(ask, ShareStateOperation::Initialize(_) | ShareStateOperation::Delete);
        let coordinator = self.coordinators.of_key(name).await?;
        let state = coordinator.call(ShareStateRequest { key: key.clone(), ask }).await??;
        if needs_sync {
            let log = coordinator.partition();
            let end = log.reader().offsets().log_end_offset;
            log.sync_below(end).await.map_err(|_| ErrorCode::NOT_COORDINATOR)?;
        }
        Ok(state)
    }

    /// Returns once the metadata names another coordinator than this.
    async fn moved(&self, name: &str, leader: Option<NodeId>) {
        self.metadata.until(|image| self.coordinators.leader_in(image, name) != leader).await;
    }

    /// Creates the coordinators' topic. Returns the error on which the caller retries.
    async fn create_topic(&self) -> ErrorCode {
        self.coordinators.ensure_topic().await.err().unwrap_or(ErrorCode::NOT_COORDINATOR)
    }

    /// Whether the same request may succeed soon.
    fn is_passing(&self, code: ErrorCode, key: &SharePartitionKey) -> bool {
        match code {
            ErrorCode::NOT_COORDINATOR
            | ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS => true,
            // The coordinator's broker may learn of the topic later than this one.
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                self.metadata.image().partition(key.topic_id, key.partition).is_some()
            }
            _ => false,
        }
    }
}
