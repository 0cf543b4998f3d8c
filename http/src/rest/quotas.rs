//! Quotas of users, client ids and IP addresses.

use std::collections::BTreeMap;

use axum::Json;
use axum::http::StatusCode;
use milena_broker::access::{AclOperation, AclResource};
use milena_client::admin::{QuotaEntity, QuotaSubject};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{ClusterPath, ClusterRequest};
use crate::context::resource::List;

/// The quotas of some clients, on each broker.
#[derive(Serialize, ToSchema)]
pub struct Quota {
    kind: &'static str,
    cluster_id: String,
    /// The names for `user`, `client-id`, both, or `ip`. Null is the default, for all that have no
    /// quota of their own.
    #[schema(value_type = Object, example = json!({"user": "alice"}))]
    clients: BTreeMap<String, Option<String>>,
    /// The value of each limit.
    #[schema(example = json!({"producer_byte_rate": 1048576}))]
    limits: BTreeMap<String, f64>,
}

/// Changes of the quotas of some clients, which are applied atomically.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct QuotaAlteration {
    /// The names for `user`, `client-id`, both, or `ip`. Null is the default, for all that have no
    /// quota of their own.
    #[schema(value_type = Object, example = json!({"user": "alice"}))]
    clients: BTreeMap<String, Option<String>>,
    /// The new value of each limit; null removes it. The limits are `producer_byte_rate`,
    /// `consumer_byte_rate`, `request_percentage`, `controller_mutation_rate`, and for `ip`
    /// `connection_creation_rate`.
    #[schema(value_type = Object, example = json!({"producer_byte_rate": 1048576}))]
    limits: BTreeMap<String, Option<f64>>,
    /// Validate the changes without applying them.
    #[serde(default)]
    validate_only: bool,
}

/// Lists all quotas.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/quotas", operation_id = "listQuotas",
    tag = "Quotas", params(ClusterPath),
    responses((status = 200, description = "The quotas.", body = List<Quota>), Failure))]
pub async fn list(at: ClusterRequest<ClusterPath>) -> Result<Json<List<Quota>>, Failure> {
    let right = (AclOperation::DescribeConfigs, AclResource::Cluster);
    let quotas = at.admin().quotas().await.map_err(|error| at.failure(error, right))?;
    let data = quotas.into_iter().map(|(entity, limits)| Quota {
        kind: "KafkaQuota",
        cluster_id: at.broker.cluster_id.to_string(),
        clients: entity.0.into_iter().map(|(it, name)| (it.name().to_owned(), name)).collect(),
        limits,
    });
    Ok(Json(at.list("KafkaQuotaList", "/quotas", data.collect())))
}

/// Sets or removes quotas.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/quotas:alter",
    operation_id = "alterQuotas", tag = "Quotas", params(ClusterPath),
    request_body = QuotaAlteration,
    responses((status = 204, description = "Changed."), Failure))]
pub async fn alter(
    at: ClusterRequest<ClusterPath>,
    JsonBody(new): JsonBody<QuotaAlteration>,
) -> Result<StatusCode, Failure> {
    let mut entity = QuotaEntity::default();
    for (key, name) in new.clients {
        let Some(subject) = QuotaSubject::ALL.into_iter().find(|it| it.name() == key) else {
            let message = format!("clients cannot have {key:?}; use user, client-id or ip");
            return Err(Failure::bad_request(message));
        };
        entity.0.insert(subject, name);
    }
    if new.limits.is_empty() {
        return Err(Failure::bad_request("limits is empty; a limit that is null is removed"));
    }
    let changes = Vec::from_iter(new.limits);
    let result = at.admin().alter_quotas(&entity, &changes, new.validate_only).await;
    result
        .map_err(|error| at.failure(error, (AclOperation::AlterConfigs, AclResource::Cluster)))?;
    Ok(StatusCode::NO_CONTENT)
}
