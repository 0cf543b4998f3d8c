//! What this node knows of the others, for pages.

use std::collections::{BTreeMap, HashMap};

use milena_broker::diagnosis::NodeObservations;
use milena_broker::telemetry::client_metrics::ClientSummary;
use milena_broker::telemetry::topic_rates::TopicRate;
use milena_client::admin::QuorumStatus;
use milena_protocol::api::describe_log_dirs::DescribeLogDirsResult;
use milena_protocol::api::describe_transactions::DescribeTransactionsTransaction;
use milena_protocol::codec::Text;
use milena_protocol::ids::{NodeId, PartitionIndex};

use crate::last_answers::LastAnswers;
use crate::move_speeds::MoveSpeeds;

/// The last answers of all nodes.
#[derive(Debug, Default)]
pub struct KnownNodes {
    /// What each broker says about itself.
    pub reports: LastAnswers<NodeId, NodeReport>,
    /// The metadata quorum, as its leader sees it.
    pub quorum: LastAnswers<(), QuorumStatus>,
    /// The transactions of each coordinator.
    pub transactions: LastAnswers<NodeId, CoordinatedTransactions>,
    /// The rates of the topics at each broker.
    pub rates: LastAnswers<NodeId, BTreeMap<String, TopicRate>>,
    /// The clients of each broker.
    pub clients: LastAnswers<NodeId, Vec<ClientSummary>>,
    /// The sizes of the replicas that each broker has of partitions that move.
    pub sizes: LastAnswers<NodeId, ReplicaSizes>,
    /// How fast these grow.
    pub speeds: MoveSpeeds,
}

/// What a broker says about itself.
#[derive(Debug, Default)]
pub struct NodeReport {
    /// Its log directories.
    pub directories: Vec<DescribeLogDirsResult>,
    /// What it has noticed.
    pub noticed: NodeObservations,
    /// The ids of transactions that it coordinates and that have been open for minutes.
    pub open_transactions: Vec<Text>,
}

/// Transactions of a coordinator.
#[derive(Debug, Default)]
pub struct CoordinatedTransactions {
    /// The first ones, those that are open before others.
    pub described: Vec<DescribeTransactionsTransaction>,
    /// The ids of all.
    pub ids: Vec<Text>,
}

/// The bytes of replicas, by topic and partition.
pub type ReplicaSizes = HashMap<(Text, PartitionIndex), i64>;
