//! Cached state of the other nodes, for the console.

use std::collections::BTreeMap;

use milena_admin::health::NodeObservations;
use milena_admin::transactions::CoordinatedTransactions;
use milena_broker::monitoring::{ClientSummary, TopicRate};
use milena_client::admin::{QuorumStatus, TopicPartition};
use milena_protocol::api::describe_log_dirs::DescribeLogDirsResult;
use milena_protocol::codec::Text;
use milena_protocol::ids::NodeId;

use crate::context::reassignment_speeds::MoveSpeeds;
use crate::context::response_cache::LastAnswers;

/// The latest responses of all nodes.
#[derive(Debug, Default)]
pub struct KnownNodes {
    /// The status report of each broker.
    pub reports: LastAnswers<NodeId, NodeReport>,
    /// The metadata quorum, as its leader sees it.
    pub quorum: LastAnswers<(), QuorumStatus>,
    /// The transactions of each coordinator.
    pub transactions: LastAnswers<NodeId, CoordinatedTransactions>,
    /// The topic rates on each broker.
    pub rates: LastAnswers<NodeId, BTreeMap<String, TopicRate>>,
    /// The clients of each broker.
    pub clients: LastAnswers<NodeId, Vec<ClientSummary>>,
    /// The size of each broker's replicas of the partitions being reassigned.
    pub sizes: LastAnswers<NodeId, ReplicaSizes>,
    /// The rates at which those replicas grow.
    pub speeds: MoveSpeeds,
}

/// A broker's report about itself.
#[derive(Debug, Default)]
pub struct NodeReport {
    /// Its log directories.
    pub directories: Vec<DescribeLogDirsResult>,
    /// Its observations about itself.
    pub noticed: NodeObservations,
    /// The ids of transactions that it coordinates and that have been open for minutes.
    pub open_transactions: Vec<Text>,
}

/// Replica sizes in bytes, by topic and partition.
pub type ReplicaSizes = BTreeMap<TopicPartition, i64>;
