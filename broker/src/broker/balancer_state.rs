//! What a node keeps in memory for the balancer.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use milena_admin::balance::BalanceAdvice;
use milena_cluster::balance::BalanceWatch;
use milena_protocol::partition::TopicIdPartition;
use parking_lot::Mutex;

use crate::peers::BrokerConnectionPool;
use crate::system::clock::SteadyClock;

/// The balancer's state on one node. All of it can be lost.
#[derive(Debug, Default)]
pub struct BalancerState {
    /// The clock of `watch`.
    pub clock: SteadyClock,
    pub watch: Mutex<BalanceWatch>,
    /// The bytes per second of this broker's replicas that have been measured for long enough.
    pub rates: Mutex<BTreeMap<TopicIdPartition, u64>>,
    /// For health checks. Only one broker of the cluster has any.
    pub advice: Mutex<BalanceAdvice>,
    /// Connections for the other brokers' loads. On shared ones, two brokers that plan at the same
    /// time would wait for each other.
    pub connections: OnceLock<BrokerConnectionPool>,
    /// Held while planning, so that many requests cannot occupy many cores.
    pub planning: tokio::sync::Mutex<()>,
}
