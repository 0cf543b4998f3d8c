//! The balancer: its plan, and commands to it.

use axum::Json;
use axum::http::StatusCode;
use milena_admin::balance::{self, BalanceCommand, Drain};
use milena_broker::access::RequestedApi;
use milena_broker::monitoring::{balance_report, hide_in_balance};
use milena_reports::balance::BalanceReport;
use serde::Deserialize;
use utoipa::ToSchema;

use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{BrokerPath, ClusterPath, ClusterRequest, TopicPath};
use crate::context::permissions::{ALTER_CLUSTER, DESCRIBE_CLUSTER};
use crate::context::request_context::HttpRequestContext;

impl HttpRequestContext {
    /// Returns the balancer's report, without the topics that the caller may not describe.
    pub async fn balance_report(&self, route: &'static str) -> Result<BalanceReport, Failure> {
        self.check(RequestedApi::Http(route), DESCRIBE_CLUSTER)?;
        let report = balance_report(&self.broker.balancer).await;
        let mut report = report.ok_or_else(|| Failure::unprocessable("the node is stopping"))?;
        hide_in_balance(&self.visibility(), &mut report);
        Ok(report)
    }

    /// Has the active controller execute a command of the caller.
    pub async fn command_balancer(&self, command: BalanceCommand) -> Result<StatusCode, Failure> {
        let executed = balance::execute(&self.admin(), &command).await;
        executed.map_err(|error| self.failure(error, ALTER_CLUSTER))?;
        Ok(StatusCode::NO_CONTENT)
    }
}

/// Returns the balancer's state, and the moves that would balance the cluster.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/balance", operation_id = "getBalance",
    tag = "Reassignments", params(ClusterPath),
    responses((status = 200, description = "The plan.", body = BalanceReport), Failure))]
pub async fn show(request: ClusterRequest<ClusterPath>) -> Result<Json<BalanceReport>, Failure> {
    Ok(Json(request.balance_report("/v3/clusters/{cluster_id}/balance").await?))
}

/// The wanted state of the balancer.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewBalanceState {
    /// True balances the cluster once; false ends a run and cancels its moves.
    is_running: bool,
}

/// Starts or stops a run of the balancer. A run continues after the response.
#[utoipa::path(put, path = "/v3/clusters/{cluster_id}/balance", operation_id = "alterBalance",
    tag = "Reassignments", params(ClusterPath), request_body = NewBalanceState,
    responses((status = 204, description = "Started or stopped."), Failure))]
pub async fn alter(
    request: ClusterRequest<ClusterPath>,
    JsonBody(new): JsonBody<NewBalanceState>,
) -> Result<StatusCode, Failure> {
    let command = if new.is_running { BalanceCommand::Start } else { BalanceCommand::Stop };
    request.command_balancer(command).await
}

/// The options of a drain.
#[derive(Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NewDrain {
    /// Whether a partition may lose the replica if no other broker can take it.
    fewer_replicas: bool,
    /// The most that all moves together copy, in bytes per second.
    throttle: Option<i64>,
}

/// Moves all replicas off a broker. The drain continues after the response.
#[utoipa::path(put, path = "/v3/clusters/{cluster_id}/brokers/{broker_id}/drain",
    operation_id = "drainBroker", tag = "Brokers", params(BrokerPath), request_body = NewDrain,
    responses((status = 204, description = "Started."), Failure))]
pub async fn drain(
    request: ClusterRequest<BrokerPath>,
    JsonBody(new): JsonBody<NewDrain>,
) -> Result<StatusCode, Failure> {
    let drain =
        Drain { may_shrink: new.fewer_replicas, throttle: new.throttle, ..Drain::default() };
    request.command_balancer(BalanceCommand::Drain { broker: request.path.broker_id, drain }).await
}

/// Cancels a drain, and lets the broker receive replicas again.
#[utoipa::path(delete, path = "/v3/clusters/{cluster_id}/brokers/{broker_id}/drain",
    operation_id = "cancelDrain", tag = "Brokers", params(BrokerPath),
    responses((status = 204, description = "Cancelled."), Failure))]
pub async fn cancel_drain(request: ClusterRequest<BrokerPath>) -> Result<StatusCode, Failure> {
    request.command_balancer(BalanceCommand::CancelDrain { broker: request.path.broker_id }).await
}

/// Whether the balancer may move a topic.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewPin {
    /// Whether its replicas and leaders stay where they are, unless their broker is drained.
    is_pinned: bool,
}

/// Keeps the balancer away from a topic, or stops doing so.
#[utoipa::path(put, path = "/v3/clusters/{cluster_id}/topics/{topic_name}/pin",
    operation_id = "pinTopic", tag = "Reassignments", params(TopicPath), request_body = NewPin,
    responses((status = 204, description = "Changed."), Failure))]
pub async fn pin(
    request: ClusterRequest<TopicPath>,
    JsonBody(NewPin { is_pinned }): JsonBody<NewPin>,
) -> Result<StatusCode, Failure> {
    let topic = request.path.topic_name.clone();
    request.command_balancer(BalanceCommand::Pin { topic, is_pinned }).await
}
