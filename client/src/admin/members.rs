//! Cluster membership changes: voters of the metadata quorum, and removal of brokers.

use milena_protocol::api::add_raft_voter::{AddRaftVoterListener, AddRaftVoterRequest};
use milena_protocol::api::remove_raft_voter::RemoveRaftVoterRequest;
use milena_protocol::api::unregister_broker::UnregisterBrokerRequest;
use milena_protocol::api::unregister_controller::UnregisterControllerRequest;
use milena_protocol::ids::{NodeId, Uuid};

use super::ask::Admin;
use super::cluster::Listener;
use crate::error::{ClientError, Refused};

impl Admin {
    /// Returns a broker's `HOST:PORT` as reported by another broker, since a broker reports itself
    /// under the address that the client used. `None` if there is no such broker.
    ///
    /// # Errors
    /// When no broker responds.
    pub async fn address_for_others(&self, node_id: NodeId) -> Result<Option<String>, ClientError> {
        let mut known = self.describe_cluster().await?.brokers;
        let another = known.iter().find(|broker| broker.node_id != node_id && !broker.is_fenced);
        if let Some(another) = another {
            let connection = self.client.connect_to(&another.address).await?;
            known = Self::brokers_at(&connection).await?.brokers;
        }
        Ok(known.into_iter().find(|broker| broker.node_id == node_id).map(|it| it.address))
    }

    /// Makes an observer of the metadata quorum a voter, and waits until the change is committed.
    ///
    /// # Errors
    /// When there is no response, or the quorum rejects the change.
    pub async fn add_voter(
        &self,
        node_id: NodeId,
        directory_id: Uuid,
        listener: &Listener,
    ) -> Result<(), ClientError> {
        let listener = AddRaftVoterListener {
            name: listener.name.as_str().into(),
            host: listener.host.as_str().into(),
            port: listener.port,
        };
        let request = AddRaftVoterRequest {
            cluster_id: None,
            timeout_ms: self.timeout_ms(),
            voter_id: node_id,
            voter_directory_id: directory_id,
            listeners: vec![listener],
            ack_when_committed: true,
        };
        let response = self.client.ask_any(&request).await?;
        Refused::check(response.error_code, response.error_message.as_deref())
            .map_err(|rejected| rejected.of(format!("the voter change of node {node_id}")))
    }

    /// Removes a voter from the metadata quorum, and waits until the change is committed.
    ///
    /// # Errors
    /// When there is no response, or the quorum rejects the change.
    pub async fn remove_voter(
        &self,
        node_id: NodeId,
        directory_id: Uuid,
    ) -> Result<(), ClientError> {
        let request = RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: node_id,
            voter_directory_id: directory_id,
        };
        let response = self.client.ask_any(&request).await?;
        Refused::check(response.error_code, response.error_message.as_deref())
            .map_err(|rejected| rejected.of(format!("the voter change of node {node_id}")))
    }

    /// Removes a broker's registration from the cluster. If it still runs, it leads no partition
    /// from then on.
    ///
    /// # Errors
    /// When there is no response, or the broker does not exist.
    pub async fn unregister_broker(&self, node_id: NodeId) -> Result<(), ClientError> {
        let request = UnregisterBrokerRequest { broker_id: node_id };
        let response = self.client.ask_any(&request).await?;
        Refused::check(response.error_code, response.error_message.as_deref())
            .map_err(|rejected| rejected.of(format!("broker {node_id}")))
    }

    /// Unregisters a controller that is permanently gone and is not a voter (KIP-1312).
    ///
    /// # Errors
    /// When there is no response, the controller does not exist, or the cluster's
    /// `metadata.version` is below 33.
    pub async fn unregister_controller(&self, node_id: NodeId) -> Result<(), ClientError> {
        let request = UnregisterControllerRequest { controller_id: node_id };
        let response = self.client.ask_any(&request).await?;
        Refused::check(response.error_code, response.error_message.as_deref())
            .map_err(|rejected| rejected.of(format!("controller {node_id}")))
    }
}
