//! The balancer, from outside: requesting its report, and commands to it.

use milena_client::ClientError;
use milena_client::admin::{Admin, ClusterDescription};
pub use milena_cluster::balance::ledger::Drain;
pub use milena_cluster::controller::balance::BalanceCommand;
use milena_cluster::metadata::image::{MILENA_VERSION, OWN_FORMATS_LEVEL};
use milena_reports::balance::{BalanceQuery, BalanceReport};
use milena_reports::command::{self, Command};
use milena_reports::status;

use crate::error::OperationError;

/// Whether the cluster's feature level lets the balancer move replicas.
pub fn is_available(cluster: &ClusterDescription) -> bool {
    let feature = cluster.features.iter().find(|feature| feature.name == MILENA_VERSION);
    feature.and_then(|feature| feature.finalized) >= Some(OWN_FORMATS_LEVEL)
}

/// Returns the report of the first broker that has one.
pub async fn report(admin: &Admin) -> Result<BalanceReport, OperationError> {
    let message = "these brokers have no balancer, which only Milena has";
    let mut failure = OperationError::Invalid(message.to_owned());
    let mut brokers = admin.describe_cluster().await?.brokers;
    brokers.retain(|broker| !broker.is_fenced);
    for broker in brokers {
        match status::query(admin, broker.node_id, &BalanceQuery).await {
            Ok(Some(report)) => return Ok(report),
            Ok(None) => {}
            Err(error) if error.code().is_some() && !error.is_retriable() => {
                return Err(error.into());
            }
            Err(error) => failure = error.into(),
        }
    }
    Err(failure)
}

/// Returns the most moves that the plan may have when a user confirms this one. The question must
/// state it. It has a margin, because the plan of a busy cluster varies with the load.
pub fn accepted_moves(report: &BalanceReport) -> usize {
    report.planned_moves.saturating_mul(2)
}

pub async fn execute(admin: &Admin, command: &BalanceCommand) -> Result<(), ClientError> {
    command::execute(admin, &Command::Balance(command.clone())).await.map(drop)
}
