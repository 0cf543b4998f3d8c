//! Requests sent to all brokers, for listings of which each broker holds a part.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_client::client::Topics;
use milena_protocol::ids::NodeId;
use tokio::time::timeout;

use crate::output::{CliError, of_one_broker, print_failure};

/// How long to retry an unresponsive broker. Within this time the other brokers detect the failure
/// and take over its part.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for each broker's response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay between retries.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The results of a request sent to several brokers.
#[derive(Debug)]
pub struct BrokerResponses<T> {
    /// The response of each broker that responded.
    pub responses: Vec<(NodeId, T)>,
    /// The brokers that did not respond, each with the reason.
    pub failures: Vec<(NodeId, String)>,
}

impl<T> BrokerResponses<T> {
    /// Reports the brokers that did not respond, and fails if there are any. `missing` describes
    /// what the output lacks.
    pub fn ensure_complete(&self, missing: &str) -> Result<(), CliError> {
        for (node_id, why) in &self.failures {
            print_failure(format_args!("broker {node_id} does not answer, so {missing}: {why}"));
        }
        if self.failures.is_empty() { Ok(()) } else { Err(CliError::PartialFailure) }
    }
}

/// Sends a request to every live broker.
///
/// # Errors
/// When a broker rejects the request, or no broker responds.
pub async fn query_all_brokers<T>(
    admin: &Admin,
    ask: impl AsyncFn(NodeId) -> Result<T, ClientError>,
) -> Result<BrokerResponses<T>, CliError> {
    let began_at = Instant::now();
    loop {
        let known = admin.client().refresh(Topics::None, false).await?;
        let parts = query_each_broker(known.brokers.keys().copied(), &ask).await?;
        if parts.failures.is_empty() || began_at.elapsed() >= TAKEOVER_TIMEOUT {
            return Ok(parts);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Sends a request to each of these brokers in parallel.
///
/// # Errors
/// When a broker rejects the request.
pub async fn query_each_broker<T>(
    nodes: impl Iterator<Item = NodeId>,
    ask: impl AsyncFn(NodeId) -> Result<T, ClientError>,
) -> Result<BrokerResponses<T>, CliError> {
    let mut parts = BrokerResponses { responses: Vec::new(), failures: Vec::new() };
    let ask = &ask;
    let answers =
        nodes.map(|node_id| async move { (node_id, timeout(REQUEST_TIMEOUT, ask(node_id)).await) });
    for (node_id, answer) in join_all(answers).await {
        match answer {
            Ok(Ok(part)) => parts.responses.push((node_id, part)),
            Ok(Err(
                error @ (ClientError::Unreachable { .. }
                | ClientError::Disconnected { .. }
                | ClientError::TimedOut { .. }),
            )) => parts.failures.push((node_id, of_one_broker(&error))),
            Ok(Err(error)) => return Err(error.into()),
            Err(_) => {
                parts.failures.push((node_id, format!("no answer within {REQUEST_TIMEOUT:?}")))
            }
        }
    }
    Ok(parts)
}
