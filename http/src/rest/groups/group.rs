//! Consumer groups: list, describe, delete.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::Json;
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt};
use milena_protocol::api::delete_groups::DeleteGroupsRequest;
use milena_protocol::api::list_groups::ListGroupsRequest;
use milena_protocol::codec::Text;
use milena_protocol::ids::NodeId;
use serde::Serialize;
use tokio::time::timeout;
use utoipa::ToSchema;

use super::description::{CONSUMERS, GroupDescription};
use crate::context::error::Failure;
use crate::context::forwarding::VersionedRequest;
use crate::context::path::{ClusterPath, ClusterRequest, GroupPath};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{List, Relationship, ResourceMetadata, encode_path_segment};
use milena_broker::handlers::{delete_groups, list_groups};
use milena_broker::security::{AclOperation, AclResource};

/// A header with the brokers whose groups are missing from a list.
const MISSING_COORDINATORS: HeaderName = HeaderName::from_static("missing-coordinators");

/// The type of streams groups.
const STREAMS: &str = "streams";
/// The type of share groups.
const SHARE: &str = "share";

/// How long a coordinator may take to list its groups.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(5);

/// A consumer group.
#[derive(Debug, Serialize, ToSchema)]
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
    r#type: &'static str,
    /// Whether it has members of both protocols.
    is_mixed_consumer_group: bool,
    coordinator: Relationship,
    consumers: Relationship,
    lag_summary: Relationship,
}

impl ConsumerGroup {
    fn of(call: &HttpRequestContext, group: GroupDescription) -> Self {
        let id = encode_path_segment(&group.id);
        let path = format!("/consumer-groups/{id}");
        Self {
            kind: "KafkaConsumerGroup",
            metadata: call.resource(&path, &format!("/consumer-group={id}")),
            cluster_id: call.broker.cluster_id.to_string(),
            is_simple: group.is_simple,
            partition_assignor: group.assignor,
            state: screaming_snake_case(&group.state),
            r#type: group.kind,
            is_mixed_consumer_group: group.is_mixed,
            coordinator: call.link(&format!("/brokers/{}", call.coordinator(&group.id))),
            consumers: call.link(&format!("{path}/consumers")),
            lag_summary: call.link(&format!("{path}/lag-summary")),
            consumer_group_id: group.id,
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

/// The groups that all coordinators list.
#[derive(Debug, Default)]
pub struct GroupListing {
    /// The state of each consumer group and streams group, by its id.
    pub states: BTreeMap<Text, Text>,
    /// Which of them are streams groups.
    pub streams: BTreeSet<Text>,
    /// The state of each share group, by its id.
    pub share_states: BTreeMap<Text, Text>,
    /// The coordinators whose list is incomplete; −1 if some groups have no coordinator.
    pub missing: Vec<NodeId>,
}

impl HttpRequestContext {
    /// Lists the consumer groups, streams groups and share groups that the caller may describe.
    /// Coordinators that do not respond in time are reported as missing.
    pub async fn list_all_groups(&self, limit: Duration) -> GroupListing {
        let mut listed = GroupListing::default();
        let is_of_consumers = |kind: &str| kind.is_empty() || kind == CONSUMERS;
        let may_see_all = self.may_see(AclResource::Cluster);
        let answers = join_all(self.coordinators().into_iter().map(async |coordinator| {
            let asked = VersionedRequest::newest(ListGroupsRequest::default());
            let answer =
                timeout(limit, self.query_unfiltered(coordinator, asked, list_groups::handle));
            (coordinator, answer.await.ok().and_then(Result::ok))
        }));
        for (coordinator, answer) in answers.await {
            let Some(response) = answer else {
                listed.missing.push(coordinator);
                continue;
            };
            if !response.error_code.is_none() {
                listed.missing.push(coordinator);
            }
            // A remote broker lists all groups, because it sees this node as the caller.
            let groups = response.groups.into_iter();
            let groups = groups
                .filter(|group| may_see_all || self.may_see(AclResource::Group(&group.group_id)));
            for group in groups {
                if &*group.group_type == SHARE {
                    listed.share_states.insert(group.group_id, group.group_state);
                } else if &*group.group_type == STREAMS {
                    listed.streams.insert(group.group_id.clone());
                    listed.states.insert(group.group_id, group.group_state);
                } else if is_of_consumers(&group.protocol_type) {
                    listed.states.insert(group.group_id, group.group_state);
                }
            }
        }
        listed
    }
}

/// Lists the consumer groups of all coordinators.
///
/// If a coordinator does not respond, the list contains the groups of the others, and the
/// `Missing-Coordinators` header names it.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/consumer-groups",
    operation_id = "listConsumerGroups", tag = "Consumer groups", params(ClusterPath),
    responses(
        (status = 200, description = "The groups.", body = List<ConsumerGroup>,
            headers(("Missing-Coordinators" = String, description =
                "The brokers whose groups are missing from the list, separated by commas; -1 \
                stands for groups without a coordinator. Absent if the list is complete."))),
        Failure,
    ))]
pub async fn list(at: ClusterRequest<ClusterPath>) -> Result<Response, Failure> {
    let GroupListing { states, missing, .. } = at.list_all_groups(COORDINATOR_TIMEOUT).await;
    let list = at.list::<ConsumerGroup>("KafkaConsumerGroupList", "/consumer-groups", Vec::new());
    let parts = stream::iter(states.into_keys()).then(move |id| {
        let call = at.clone();
        // Omit groups that have since been deleted or that the caller may not describe.
        async move {
            call.group(&id).await.map(|group| ConsumerGroup::of(&call, group)).into_iter().collect()
        }
    });
    let mut response = list.into_streaming_response(parts);
    let missing: Vec<String> = missing.iter().map(ToString::to_string).collect();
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
    Ok(Json(ConsumerGroup::of(&at, group)))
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
    let request = DeleteGroupsRequest { groups_names: vec![id.into()] };
    let (right, asked) = ((AclOperation::Delete, id), VersionedRequest::newest(request));
    let response = at.send_to_coordinator(right, asked, delete_groups::handle).await?;
    // A remote coordinator logged this node as the caller, so log the real caller here.
    if at.coordinator(id) != at.broker.node_id {
        delete_groups::tell(&at.broker, &at.context::<DeleteGroupsRequest>(), &response);
    }
    let right = (AclOperation::Delete, AclResource::Group(id));
    for result in &response.results {
        at.check_answer(result.error_code, None, right)?;
    }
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
