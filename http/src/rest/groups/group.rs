//! Consumer groups: list, describe, delete.

use axum::Json;
use axum::extract::Query;
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use futures_util::stream::{self, StreamExt};
use milena_admin::brokers::RESPONSE_TIMEOUT;
use milena_admin::groups::{GroupListing, SHARE, lag};
use milena_client::admin::{DescribedGroup, GroupDetails};
use milena_client::consumer::Isolation;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::context::error::Failure;
use crate::context::isolation::Level;
use crate::context::path::{ClusterPath, ClusterRequest, GroupPath};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{List, Relationship, ResourceMetadata, encode_path_segment};

/// A header with the brokers whose groups are missing from a list.
const MISSING_COORDINATORS: HeaderName = HeaderName::from_static("missing-coordinators");

/// A consumer group.
#[derive(Serialize, ToSchema)]
pub struct ConsumerGroup {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    consumer_group_id: String,
    /// Whether it only stores offsets, and its consumers assign partitions themselves.
    is_simple: bool,
    /// The partition assignor; empty if the group has no members.
    partition_assignor: String,
    /// `EMPTY`, `PREPARING_REBALANCE`, `COMPLETING_REBALANCE`, `ASSIGNING`, `RECONCILING`, `STABLE`
    /// or `DEAD`.
    #[schema(example = "STABLE")]
    state: String,
    /// `CLASSIC`, `CONSUMER` or, for a Kafka Streams application, `STREAMS`.
    #[schema(example = "CLASSIC")]
    r#type: String,
    /// Whether it has members of both protocols.
    is_mixed_consumer_group: bool,
    /// The group's lag, with `include_lag`. Absent if it has committed no offset, or the leader of
    /// one of its partitions does not respond.
    #[serde(skip_serializing_if = "Option::is_none")]
    lag: Option<TotalLag>,
    coordinator: Relationship,
    consumers: Relationship,
    lag_summary: Relationship,
}

/// The lag of a group over all its partitions.
#[derive(Serialize, ToSchema)]
pub struct TotalLag {
    /// The sum of all lags.
    total_lag: i64,
    /// Present if the sum counts all records of assigned partitions without a committed offset.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    lag_is_upper_bound: bool,
    /// Present if the sum omits partitions with neither a consumer nor a committed offset.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    lag_is_partial: bool,
    /// The age of the oldest record left to read, in seconds; null if it is unknown.
    max_lag_seconds: Option<f64>,
}

impl TotalLag {
    /// Measures the lag of a group.
    pub(super) async fn of(
        call: &HttpRequestContext,
        group: &DescribedGroup,
        isolation: Isolation,
    ) -> Option<Self> {
        let lags = call.lags(group, isolation, None).await.ok()?;
        let total = call.total_lag(&lags);
        let max_lag_seconds = lag::oldest(&lags).map(|age| age.as_secs_f64());
        Some(Self {
            total_lag: total.offsets?,
            lag_is_upper_bound: total.is_upper_bound(),
            lag_is_partial: total.is_partial(),
            max_lag_seconds,
        })
    }
}

/// What to include in a list of consumer groups.
#[derive(Clone, Copy, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct GroupListQuery {
    /// Whether to include the lag of each group, which takes longer.
    #[serde(default)]
    include_lag: bool,
    /// Which records count as lag, as for `lag-summary`.
    #[serde(default)]
    #[param(inline)]
    isolation_level: Level,
}

impl ConsumerGroup {
    fn of(call: &HttpRequestContext, details: GroupDetails, lag: Option<TotalLag>) -> Self {
        let group = details.group;
        let id = encode_path_segment(&group.group);
        let path = format!("/consumer-groups/{id}");
        Self {
            kind: "KafkaConsumerGroup",
            metadata: call.resource(&path, &format!("/consumer-group={id}")),
            cluster_id: call.broker.cluster_id.to_string(),
            is_simple: details.protocol_type.is_empty(),
            partition_assignor: group.assignor,
            state: screaming_snake_case(&group.state),
            r#type: group.kind.to_uppercase(),
            is_mixed_consumer_group: details.is_mixed,
            lag,
            coordinator: call.link(&format!("/brokers/{}", call.coordinator(&group.group))),
            consumers: call.link(&format!("{path}/consumers")),
            lag_summary: call.link(&format!("{path}/lag-summary")),
            consumer_group_id: group.group,
        }
    }
}

/// Converts a state to Confluent's spelling: `PreparingRebalance` to `PREPARING_REBALANCE`.
fn screaming_snake_case(name: &str) -> String {
    let mut screamed = String::with_capacity(name.len() + 2);
    for letter in name.chars() {
        if letter.is_uppercase() && !screamed.is_empty() {
            screamed.push('_');
        }
        screamed.extend(letter.to_uppercase());
    }
    screamed
}

/// Lists the consumer groups of all coordinators.
///
/// If a coordinator does not respond, the list contains the groups of the others, and the
/// `Missing-Coordinators` header names it.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/consumer-groups",
    operation_id = "listConsumerGroups", tag = "Consumer groups",
    params(ClusterPath, GroupListQuery),
    responses(
        (status = 200, description = "The groups.", body = List<ConsumerGroup>,
            headers(("Missing-Coordinators" = String, description =
                "The brokers whose groups are missing from the list, separated by commas; -1 \
                stands for groups without a coordinator. Absent if the list is complete."))),
        Failure,
    ))]
pub async fn list(
    at: ClusterRequest<ClusterPath>,
    Query(query): Query<GroupListQuery>,
) -> Result<Response, Failure> {
    let GroupListing { mut groups, missing } = at.list_all_groups(RESPONSE_TIMEOUT).await?;
    groups.retain(|group| group.kind != SHARE);
    let list = at.list::<ConsumerGroup>("KafkaConsumerGroupList", "/consumer-groups", Vec::new());
    let parts = stream::iter(groups).then(move |listed| {
        let call = at.clone();
        async move {
            // Omit groups that have since been deleted or that the caller may not describe.
            let Ok(found) = call.group(&listed.group).await else { return Vec::new() };
            let lag = match query.include_lag {
                true => TotalLag::of(&call, &found.group, query.isolation_level.into()).await,
                false => None,
            };
            vec![ConsumerGroup::of(&call, found, lag)]
        }
    });
    let mut response = list.into_streaming_response(parts);
    let missing: Vec<String> = missing.iter().map(|(node, _)| node.to_string()).collect();
    match HeaderValue::from_str(&missing.join(", ")) {
        Ok(named) if !missing.is_empty() => {
            response.headers_mut().insert(MISSING_COORDINATORS, named);
        }
        _ => {}
    }
    Ok(response)
}

/// Describes a consumer group.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}",
    operation_id = "getConsumerGroup", tag = "Consumer groups", params(GroupPath),
    responses((status = 200, description = "The group.", body = ConsumerGroup), Failure))]
pub async fn one(at: ClusterRequest<GroupPath>) -> Result<Json<ConsumerGroup>, Failure> {
    let group = at.group(&at.path.consumer_group_id).await?;
    Ok(Json(ConsumerGroup::of(&at, group, None)))
}

/// Deletes a group and its committed offsets.
///
/// Fails while the group has members.
#[utoipa::path(delete, path = "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}",
    operation_id = "deleteConsumerGroup", tag = "Consumer groups", params(GroupPath),
    responses((status = 204, description = "Deleted."), Failure))]
pub async fn delete(at: ClusterRequest<GroupPath>) -> Result<StatusCode, Failure> {
    let id = at.path.consumer_group_id.as_str();
    at.group(id).await?;
    at.delete_group(id).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[cfg(test)]
mod tests {
    use super::screaming_snake_case;

    /// A client that knows Confluent's states would not recognise these.
    #[test]
    fn states_are_written_as_confluent_does() {
        assert_eq!(screaming_snake_case("PreparingRebalance"), "PREPARING_REBALANCE");
        assert_eq!(screaming_snake_case("Stable"), "STABLE");
        assert_eq!(screaming_snake_case(""), "");
    }
}
