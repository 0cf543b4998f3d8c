//! Arguments shared by the cluster commands.

use clap::Args;
use milena_admin::brokers::{BrokerResponses, query_all_brokers, query_each_broker};
use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_protocol::ids::NodeId;
use milena_reports::format::node_ids::join_ids;

use crate::connect::Connect;
use crate::output::{CliError, CliResult};

/// Connection and output options, which subcommands also accept.
#[derive(Args, Clone, Debug)]
pub struct ClusterArguments {
    #[command(flatten)]
    pub connect: Connect,
    /// Prints JSON.
    #[arg(long, global = true)]
    pub json: bool,
}

/// The brokers that a command applies to.
#[derive(Args, Clone, Debug)]
pub struct SelectedBrokers {
    /// Applies to this broker only. By default, all brokers.
    #[arg(long = "broker", value_name = "ID", global = true)]
    id: Option<i32>,
}

impl SelectedBrokers {
    /// Returns the selected broker, or `None` if all are selected.
    pub fn one(&self) -> Option<NodeId> {
        self.id.map(NodeId)
    }

    /// Sends a request to each selected broker.
    pub async fn query<T>(
        &self,
        admin: &Admin,
        query: impl AsyncFn(NodeId) -> Result<T, ClientError>,
    ) -> CliResult<BrokerResponses<T>> {
        match self.one() {
            Some(node_id) => {
                check_known(admin, node_id).await?;
                Ok(query_each_broker(std::iter::once(node_id), query).await?)
            }
            None => Ok(query_all_brokers(admin, query).await?),
        }
    }
}

/// Checks that the cluster has this broker. Otherwise settings for an unknown broker would be
/// stored without an error.
pub async fn check_known(admin: &Admin, node_id: NodeId) -> CliResult {
    let brokers = admin.describe_cluster().await?.brokers;
    if brokers.iter().any(|broker| broker.node_id == node_id) {
        return Ok(());
    }
    let known = join_ids(brokers.iter().map(|broker| &broker.node_id));
    Err(CliError::Cannot(format!("there is no broker {node_id}; the brokers are {known}")))
}
