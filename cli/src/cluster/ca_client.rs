//! Requests about the CA of a secure cluster.

use std::time::Duration;

use milena_broker::tools::{CaStatus, CaStatusQuery};
use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_reports::command::{self, CaCommand, Command};
use milena_reports::status::query;
use tokio::time::{Instant, sleep, timeout};

use crate::output::{CliError, CliResult};

/// How long one broker may take to describe the CA.
const BROKER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a command is repeated during an election.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const DENIED: &str = "you are not authorized to see the cluster's CA; an administrator can allow \
    it with `milena acl add USER describe --cluster`";

/// The state of the CA as the first broker that responds knows it; `None` without `--secure`.
pub async fn status(admin: &Admin) -> CliResult<Option<CaStatus>> {
    let mut failure = CliError::Cannot("no broker responds".to_owned());
    for broker in admin.describe_cluster().await?.brokers.iter().filter(|it| !it.is_fenced) {
        match timeout(BROKER_TIMEOUT, query(admin, broker.node_id, &CaStatusQuery)).await {
            Ok(Ok(status)) => return Ok(status),
            Ok(Err(error)) if is_denied(&error) => {
                return Err(CliError::Cannot(DENIED.to_owned()));
            }
            Ok(Err(error)) => failure = error.into(),
            Err(_) => {}
        }
    }
    Err(failure)
}

fn is_denied(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
}

/// Has the active controller execute a command. It is repeated after a temporary error.
pub async fn execute(admin: &Admin, command: &CaCommand) -> CliResult {
    let command = Command::Ca(command.clone());
    let deadline = Instant::now() + RETRY_TIMEOUT;
    loop {
        match command::execute(admin, &command).await.map(drop) {
            Err(error) if is_temporary(&error) && Instant::now() < deadline => {
                sleep(RETRY_INTERVAL).await;
                // The broker may be gone. If all are, the next attempt says so.
                let _ = admin.describe_cluster().await;
            }
            result => return Ok(result?),
        }
    }
}

/// Whether a request may succeed if it is repeated.
pub fn is_temporary(error: &ClientError) -> bool {
    error.code().is_none_or(|code| {
        matches!(
            code,
            ErrorCode::NOT_CONTROLLER
                | ErrorCode::REQUEST_TIMED_OUT
                | ErrorCode::BROKER_NOT_AVAILABLE
        )
    })
}

/// What to do after removing a node that had the CA's key.
pub fn rotation_advice(node: NodeId) -> String {
    format!(
        "node {node} had the key of the cluster's CA, with which it can impersonate a broker: run \
         `milena cluster ca rotate`"
    )
}
