//! Cached state of the other nodes, for the console.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_admin::reassignment::ControllerVerdicts;
use milena_admin::transactions::CoordinatedTransactions;
use milena_broker::monitoring::{ClientSummary, TopicRate};
use milena_client::admin::{QuorumStatus, TopicPartition};
use milena_reports::health::BrokerReport;
use tokio::time::Instant;

use crate::context::reassignment_speeds::MoveSpeeds;
use crate::context::response_cache::ResponseCache;

/// The latest responses of all nodes.
#[derive(Default)]
pub struct KnownNodes {
    /// The health report of each broker.
    pub reports: ResponseCache<ReceivedReport>,
    /// The metadata quorum, as its leader sees it. The key is `NodeId::NONE`.
    pub quorum: ResponseCache<QuorumStatus>,
    /// The transactions of each coordinator.
    pub transactions: ResponseCache<CoordinatedTransactions>,
    /// The topic rates on each broker.
    pub rates: ResponseCache<BTreeMap<String, TopicRate>>,
    /// The topic sizes on each broker; `None` for Apache Kafka, which does not report them.
    pub topic_sizes: ResponseCache<Option<BTreeMap<String, u64>>>,
    /// The clients of each broker.
    pub clients: ResponseCache<Vec<ClientSummary>>,
    /// The size of each broker's replicas of the partitions being reassigned.
    pub sizes: ResponseCache<ReplicaSizes>,
    /// The rates at which those replicas grow.
    pub speeds: MoveSpeeds,
    /// The active controller's verdicts on reassignments. The key is `NodeId::NONE`.
    pub verdicts: ResponseCache<ControllerVerdicts>,
}

/// A broker's health report, with the times of its request and its response.
pub struct ReceivedReport {
    pub report: Arc<BrokerReport>,
    pub sent_at: Instant,
    pub received_at: Instant,
}

/// Replica sizes in bytes, by topic and partition.
pub type ReplicaSizes = BTreeMap<TopicPartition, i64>;
