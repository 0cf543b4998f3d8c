//! The connections of a broker to other brokers, by purpose.

use std::sync::Arc;

use milena_runtime::config::Config;
use milena_runtime::metadata::MetadataCache;

use super::broker_connector::BrokerConnector;
use super::connection_pool::BrokerConnectionPool;
use super::exclusive_pool::ExclusivePool;
use super::purpose::PeerPurpose;
use super::record_forwarder::RecordForwarder;

/// The connections of a broker to other brokers. Requests that may wait at the other broker have
/// connections of their own, so that others do not wait behind them.
#[derive(Debug)]
pub struct InterBrokerClients {
    /// Requests made on behalf of HTTP clients, to group coordinators and partition leaders.
    pub questions: BrokerConnectionPool,
    /// Reads of records over HTTP, to leaders of partitions.
    pub records: BrokerConnectionPool,
    /// Requests for the HTTP workers of share groups.
    pub queues: ExclusivePool,
    /// Records that were written over HTTP, to leaders of partitions.
    pub forwarder: RecordForwarder,
}

impl InterBrokerClients {
    /// Creates clients that connect on first use.
    pub fn new(config: &Config, metadata: &Arc<MetadataCache>) -> Self {
        let to_brokers = |purpose| BrokerConnector::new(purpose, config, Arc::clone(metadata));
        Self {
            questions: BrokerConnectionPool::new(to_brokers(PeerPurpose::HttpRequests)),
            records: BrokerConnectionPool::new(to_brokers(PeerPurpose::HttpFetch)),
            queues: ExclusivePool::new(to_brokers(PeerPurpose::HttpQueues)),
            forwarder: RecordForwarder::new(
                to_brokers(PeerPurpose::HttpProduce),
                Arc::clone(metadata),
            ),
        }
    }
}
