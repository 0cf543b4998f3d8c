//! Liveness, readiness and metrics of the node.

use std::sync::Arc;

use axum::Json;
use axum::http::HeaderMap;
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::response::IntoResponse;
use milena_broker::access::{AclOperation, AclResource, RequestedApi};
use milena_broker::monitoring::{
    ExpositionFormat, LabelFilter, Metrics, NodeState, check_readiness, directories, node_state,
};
use milena_protocol::ids::NodeId;
use milena_reports::format::counts::counted;
use milena_reports::health::{Finding, full_disks};
use milena_runtime::system::blocking;
use serde::Serialize;
use tokio::sync::Semaphore;
use utoipa::ToSchema;

use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;
use crate::context::request_limits;

/// Scrapes that may run at the same time. Each holds all metrics in memory.
static SCRAPES: Semaphore = Semaphore::const_new(4);

/// The liveness of the node.
#[derive(Debug, Serialize, ToSchema)]
pub struct Health {
    /// `alive`.
    status: &'static str,
}

/// The readiness of the node.
#[derive(Debug, Serialize, ToSchema)]
pub struct Ready {
    /// `ready`.
    status: &'static str,
    /// Problems with the node's disks. With a full disk the node stays ready, but rejects records
    /// that do not fit.
    findings: Vec<Finding>,
}

impl HttpRequestContext {
    /// Checks that the node is ready, and returns any problems with its disks.
    ///
    /// # Errors
    /// The reason why the node is not ready.
    async fn readiness(&self) -> Result<Vec<Finding>, String> {
        let broker = &self.broker;
        check_readiness(broker).await?;
        Ok(full_disks(broker.node_id, &directories(broker)).into_iter().collect())
    }

    /// Checks that the node has been in all its ISRs at some time since its start. Later lag does
    /// not count, or one overloaded leader would make all its followers unready.
    ///
    /// # Errors
    /// How many partitions it still has to catch up on.
    fn check_caught_up(&self) -> Result<(), String> {
        let (readiness, node) = (&self.broker.readiness, self.broker.node_id);
        if readiness.has_caught_up() {
            return Ok(());
        }
        let image = self.broker.metadata.image_owned();
        let partitions = image.topics().flat_map(|topic| topic.partitions());
        // A partition without a leader may be waiting for a node that starts after this one.
        let lagging = partitions.filter(|(_, partition)| {
            partition.leader != NodeId::NONE
                && partition.replicas.contains(&node)
                && !partition.adding_replicas.contains(&node)
                && !partition.isr.contains(&node)
        });
        match lagging.count() {
            0 => {
                readiness.mark_caught_up();
                Ok(())
            }
            count => {
                Err(format!("this broker is still catching up on {}", counted(count, "partition")))
            }
        }
    }
}

/// Checks whether the process is alive.
#[utoipa::path(get, path = "/healthz", operation_id = "healthz", tag = "Node",
    responses((status = 200, description = "Alive.", body = Health)))]
pub async fn healthz() -> Json<Health> {
    Json(Health { status: "alive" })
}

/// Checks whether the node is ready.
///
/// A node is ready if its log directories are online and it is in contact with the leader of the
/// metadata quorum. A broker must also be registered, unfenced, and reachable by other brokers at
/// its advertised address. Only callers who may describe the cluster see details.
#[utoipa::path(get, path = "/readyz", operation_id = "readyz", tag = "Node",
    responses((status = 200, description = "Ready.", body = Ready), Failure))]
pub async fn readyz(call: HttpRequestContext) -> Result<Json<Ready>, Failure> {
    respond(&call, call.readiness().await)
}

/// Checks whether the node is ready and has caught up.
///
/// As `/readyz`, but a broker must also have been in the ISRs of all its partitions once since its
/// start. Partitions without a leader and replicas that a reassignment adds do not count.
#[utoipa::path(get, path = "/readyz/in-sync", operation_id = "readyzInSync", tag = "Node",
    responses((status = 200, description = "Ready.", body = Ready), Failure))]
pub async fn in_sync(call: HttpRequestContext) -> Result<Json<Ready>, Failure> {
    let readiness = call.readiness().await;
    respond(&call, readiness.and_then(|findings| call.check_caught_up().map(|()| findings)))
}

fn respond(
    call: &HttpRequestContext,
    readiness: Result<Vec<Finding>, String>,
) -> Result<Json<Ready>, Failure> {
    let status = "ready";
    match (readiness, call.may_see_state()) {
        (Ok(findings), true) => Ok(Json(Ready { status, findings })),
        (Ok(_), false) => Ok(Json(Ready { status, findings: Vec::new() })),
        (Err(reason), true) => Err(Failure::not_ready(reason)),
        (Err(_), false) => {
            Err(Failure::not_ready("this node is not ready; authenticate to see why"))
        }
    }
}

/// The same as `/readyz`, at the path that Redpanda uses.
#[utoipa::path(get, path = "/v1/status/ready", operation_id = "statusReady", tag = "Node",
    responses((status = 200, description = "Ready.", body = Ready), Failure))]
pub async fn status_ready(call: HttpRequestContext) -> Result<Json<Ready>, Failure> {
    readyz(call).await
}

/// Returns the node's metrics.
///
/// Uses the Prometheus text format, or OpenMetrics if the `Accept` header requests it.
#[utoipa::path(get, path = "/metrics", operation_id = "metrics", tag = "Node",
    responses((status = 200, description = "The metrics.",
        content((String = "text/plain"), (String = "application/openmetrics-text"))), Failure))]
pub async fn metrics(
    call: HttpRequestContext,
    headers: HeaderMap,
) -> Result<impl IntoResponse, Failure> {
    page(call, &headers, "/metrics", Metrics::encode).await
}

/// Returns the metrics that dashboards and alerts for Redpanda expect.
///
/// Uses the same formats as `/metrics`.
#[utoipa::path(get, path = "/public_metrics", operation_id = "publicMetrics", tag = "Node",
    responses((status = 200, description = "The metrics.",
        content((String = "text/plain"), (String = "application/openmetrics-text"))), Failure))]
pub async fn public_metrics(
    call: HttpRequestContext,
    headers: HeaderMap,
) -> Result<impl IntoResponse, Failure> {
    page(call, &headers, "/public_metrics", Metrics::encode_for_redpanda).await
}

async fn page(
    call: HttpRequestContext,
    headers: &HeaderMap,
    path: &'static str,
    encode: fn(&Metrics, NodeState, ExpositionFormat, Option<LabelFilter>) -> String,
) -> Result<impl IntoResponse + use<>, Failure> {
    call.check(RequestedApi::Http(path), (AclOperation::Describe, AclResource::Cluster))?;
    let permit = request_limits::acquire(&SCRAPES, "scrapes").await?;
    let state = node_state::of_node(&call.broker, call.kafka_address()).await;
    // The header may be repeated.
    let accepted = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let format = ExpositionFormat::accepted(&accepted.collect::<Vec<_>>().join(","));
    // Encoding the metrics of many partitions and groups is slow.
    let text = blocking::spawn(move || {
        // This task keeps running if the client disconnects, so it must own the permit.
        let _permit = permit;
        let (broker, sees_all) = (call.broker.clone(), call.visibility().sees_all());
        let filter: LabelFilter = Arc::new(move |name, value| {
            call.broker.security.authorizer.sees_label(call.requester(), name, value)
        });
        encode(&broker.metrics, state, format, (!sees_all).then_some(filter))
    });
    let text = text.await.unwrap_or_default();
    Ok(([(CONTENT_TYPE, format.content_type())], text))
}
