//! Requests the observations of any controller, over its controller listener.

use std::collections::BTreeMap;

use milena_client::connection::Connection;
use milena_client::{ClientError, Refused};
use milena_cluster::metadata::image::ConfigResource;
use milena_cluster::release::Release;
use milena_cluster::wire::WireContext;
use milena_protocol::api::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use milena_protocol::ids::NodeId;
use milena_replication::peers::{NodeDialer, PeerPurpose, release_of};
use milena_reports::health::{NodeObservations, ObservationsQuery};
use milena_reports::status::{StatusQuery, query_over};
use milena_runtime::config::Config;
use parking_lot::Mutex;

/// Connects on first use, and keeps a connection only while it responds.
pub struct ControllerStatusClient {
    dialer: NodeDialer,
    idle: Mutex<BTreeMap<NodeId, Connection>>,
}

impl ControllerStatusClient {
    pub fn new(config: &Config) -> Self {
        Self {
            dialer: NodeDialer::new(PeerPurpose::ControllerStatus, config),
            idle: Mutex::default(),
        }
    }

    /// Requests the observations as this node, so they are not filtered for any caller. Apache
    /// Kafka has none.
    ///
    /// # Errors
    /// If the controller cannot be reached, or denies the request.
    pub async fn observations(
        &self,
        node: NodeId,
        address: &str,
        link: &WireContext,
    ) -> Result<NodeObservations, ClientError> {
        let idle = self.idle.lock().remove(&node);
        let connection = match idle.filter(|it| it.address() == address && !it.is_lost()) {
            Some(connection) => connection,
            None => self.dialer.dial_controller(address, node, link).await?,
        };
        let observations = match release_of(&connection) {
            Release::Previous => observations_in_setting(&connection, node).await?,
            _ => query_over(&connection, node, &ObservationsQuery).await?,
        };
        self.idle.lock().insert(node, connection);
        Ok(observations.unwrap_or_default())
    }
}

/// On its controller listener, the previous release serves them only as a hidden setting. Without
/// them, a node could not check its clock during a rolling upgrade.
async fn observations_in_setting(
    connection: &Connection,
    node: NodeId,
) -> Result<Option<NodeObservations>, ClientError> {
    let resource = DescribeConfigsResource {
        resource_type: ConfigResource::BROKER,
        resource_name: node.to_string().into(),
        configuration_keys: Some(vec!["milena.observations".into()]),
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let mut json = String::new();
    for result in connection.ask(&request).await?.results {
        Refused::check(result.error_code, None)
            .map_err(|it| it.of(format!("controller {node}")))?;
        // A long value is split across several entries.
        json.extend(result.configs.iter().filter_map(|part| part.value.as_deref()));
    }
    Ok(ObservationsQuery::from_json(&json))
}
