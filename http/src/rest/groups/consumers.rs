//! The members of a group.

use axum::Json;
use milena_client::admin::GroupMember;
use serde::Serialize;
use utoipa::ToSchema;

use super::description::member;
use crate::context::error::Failure;
use crate::context::path::{ClusterRequest, ConsumerPath, GroupPath};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{
    List, Relationship, ResourceMetadata, check_repeated_ids, encode_path_segment,
};

/// A member of a consumer group.
#[derive(Serialize, ToSchema)]
pub struct Consumer {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    consumer_group_id: String,
    consumer_id: String,
    /// The group instance id, if this is a static member.
    instance_id: Option<String>,
    /// The member's client id.
    client_id: String,
    assignments: Relationship,
}

impl Consumer {
    fn of(call: &HttpRequestContext, group: &str, member: &GroupMember) -> Self {
        let (id, consumer) = (encode_path_segment(group), encode_path_segment(&member.member_id));
        let path = format!("/consumer-groups/{id}/consumers/{consumer}");
        let name = format!("/consumer-group={id}/consumer={consumer}");
        Self {
            kind: "KafkaConsumer",
            metadata: call.resource(&path, &name),
            cluster_id: call.broker.cluster_id.to_string(),
            consumer_group_id: group.to_owned(),
            consumer_id: member.member_id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            assignments: call.link(&format!("{path}/assignments")),
        }
    }
}

/// Lists the members of a group.
#[utoipa::path(get,
    path = "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}/consumers",
    operation_id = "listConsumers", tag = "Consumer groups", params(GroupPath),
    responses((status = 200, description = "The consumers.", body = List<Consumer>), Failure))]
pub async fn list(at: ClusterRequest<GroupPath>) -> Result<Json<List<Consumer>>, Failure> {
    let id = at.path.consumer_group_id.as_str();
    let group = at.group(id).await?.group;
    check_repeated_ids(group.members.iter().map(|_| id.len()))?;
    let data = group.members.iter().map(|member| Consumer::of(&at, id, member)).collect();
    let path = format!("/consumer-groups/{}/consumers", encode_path_segment(id));
    Ok(Json(at.list("KafkaConsumerList", &path, data)))
}

/// Describes a member of a group.
#[utoipa::path(get,
    path = "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}\
        /consumers/{consumer_id}",
    operation_id = "getConsumer", tag = "Consumer groups", params(ConsumerPath),
    responses((status = 200, description = "The consumer.", body = Consumer), Failure))]
pub async fn one(at: ClusterRequest<ConsumerPath>) -> Result<Json<Consumer>, Failure> {
    let id = at.path.consumer_group_id.as_str();
    let group = at.group(id).await?.group;
    Ok(Json(Consumer::of(&at, id, member(&group, &at.path.consumer_id)?)))
}
