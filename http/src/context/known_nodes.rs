//! Cached state of the other nodes, for the console.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_admin::health::BrokerReport;
use milena_admin::transactions::CoordinatedTransactions;
use milena_broker::monitoring::{ClientSummary, TopicRate};
use milena_client::admin::{QuorumStatus, TopicPartition};
use milena_protocol::ids::NodeId;
use tokio::time::Instant;

use crate::context::reassignment_speeds::MoveSpeeds;
use crate::context::response_cache::LastAnswers;

/// The latest responses of all nodes.
#[derive(Debug, Default)]
pub struct KnownNodes {
    /// The health report of each broker.
    pub reports: LastAnswers<NodeId, ReceivedReport>,
    /// The metadata quorum, as its leader sees it.
    pub quorum: LastAnswers<(), QuorumStatus>,
    /// The transactions of each coordinator.
    pub transactions: LastAnswers<NodeId, CoordinatedTransactions>,
    /// The topic rates on each broker.
    pub rates: LastAnswers<NodeId, BTreeMap<String, TopicRate>>,
    /// The topic sizes on each broker; `None` for an earlier release, which does not report them.
    pub topic_sizes: LastAnswers<NodeId, Option<BTreeMap<String, u64>>>,
    /// The clients of each broker.
    pub clients: LastAnswers<NodeId, Vec<ClientSummary>>,
    /// The size of each broker's replicas of the partitions being reassigned.
    pub sizes: LastAnswers<NodeId, ReplicaSizes>,
    /// The rates at which those replicas grow.
    pub speeds: MoveSpeeds,
}

/// A broker's health report, with the times of its request and its response.
#[derive(Debug)]
pub struct ReceivedReport {
    pub report: Arc<BrokerReport>,
    pub sent_at: Instant,
    pub received_at: Instant,
}

/// Replica sizes in bytes, by topic and partition.
pub type ReplicaSizes = BTreeMap<TopicPartition, i64>;
