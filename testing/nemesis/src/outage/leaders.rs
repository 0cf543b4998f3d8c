//! Polls all brokers for the leaders of the monitor's topic, so that the length of an outage does
//! not depend on which broker a client happens to query.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_client::ClientError;
use milena_client::connection::{Connection, ConnectionOptions};
use milena_client::metadata::Metadata;
use milena_protocol::ids::{LeaderEpoch, PartitionIndex, Uuid};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::topic::TOPIC;
use crate::cluster::access::ClusterAccess;
use crate::cluster::watch::metadata_request;

/// The pause between two requests of a kind.
pub(super) const PERIOD: Duration = Duration::from_millis(250);
/// The time after which a silent connection is replaced. It is below the grace of health.
pub(super) const TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Leader {
    pub address: String,
    pub epoch: LeaderEpoch,
    pub topic_id: Uuid,
}

pub(super) struct LeaderTable {
    access: ClusterAccess,
    /// The latest response from each address that responds.
    views: Mutex<BTreeMap<String, Metadata>>,
}

impl LeaderTable {
    pub fn new(access: ClusterAccess) -> Self {
        Self { access, views: Mutex::default() }
    }

    /// Returns the leader with the highest epoch that any broker reports.
    pub fn leader(&self, partition: PartitionIndex) -> Option<Leader> {
        let leader_in = |view: &Metadata| {
            let (id, epoch) = view.leader(TOPIC, partition)?;
            let address = view.brokers.get(&id)?.address.clone();
            Some(Leader { address, epoch, topic_id: view.topic(TOPIC)?.id })
        };
        self.views.lock().values().filter_map(leader_in).max_by_key(|leader| leader.epoch)
    }

    pub async fn poll(self: Arc<Self>, address: String) {
        let request = metadata_request(TOPIC);
        loop {
            if let Ok(connection) = self.open(&address).await {
                while let Ok(response) = connection.ask(&request).await {
                    self.views.lock().insert(address.clone(), Metadata::default().learn(&response));
                    sleep(PERIOD).await;
                }
            }
            self.views.lock().remove(&address);
            sleep(PERIOD).await;
        }
    }

    pub async fn open(&self, address: &str) -> Result<Connection, ClientError> {
        let options = ConnectionOptions {
            client_id: "outage-monitor".to_owned(),
            connect_timeout: TIMEOUT,
            request_timeout: TIMEOUT,
            ..Default::default()
        };
        Connection::open_over(address, options, &self.access.transport()).await
    }
}
