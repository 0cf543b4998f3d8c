//! The balancer: its plan, and commands to it.

use axum::Json;
use axum::http::StatusCode;
use milena_admin::balance::{self, BalanceCommand, BalanceReport, Drain};
use milena_broker::access::RequestedApi;
use milena_broker::monitoring::{balance_report, hide_in_balance};
use serde::Deserialize;
use utoipa::ToSchema;

use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{BrokerPath, ClusterPath, ClusterRequest, TopicPath};
use crate::context::permissions::{ALTER_CLUSTER, DESCRIBE_CLUSTER};
use crate::context::request_context::HttpRequestContext;

impl HttpRequestContext {
    /// Returns the balancer's report, without the topics that the caller may not describe.
    ///
    /// # Errors
    /// If the caller may not describe the cluster.
    pub async fn balance_report(&self, route: &'static str) -> Result<BalanceReport, Failure> {
        self.check(RequestedApi::Http(route), DESCRIBE_CLUSTER)?;
        let report = balance_report(&self.broker).await;
        let mut report = report.ok_or_else(|| Failure::unprocessable("the node is stopping"))?;
        hide_in_balance(&self.visibility(), &mut report);
        Ok(report)
    }

    /// Has the active controller execute a command of the caller.
    ///
    /// # Errors
    /// If the caller may not alter the cluster, or the command is rejected.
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

/// Balances the cluster once. The run continues after the response.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/balance", operation_id = "startBalance",
    tag = "Reassignments", params(ClusterPath),
    responses((status = 204, description = "Started."), Failure))]
pub async fn start(request: ClusterRequest<ClusterPath>) -> Result<StatusCode, Failure> {
    request.command_balancer(BalanceCommand::Start).await
}

/// Ends a run of the balancer, and cancels its moves.
#[utoipa::path(delete, path = "/v3/clusters/{cluster_id}/balance", operation_id = "stopBalance",
    tag = "Reassignments", params(ClusterPath),
    responses((status = 204, description = "Stopped."), Failure))]
pub async fn stop(request: ClusterRequest<ClusterPath>) -> Result<StatusCode, Failure> {
    request.command_balancer(BalanceCommand::Stop).await
}

/// The options of a drain.
#[derive(Debug, Default, Deserialize, ToSchema)]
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

/// Keeps a topic's replicas and leaders where they are, unless their broker is drained.
#[utoipa::path(put, path = "/v3/clusters/{cluster_id}/topics/{topic_name}/pin",
    operation_id = "pinTopic", tag = "Reassignments", params(TopicPath),
    responses((status = 204, description = "Pinned."), Failure))]
pub async fn pin(request: ClusterRequest<TopicPath>) -> Result<StatusCode, Failure> {
    let topic = request.path.topic_name.clone();
    request.command_balancer(BalanceCommand::Pin { topic, is_pinned: true }).await
}

/// Lets the balancer move a topic whose replicas were assigned by hand.
#[utoipa::path(delete, path = "/v3/clusters/{cluster_id}/topics/{topic_name}/pin",
    operation_id = "unpinTopic", tag = "Reassignments", params(TopicPath),
    responses((status = 204, description = "Unpinned."), Failure))]
pub async fn unpin(request: ClusterRequest<TopicPath>) -> Result<StatusCode, Failure> {
    let topic = request.path.topic_name.clone();
    request.command_balancer(BalanceCommand::Pin { topic, is_pinned: false }).await
}
