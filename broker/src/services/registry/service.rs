//! The state that the registry's requests share, and its snapshots.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use arc_swap::ArcSwapOption;
use milena_cluster::configs::broker_keys;
use milena_coordinators::group::GroupCoordinator;
use milena_protocol::ids::{LeaderEpoch, NodeId, Uuid};
use milena_replication::peers::{BrokerConnectionPool, BrokerConnector, PeerPurpose};
use milena_runtime::config::Config;
use milena_runtime::limits::memory_plan::MemoryPart;
use milena_runtime::security::{AuditLog, Authorizer};
use milena_runtime::system::blocking;
use milena_schemas::lookup::limit_caches;
use milena_schemas::registry::forwarding::LogEnd;
use milena_schemas::registry::{
    IdEvidence, LookupCache, Registry, RegistryError, TextMemo, Work, code,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;

use super::prepared::PreparedSchemas;
use crate::coordinators::{CoordinatorResources, CoordinatorShards};
use crate::services::tiering::Tiering;

/// The number of requests that parse schemas at the same time, which bounds their memory.
const MAX_WORKERS: usize = 4;

/// The registry at one moment. It never changes.
#[derive(Debug)]
pub struct RegistrySnapshot {
    pub registry: Registry,
    /// Higher in each later snapshot of this node, so it can invalidate a cache.
    pub revision: u64,
    pub lookups: LookupCache,
    pub(super) end: LogEnd,
}

pub(super) fn log_end(topic_id: Uuid, epoch: LeaderEpoch, offset: i64) -> LogEnd {
    LogEnd { topic_id: Some(topic_id.0), leader_epoch: epoch.0, offset }
}

/// What the follower has noticed.
#[derive(Default)]
pub(super) struct FollowerStatus {
    /// Why the topic cannot be read, and since when.
    pub outage: Option<(String, Instant)>,
    /// The ids of the logs that this node has abandoned.
    pub evidence: IdEvidence,
    /// The topic that had schemas which are gone.
    pub lost_topic: Option<[u8; 16]>,
    /// The schemas of the topic that was deleted, until another one has them all.
    pub deleted: Option<Registry>,
    /// The start of the leader's log. Compaction does not move it.
    pub log_start: i64,
}

/// The schema registry of one broker. It runs no task and holds no schema until it is started.
pub struct SchemaRegistry {
    pub(super) node_id: NodeId,
    pub(super) resources: CoordinatorResources,
    pub(super) tiering: Arc<Tiering>,
    pub(super) groups: Arc<CoordinatorShards<GroupCoordinator>>,
    pub(super) authorizer: Authorizer,
    pub(super) audit: AuditLog,
    pub(super) connector: BrokerConnector,
    /// For requests that other brokers respond to at once.
    pub(super) queries: BrokerConnectionPool,
    pub(super) changes: BrokerConnectionPool,
    pub(super) max_bytes: usize,
    pub(super) replication_factor: i16,
    pub(super) has_listeners: bool,
    pub(super) is_started: AtomicBool,
    /// `None` until the topic has been read to its end.
    pub(super) snapshot: ArcSwapOption<RegistrySnapshot>,
    pub(super) published: Notify,
    pub(super) status: Mutex<FollowerStatus>,
    pub(super) memo: TextMemo,
    pub(super) prepared: PreparedSchemas,
    workers: Arc<Semaphore>,
    /// The number of queries for the log's end that have begun.
    pub(super) end_queries: AtomicU64,
    /// The number and the result of the last of them. It is locked during a query.
    pub(super) last_end_query: tokio::sync::Mutex<(u64, Result<LogEnd, String>)>,
    /// The topic and epoch in which this node has confirmed that it leads, and until when.
    pub(super) lease: Mutex<Option<((Uuid, LeaderEpoch), Instant)>>,
    /// Held by the leader from a decision until its commit.
    pub(super) turn: tokio::sync::Mutex<()>,
    pub(super) requests: AtomicU64,
    pub(super) failed_requests: AtomicU64,
    pub(super) committed_changes: AtomicU64,
    pub(super) rejected_batches: AtomicU64,
}

impl SchemaRegistry {
    pub(crate) fn new(
        config: &Config,
        resources: CoordinatorResources,
        tiering: Arc<Tiering>,
        groups: Arc<CoordinatorShards<GroupCoordinator>>,
        audit: &AuditLog,
    ) -> Arc<Self> {
        limit_caches(MemoryPart::SchemaCache.bytes());
        let metadata = &resources.metadata;
        let connector = BrokerConnector::new(PeerPurpose::SchemaRegistry, config, metadata.clone());
        Arc::new(Self {
            node_id: resources.replicas.shared().node(),
            authorizer: Authorizer::new(config.authorizer_rules(), metadata, audit),
            audit: audit.clone(),
            resources,
            tiering,
            groups,
            queries: BrokerConnectionPool::new(connector.clone()),
            changes: BrokerConnectionPool::new(connector.clone()),
            connector,
            max_bytes: config
                .explicit(broker_keys::MILENA_SCHEMA_REGISTRY_MAX_BYTES)
                .unwrap_or_else(|| MemoryPart::Schemas.bytes()),
            replication_factor: config.get(broker_keys::MILENA_SCHEMA_REGISTRY_REPLICATION_FACTOR),
            has_listeners: !config.registry_listeners.is_empty(),
            is_started: AtomicBool::new(false),
            snapshot: ArcSwapOption::empty(),
            published: Notify::new(),
            status: Mutex::default(),
            memo: TextMemo::default(),
            prepared: PreparedSchemas::default(),
            workers: Arc::new(Semaphore::new(MAX_WORKERS)),
            end_queries: AtomicU64::new(0),
            last_end_query: tokio::sync::Mutex::new((0, Ok(LogEnd::default()))),
            lease: Mutex::new(None),
            turn: tokio::sync::Mutex::new(()),
            requests: AtomicU64::new(0),
            failed_requests: AtomicU64::new(0),
            committed_changes: AtomicU64::new(0),
            rejected_batches: AtomicU64::new(0),
        })
    }

    /// Returns the latest snapshot without a lock; `None` while the topic is being loaded. It may
    /// lack a change that was just acknowledged, so call [`Self::catch_up`] before rejecting
    /// anything.
    pub fn snapshot(&self) -> Option<Arc<RegistrySnapshot>> {
        self.snapshot.load_full()
    }

    /// Waits for a snapshot that meets a condition.
    pub(super) async fn until(
        &self,
        holds: impl Fn(&RegistrySnapshot) -> bool,
    ) -> Arc<RegistrySnapshot> {
        loop {
            // Registered before the check, so that no snapshot in between is missed.
            let published = self.published.notified();
            if let Some(snapshot) = self.snapshot().filter(|snapshot| holds(snapshot)) {
                return snapshot;
            }
            published.await;
        }
    }

    /// Runs a part of a request on a thread that may block.
    pub(super) async fn work<T: Send + 'static>(
        self: &Arc<Self>,
        run: impl FnOnce(&Self, &mut Work<'_>) -> Result<T, RegistryError> + Send + 'static,
    ) -> Result<T, RegistryError> {
        let (permit, service) = (self.workers.clone().acquire_owned().await, self.clone());
        let done = blocking::spawn(move || {
            // The work continues if the client disconnects, so it must own the permit.
            let _permit = permit;
            run(&service, &mut Work::blocking(&service.memo))
        });
        done.await.unwrap_or_else(|_| Err(RegistryError::new(code::STORE, "The node is stopping.")))
    }
}
