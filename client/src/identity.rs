//! Checks that a connection has reached the broker that it is meant for.
//!
//! An address can lead to another broker, or another cluster, while name resolution lags behind a
//! restart. A connection never changes its peer, so one that fails the check must be dropped: the
//! next one resolves the name again.

use milena_protocol::api::api_versions::ApiVersionsRequest;
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_protocol::release;

use crate::connection::Connection;
use crate::error::ClientError;

/// The version of ApiVersions that names the intended broker (KIP-1242).
const NAMES_BROKER: i16 = 5;

impl Connection {
    /// Checks that the peer is this broker of this cluster. Brokers before Apache Kafka 4.4 cannot
    /// confirm their node id, so only their cluster is checked. Once a connection has passed the
    /// check, repeating it sends no request.
    ///
    /// # Errors
    /// [`ClientError::Unreachable`] if the peer is another broker; otherwise as
    /// [`Connection::ask`].
    pub async fn verify_broker(
        &self,
        cluster_id: &str,
        node_id: NodeId,
    ) -> Result<(), ClientError> {
        if self.verified_broker.get() == Some(&node_id) {
            return Ok(());
        }
        if self.version_of::<ApiVersionsRequest>().is_ok_and(|version| version >= NAMES_BROKER) {
            let request = ApiVersionsRequest {
                client_software_name: "milena".into(),
                client_software_version: release::VERSION.into(),
                cluster_id: Some(cluster_id.into()),
                node_id,
            };
            if self.ask(&request).await?.error_code == ErrorCode::REBOOTSTRAP_REQUIRED {
                let why = format!(
                    "the node at this address is not broker {node_id} of cluster {cluster_id}"
                );
                return Err(self.wrong_peer(why));
            }
        } else {
            self.verify_cluster(cluster_id).await?;
        }
        // One address that serves several node ids is checked again for each of the others.
        let _ = self.verified_broker.set(node_id);
        Ok(())
    }

    /// Checks that the peer belongs to this cluster, if it reports its cluster.
    pub(crate) async fn verify_cluster(&self, cluster_id: &str) -> Result<(), ClientError> {
        if self.version_of::<MetadataRequest>().is_err() {
            return Ok(());
        }
        let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        match self.ask(&request).await?.cluster_id.filter(|theirs| **theirs != *cluster_id) {
            Some(theirs) => Err(self.wrong_peer(format!(
                "the node at this address belongs to cluster {theirs}, not to {cluster_id}"
            ))),
            None => Ok(()),
        }
    }

    fn wrong_peer(&self, why: String) -> ClientError {
        ClientError::Unreachable { tried: vec![(self.address().to_owned(), why)] }
    }
}
