//! Fetches the observations that brokers report about themselves.

use std::time::Duration;

use futures_util::future::join_all;
use milena_client::admin::{Admin, ClusterDescription};
use milena_protocol::ids::NodeId;
use tokio::time::timeout;

use milena_admin::health::NodeObservations;
use milena_broker::monitoring::OBSERVATIONS_KEY;
use milena_broker::os::WallClock;

/// The timeout for a broker's response.
const BROKER_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns each broker's observations about itself. Apache Kafka and older Milena versions report
/// none.
pub async fn observations(
    admin: &Admin,
    cluster: &ClusterDescription,
) -> Vec<(NodeId, NodeObservations)> {
    let active = cluster.brokers.iter().filter(|broker| !broker.is_fenced);
    let asked = active.map(async |broker| {
        let noticed = admin.broker_setting(broker.node_id, OBSERVATIONS_KEY);
        let noticed = timeout(BROKER_TIMEOUT, noticed).await.ok()?.ok()??;
        let noticed: NodeObservations = serde_json::from_str(&noticed).ok()?;
        Some((broker.node_id, noticed.received(WallClock.now())))
    });
    join_all(asked).await.into_iter().flatten().collect()
}
