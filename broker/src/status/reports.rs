//! The reports that a node serves about itself, and its queries for those of other nodes.

use milena_admin::health::BrokerReport;
use milena_admin::status::{self, StatusKind, StatusQuery};
use milena_client::ClientError;
use milena_protocol::ids::NodeId;
use serde_json::to_string;

use super::balance::{balance_report, own_load};
use super::health_report::{health_report, observations};
use super::tier_report::tier_report;
use crate::broker::Broker;
use crate::ca::CaStatus;

/// Returns one of this node's reports in JSON, not filtered for any caller; `None` if it has none.
pub async fn report(broker: &Broker, kind: StatusKind, name: &str) -> Option<String> {
    match kind {
        StatusKind::Health => {
            to_string(&health_report(broker, BrokerReport::TRANSACTIONS_TIMEOUT).await).ok()
        }
        StatusKind::Balance => to_string(&balance_report(broker).await?).ok(),
        _ => immediate_report(broker, kind, name),
    }
}

/// As [`report`], for the reports that need no waiting.
pub fn immediate_report(broker: &Broker, kind: StatusKind, name: &str) -> Option<String> {
    let observed = &broker.metrics.observed;
    let json = match kind {
        StatusKind::Health | StatusKind::Balance | StatusKind::TierFlush => return None,
        StatusKind::Load => to_string(&own_load(broker)),
        StatusKind::Observations => to_string(&observations(broker)),
        StatusKind::TopicRates => to_string(&observed.rates.busiest()),
        StatusKind::RecentTopicRates => to_string(&observed.rates.recent(name)),
        StatusKind::Clients => {
            to_string(&broker.diagnostics.clients.with_metrics(observed.clients.list()))
        }
        StatusKind::Client => to_string(&observed.clients.details(name)),
        StatusKind::Ca => {
            broker.config.secure.as_ref()?;
            to_string(&CaStatus::of(&broker.config.nodes.view()))
        }
        StatusKind::Tier => to_string(&tier_report(broker)?),
        StatusKind::NodeHistory => to_string(&observed.history.of_node()),
        StatusKind::TopicHistory => to_string(&observed.rates.history(name)),
        StatusKind::ZooKeeper => to_string(&super::zookeeper::report(broker)?),
        StatusKind::TopicSizes => to_string(&observed.rates.sizes()),
        StatusKind::GroupHistory => to_string(&observed.history.of_group(name)),
    };
    json.ok()
}

/// Requests a report from any broker, including this one. The query runs as this node, so the
/// caller must filter the report. Returns `None` if the broker does not have the report.
///
/// # Errors
/// If the broker does not respond.
pub async fn query_status<Q: StatusQuery>(
    broker: &Broker,
    node: NodeId,
    query: &Q,
) -> Result<Option<Q::Report>, ClientError> {
    if node == broker.node_id {
        let json = report(broker, Q::KIND, query.name()).await;
        return Ok(json.and_then(|json| serde_json::from_str(&json).ok()));
    }
    let Some(connection) = broker.peers.questions.connection(node).await else {
        let tried = vec![(format!("broker {node}"), "it does not respond".to_owned())];
        return Err(ClientError::Unreachable { tried });
    };
    status::query_over(&connection, node, query).await
}
