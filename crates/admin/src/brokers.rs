//! Queries of several brokers, for listings of which each broker holds a part.

use std::time::Duration;

use futures_util::future::join_all;
use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_client::client::Topics;
use milena_protocol::ids::NodeId;
use tokio::time::{Instant, sleep, timeout};

/// The default timeout for each broker's response.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to retry an unresponsive broker. Within this time the other brokers detect the failure
/// and take over its part.
pub(crate) const FAILOVER_TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub struct BrokerResponses<T> {
    pub responses: Vec<(NodeId, T)>,
    /// The brokers that did not respond, each with the reason.
    pub failures: Vec<(NodeId, String)>,
}

/// Queries every live broker, and all of them again while one fails and another may take over.
///
/// # Errors
/// When a broker rejects the request, or no broker responds.
pub async fn query_all_brokers<T>(
    admin: &Admin,
    query: impl AsyncFn(NodeId) -> Result<T, ClientError>,
) -> Result<BrokerResponses<T>, ClientError> {
    let started_at = Instant::now();
    loop {
        let known = admin.client().refresh(Topics::None, false).await?;
        let parts = query_each_broker(known.brokers.keys().copied(), &query).await?;
        if parts.failures.is_empty() || started_at.elapsed() >= FAILOVER_TIMEOUT {
            return Ok(parts);
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Queries each of these brokers in parallel.
///
/// # Errors
/// When a broker rejects the request.
pub async fn query_each_broker<T>(
    nodes: impl Iterator<Item = NodeId>,
    query: impl AsyncFn(NodeId) -> Result<T, ClientError>,
) -> Result<BrokerResponses<T>, ClientError> {
    gather(nodes.map(|node_id| (node_id, RESPONSE_TIMEOUT, query(node_id))).collect()).await
}

/// Waits for the responses of brokers in parallel, each up to its timeout.
pub async fn gather<T, F: Future<Output = Result<T, ClientError>>>(
    queries: Vec<(NodeId, Duration, F)>,
) -> Result<BrokerResponses<T>, ClientError> {
    let (mut nodes, mut requests) = (Vec::new(), Vec::new());
    for (node_id, limit, query) in queries {
        nodes.push((node_id, limit));
        requests.push(timeout(limit, query));
    }
    let results = join_all(requests).await;
    let mut parts = BrokerResponses { responses: Vec::new(), failures: Vec::new() };
    for ((node_id, limit), result) in nodes.into_iter().zip(results) {
        match result {
            Ok(Ok(part)) => parts.responses.push((node_id, part)),
            Ok(Err(
                error @ (ClientError::Unreachable { .. }
                | ClientError::Disconnected { .. }
                | ClientError::TimedOut { .. }),
            )) => parts.failures.push((node_id, format_broker_error(&error))),
            Ok(Err(error)) => return Err(error),
            Err(_) => parts.failures.push((node_id, format!("no response within {limit:?}"))),
        }
    }
    Ok(parts)
}

pub fn format_broker_error(error: &ClientError) -> String {
    let ClientError::Unreachable { tried } = error else { return error.to_string() };
    let each = tried.iter().map(|(address, why)| format!("{address} cannot be reached: {why}"));
    each.collect::<Vec<_>>().join("; ")
}
