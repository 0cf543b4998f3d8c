//! Topics: list, create, describe, grow and delete.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Json;
use axum::extract::Query;
use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::response::{IntoResponse, Response};
use milena_admin::key_moves::harm_of_growth;
use milena_broker::access::{AclOperation, AclResource};
use milena_client::admin::{self, CreatedTopic};
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::api::metadata::MetadataTopic;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Uuid};
use milena_reports::format::setting::implausible_amount;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use utoipa::{IntoParams, ToSchema};

use super::configs::warnings;
use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{ClusterPath, ClusterRequest, TopicPath};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{List, Relationship, ResourceMetadata};

/// How long to wait for a change by the active controller to reach this node.
const LEARNING_TIMEOUT: Duration = Duration::from_secs(5);

/// The metadata of a topic.
#[derive(Serialize, ToSchema)]
pub struct Topic {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    topic_name: String,
    /// Whether it is an internal Kafka topic.
    is_internal: bool,
    /// The number of replicas of its first partition.
    replication_factor: usize,
    partitions_count: usize,
    partitions: Relationship,
    configs: Relationship,
    partition_reassignments: Relationship,
    /// The operations that the caller is authorized to perform on it, if requested.
    authorized_operations: Vec<&'static str>,
}

/// The names of operations, by their number in the protocol.
const OPERATIONS: [(u32, &str); 8] = [
    (3, "READ"),
    (4, "WRITE"),
    (5, "CREATE"),
    (6, "DELETE"),
    (7, "ALTER"),
    (8, "DESCRIBE"),
    (10, "DESCRIBE_CONFIGS"),
    (11, "ALTER_CONFIGS"),
];

/// What to include in the description of topics.
#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct TopicQuery {
    /// Whether to include the operations that the caller is authorized to perform.
    #[serde(default, alias = "includeAuthorizedOperations")]
    include_authorized_operations: bool,
}

impl Topic {
    fn of(call: &HttpRequestContext, topic: &MetadataTopic, shown: &TopicQuery) -> Self {
        let name = topic.name.as_deref().unwrap_or_default();
        let replicas = topic.partitions.first().map_or(0, |first| first.replica_nodes.len());
        let operations =
            if shown.include_authorized_operations { topic.topic_authorized_operations } else { 0 };
        Self {
            authorized_operations: OPERATIONS
                .iter()
                .filter(|(bit, _)| operations & (1 << bit) != 0)
                .map(|(_, name)| *name)
                .collect(),
            ..Self::new(call, name, topic.partitions.len(), replicas, topic.is_internal)
        }
    }

    /// Builds a topic from a CreateTopics result, which may come from a validate-only request.
    fn from_validation(call: &HttpRequestContext, name: &str, created: CreatedTopic) -> Self {
        let partitions = usize::try_from(created.partitions).unwrap_or(0);
        let replicas = usize::try_from(created.replication_factor).unwrap_or(0);
        Self::new(call, name, partitions, replicas, false)
    }

    fn new(
        call: &HttpRequestContext,
        name: &str,
        partitions_count: usize,
        replication_factor: usize,
        is_internal: bool,
    ) -> Self {
        let path = format!("/topics/{name}");
        Self {
            kind: "KafkaTopic",
            metadata: call.resource(&path, &format!("/topic={name}")),
            cluster_id: call.broker.cluster_id.to_string(),
            topic_name: name.to_owned(),
            is_internal,
            replication_factor,
            partitions_count,
            partitions: call.link(&format!("{path}/partitions")),
            configs: call.link(&format!("{path}/configs")),
            partition_reassignments: call.link(&format!("{path}/partitions/-/reassignment")),
            authorized_operations: Vec::new(),
        }
    }
}

impl HttpRequestContext {
    /// Waits until this node's metadata shows the topic with at least `partitions` partitions. The
    /// active controller that made the change may be another node.
    pub async fn until_known(&self, topic: &str, partitions: i32) {
        let has_them = |image: &MetadataImage| {
            image.topic(topic).is_some_and(|topic| topic.partition_count() >= partitions)
        };
        let known = self.broker.metadata.until(has_them);
        // On timeout, the topic is described from the metadata that this node has.
        let _ = timeout(LEARNING_TIMEOUT, known).await;
    }

    /// Creates a topic and waits until it appears in this node's metadata.
    pub async fn create_topic(&self, new: NewTopic) -> Result<CreatedTopic, Failure> {
        let validate_only = new.validate_only;
        let topics = [new.parse()?];
        let results = self.admin().create_topics(&topics, validate_only).await?;
        let result = results.into_iter().next();
        let (name, result) = result.ok_or_else(|| Failure::bad_request("no topic was created"))?;
        let right = (AclOperation::Create, AclResource::Topic(&name));
        let created = result.map_err(|refused| self.rejection(refused, right))?;
        if !validate_only {
            self.until_known(&name, created.partitions).await;
        }
        Ok(created)
    }

    /// Deletes the topic with this id, or if that is zero, whichever has the name.
    pub async fn delete_topic(&self, name: &str, id: Uuid) -> Result<(), Failure> {
        let right = (AclOperation::Delete, AclResource::Topic(name));
        for (_, result) in self.admin().delete_topics_by_id(&[(name, id)]).await? {
            result.map_err(|refused| self.rejection(refused, right))?;
        }
        Ok(())
    }

    /// Says what more partitions would break, if the caller may add them. No lookup is made that
    /// would be denied on the topic, because that would be audited.
    pub async fn harm_of_growth(&self, name: &str, count: i32) -> Option<String> {
        let may = |operation| self.may(operation, AclResource::Topic(name));
        if !may(AclOperation::Alter) || !may(AclOperation::DescribeConfigs) {
            return None;
        }
        harm_of_growth(&self.admin(), name, count).await
    }

    /// Adds partitions to a topic and waits until they appear in this node's metadata.
    pub async fn grow_topic(&self, name: &str, growth: &Growth) -> Result<(), Failure> {
        let right = (AclOperation::Alter, AclResource::Topic(name));
        let result =
            self.admin().grow_topic(name, growth.partitions_count, growth.validate_only).await;
        result.map_err(|error| self.failure(error, right))?;
        if !growth.validate_only {
            self.until_known(name, growth.partitions_count).await;
        }
        Ok(())
    }
}

/// A topic to create.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewTopic {
    /// The topic name.
    #[schema(example = "orders")]
    topic_name: String,
    /// The number of partitions; `num.partitions` by default.
    partitions_count: Option<i32>,
    /// The replication factor; `default.replication.factor` by default.
    replication_factor: Option<i16>,
    /// The replicas of each partition, the preferred leader first. Use this instead of
    /// `partitions_count` and `replication_factor`.
    #[serde(default)]
    replicas_assignments: BTreeMap<String, Vec<i32>>,
    /// Configurations that differ from the defaults.
    #[serde(default)]
    configs: Vec<NewConfig>,
    /// Validate the request without creating the topic.
    #[serde(default)]
    validate_only: bool,
}

/// A configuration of a new topic.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewConfig {
    /// The name of the configuration.
    #[schema(example = "retention.ms")]
    name: String,
    /// The value of the configuration.
    #[schema(example = "86400000")]
    value: Option<String>,
}

impl NewTopic {
    fn parse(self) -> Result<admin::NewTopic, Failure> {
        let invalid =
            |why: String| Failure::from_error_code(ErrorCode::INVALID_REQUEST, Some(&why.into()));
        let mut topic = admin::NewTopic::new(self.topic_name)
            .partitions(self.partitions_count.unwrap_or(-1))
            .replication_factor(self.replication_factor.unwrap_or(-1));
        let count = self.replicas_assignments.len();
        if count > 0 && (topic.partitions, topic.replication_factor) != (-1, -1) {
            let message = "replicas_assignments excludes partitions_count and replication_factor";
            return Err(invalid(message.to_owned()));
        }
        let mut assignment = BTreeMap::new();
        for (index, replicas) in self.replicas_assignments {
            let not_a_number =
                |_| Failure::bad_request(format!("{index} is not a partition number"));
            let replicas: Vec<NodeId> = replicas.into_iter().map(NodeId).collect();
            assignment.insert(index.parse::<i32>().map_err(not_a_number)?, replicas);
        }
        if !assignment.keys().copied().eq((0..).take(count)) {
            return Err(invalid("the assigned partitions must be 0, 1, 2 and so on".to_owned()));
        }
        topic.assignment = assignment.into_values().collect();
        for NewConfig { name, value } in self.configs {
            let value =
                value.ok_or_else(|| invalid(format!("configuration {name} has no value")))?;
            topic.configs.push((name, value));
        }
        Ok(topic)
    }
}

/// Lists the topics that the caller may describe.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/topics", operation_id = "listTopics",
    tag = "Topics", params(ClusterPath, TopicQuery),
    responses((status = 200, description = "The topics.", body = List<Topic>), Failure))]
pub async fn list(
    at: ClusterRequest<ClusterPath>,
    Query(shown): Query<TopicQuery>,
) -> Result<Json<List<Topic>>, Failure> {
    let data = at.topics().await.iter().map(|topic| Topic::of(&at, topic, &shown)).collect();
    Ok(Json(at.list("KafkaTopicList", "/topics", data)))
}

/// Creates a topic.
///
/// When the response arrives, the partitions have leaders and can be written to.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/topics", operation_id = "createTopic",
    tag = "Topics", params(ClusterPath), request_body = NewTopic,
    responses(
        (status = 201, description = "The topic.", body = Topic,
            headers(("Location" = String, description = "The URL of the topic."))),
        (status = 200, description = "The topic, if `validate_only` is set.", body = Topic),
        Failure,
    ))]
pub async fn create(
    at: ClusterRequest<ClusterPath>,
    JsonBody(new): JsonBody<NewTopic>,
) -> Result<Response, Failure> {
    let (name, validate_only) = (new.topic_name.clone(), new.validate_only);
    let warnings = warnings::headers(
        new.configs.iter().filter_map(|it| implausible_amount(&it.name, it.value.as_deref()?)),
    );
    let result = at.create_topic(new).await?;
    if validate_only {
        return Ok((warnings, Json(Topic::from_validation(&at, &name, result))).into_response());
    }
    let topic = match at.topic(&name).await {
        Ok(topic) => Topic::of(&at, &topic, &TopicQuery::default()),
        // Users may create topics that they may not describe.
        Err(_) => Topic::from_validation(&at, &name, result),
    };
    let location = at.url(&format!("/topics/{name}"));
    Ok((StatusCode::CREATED, [(LOCATION, location)], warnings, Json(topic)).into_response())
}

/// Describes a topic.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/topics/{topic_name}",
    operation_id = "getTopic", tag = "Topics", params(TopicPath, TopicQuery),
    responses((status = 200, description = "The topic.", body = Topic), Failure))]
pub async fn one(
    at: ClusterRequest<TopicPath>,
    Query(shown): Query<TopicQuery>,
) -> Result<Json<Topic>, Failure> {
    let topic = at.topic(&at.path.topic_name).await?;
    Ok(Json(Topic::of(&at, &topic, &shown)))
}

/// Deletes a topic with all its records.
#[utoipa::path(delete, path = "/v3/clusters/{cluster_id}/topics/{topic_name}",
    operation_id = "deleteTopic", tag = "Topics", params(TopicPath),
    responses((status = 204, description = "Deleted."), Failure))]
pub async fn delete(at: ClusterRequest<TopicPath>) -> Result<StatusCode, Failure> {
    at.delete_topic(&at.path.topic_name, Uuid::ZERO).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// An increase of a topic's partition count.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Growth {
    /// The new number of partitions; must be larger than the current one.
    #[schema(example = 4)]
    pub partitions_count: i32,
    /// Validate the change without applying it.
    #[serde(default)]
    pub validate_only: bool,
}

/// Adds partitions to a topic.
///
/// Keys may map to different partitions afterwards. So the request fails for a compacted topic with
/// records, and while a share group with key order has unfinished jobs in the topic.
#[utoipa::path(patch, path = "/v3/clusters/{cluster_id}/topics/{topic_name}",
    operation_id = "growTopic", tag = "Topics", params(TopicPath), request_body = Growth,
    responses((status = 200, description = "The topic.", body = Topic), Failure))]
pub async fn grow(
    at: ClusterRequest<TopicPath>,
    JsonBody(growth): JsonBody<Growth>,
) -> Result<Json<Topic>, Failure> {
    let name = at.path.topic_name.as_str();
    if let Some(harm) = at.harm_of_growth(name, growth.partitions_count).await {
        let step = "if that is intended, use `milena topic alter --partitions COUNT --yes`";
        return Err(Failure::unprocessable(format!("{harm}; {step}")));
    }
    at.grow_topic(name, &growth).await?;
    let topic = at.topic(name).await?;
    Ok(Json(Topic::of(&at, &topic, &TopicQuery::default())))
}
