//! The connections of a broker to other brokers, by purpose.

use std::sync::Arc;

use super::batching_client::BatchingClient;
use super::broker_connector::BrokerConnector;
use super::connection_pool::BrokerConnectionPool;
use super::purpose::PeerPurpose;
use super::record_forwarder::RecordForwarder;
use crate::config::Config;
use crate::coordinators::txn_marker_batch::TxnMarkerBatch;
use crate::coordinators::txn_partition_batch::TxnPartitionBatch;
use crate::metadata::MetadataCache;

/// The connections of a broker to other brokers. Requests that may wait at the other broker have
/// connections of their own, so that others do not wait behind them.
#[derive(Debug)]
pub struct InterBrokerClients {
    /// Transaction markers, to the leaders of partitions.
    pub markers: BatchingClient<TxnMarkerBatch>,
    /// Transaction partitions, to the transaction coordinators.
    pub txn_partitions: BatchingClient<TxnPartitionBatch>,
    /// Requests made on behalf of HTTP clients, to group coordinators and partition leaders.
    pub questions: BrokerConnectionPool,
    /// Reads of records over HTTP, to leaders of partitions.
    pub records: BrokerConnectionPool,
    /// Records that were written over HTTP, to leaders of partitions.
    pub forwarder: RecordForwarder,
}

impl InterBrokerClients {
    /// Creates clients that connect on first use.
    #[must_use]
    pub fn new(config: &Config, metadata: &Arc<MetadataCache>) -> Self {
        let to_brokers = |purpose| BrokerConnector::new(purpose, config, Arc::clone(metadata));
        Self {
            markers: BatchingClient::new(to_brokers(PeerPurpose::TxnMarkers)),
            txn_partitions: BatchingClient::new(to_brokers(PeerPurpose::TxnPartitions)),
            questions: BrokerConnectionPool::new(to_brokers(PeerPurpose::HttpRequests)),
            records: BrokerConnectionPool::new(to_brokers(PeerPurpose::HttpFetch)),
            forwarder: RecordForwarder::new(
                to_brokers(PeerPurpose::HttpProduce),
                Arc::clone(metadata),
            ),
        }
    }
}
