//! What a node keeps in memory for the balancer.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_cluster::balance::BalanceWatch;
use milena_cluster::configs::{BalanceMode, ConfigResolver, StaticValues, broker_keys};
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::NodeId;
use milena_protocol::partition::TopicIdPartition;
use milena_replication::peers::{BrokerConnectionPool, InterBrokerClients};
use milena_replication::replicas::ReplicaManager;
use milena_reports::balance::BalanceAdvice;
use milena_runtime::config::Config;
use milena_runtime::metadata::MetadataCache;
use milena_runtime::system::clock::SteadyClock;
use parking_lot::Mutex;

use crate::controller::ControllerHandle;

/// The balancer's state on one node. All of it can be lost.
pub struct Balancer {
    pub(super) node_id: NodeId,
    pub(super) static_values: StaticValues,
    pub(super) metadata: Arc<MetadataCache>,
    pub(super) replicas: Arc<ReplicaManager>,
    pub(super) controller: ControllerHandle,
    /// The clock of `watch`.
    pub(super) clock: SteadyClock,
    pub(super) watch: Mutex<BalanceWatch>,
    /// The bytes per second of this broker's replicas that have been measured for long enough.
    pub(super) rates: Mutex<BTreeMap<TopicIdPartition, u64>>,
    /// For health checks. Only one broker of the cluster has any.
    pub(super) advice: Mutex<BalanceAdvice>,
    /// Connections for the other brokers' loads. On shared ones, two brokers that plan at the same
    /// time would wait for each other.
    pub(super) connections: BrokerConnectionPool,
    /// Held while planning, so that many requests cannot occupy many cores.
    pub(super) planning: tokio::sync::Mutex<()>,
}

impl Balancer {
    /// Creates a balancer that runs no task yet.
    pub fn new(
        node_id: NodeId,
        config: &Config,
        metadata: &Arc<MetadataCache>,
        replicas: &Arc<ReplicaManager>,
        controller: &ControllerHandle,
        peers: &InterBrokerClients,
    ) -> Arc<Self> {
        Arc::new(Self {
            node_id,
            static_values: config.static_values().clone(),
            metadata: metadata.clone(),
            replicas: replicas.clone(),
            controller: controller.clone(),
            clock: SteadyClock::default(),
            watch: Mutex::default(),
            rates: Mutex::default(),
            advice: Mutex::default(),
            connections: peers.questions.apart(),
            planning: tokio::sync::Mutex::default(),
        })
    }

    /// Returns the balancer's part of a health check.
    pub fn advice(&self) -> BalanceAdvice {
        self.advice.lock().clone()
    }

    pub(super) fn mode(&self, image: &MetadataImage) -> BalanceMode {
        let resolver =
            ConfigResolver { node: self.node_id, static_values: &self.static_values, image };
        resolver.broker(broker_keys::MILENA_BALANCE_MODE)
    }
}
