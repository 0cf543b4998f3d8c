//! ACL resources, as in Confluent's API. Without an authorizer, every request fails with
//! SECURITY_DISABLED.

use std::fmt::Write as _;

use axum::Json;
use axum::extract::Query;
use axum::extract::rejection::QueryRejection;
use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::response::{IntoResponse, Response};
use milena_broker::handlers::{create_acls, delete_acls, describe_acls};
use milena_broker::security::AclResource;
use milena_protocol::acl::{
    ANY, AclOperation, AclPatternType, AclPermission, AclResourceType, MATCH,
};
use milena_protocol::api::create_acls::{CreateAclsCreation, CreateAclsRequest};
use milena_protocol::api::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use milena_protocol::api::describe_acls::DescribeAclsRequest;
use milena_protocol::codec::Text;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{ClusterPath, ClusterRequest};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{List, encode_path_segment};

/// The fields of an ACL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AclFields {
    /// `TOPIC`, `GROUP`, `CLUSTER`, `TRANSACTIONAL_ID`, `DELEGATION_TOKEN` or `USER`.
    #[schema(example = "TOPIC")]
    resource_type: String,
    /// The resource name, a prefix of names, or `*` for all. The cluster is called `kafka-cluster`.
    #[schema(example = "orders")]
    resource_name: String,
    /// `LITERAL` or `PREFIXED`.
    #[schema(example = "LITERAL")]
    pattern_type: String,
    /// The principal; `User:*` for all users.
    #[schema(example = "User:alice")]
    principal: String,
    /// The client's IP address; `*` for all.
    #[schema(example = "*")]
    host: String,
    /// The operation, such as `READ`.
    #[schema(example = "READ")]
    operation: String,
    /// `ALLOW` or `DENY`.
    #[schema(example = "ALLOW")]
    permission: String,
}

/// A batch of ACLs to create.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewAcls {
    data: Vec<AclFields>,
}

/// An access control entry (ACL).
#[derive(Debug, Serialize, ToSchema)]
pub struct KafkaAcl {
    /// `KafkaAcl`.
    kind: &'static str,
    metadata: AclMetadata,
    /// The cluster id.
    cluster_id: String,
    #[serde(flatten)]
    fields: AclFields,
}

/// The link to an ACL.
#[derive(Debug, Serialize, ToSchema)]
pub struct AclMetadata {
    /// The URL that selects exactly this ACL.
    #[serde(rename = "self")]
    itself: String,
}

/// The ACLs that were deleted.
#[derive(Debug, Serialize, ToSchema)]
pub struct DeletedAcls {
    data: Vec<KafkaAcl>,
}

/// A filter for ACLs.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct AclQuery {
    /// The type of the resource, or `ANY`.
    resource_type: Option<String>,
    /// The name of the resource. By default all.
    resource_name: Option<String>,
    /// `LITERAL`, `PREFIXED`, `ANY`, or `MATCH` for all patterns that apply to the name.
    pattern_type: Option<String>,
    /// The principal. By default all.
    principal: Option<String>,
    /// The host. By default all.
    host: Option<String>,
    /// The operation, or `ANY`.
    operation: Option<String>,
    /// `ALLOW`, `DENY` or `ANY`.
    permission: Option<String>,
}

/// A filter with the codes of Kafka's protocol.
struct AclSelection {
    resource_type: i8,
    pattern_type: i8,
    operation: i8,
    permission: i8,
    resource_name: Option<Text>,
    principal: Option<Text>,
    host: Option<Text>,
}

/// Returns the code for a name, or a 400 failure if the name is unknown.
fn code(field: &str, name: &str, known: Option<i8>) -> Result<i8, Failure> {
    known.ok_or_else(|| Failure::bad_request(format!("{field} cannot be {name:?}")))
}

impl AclQuery {
    /// Parses the query. `default` is the value for type fields that it omits.
    fn read(self, default: Option<&str>) -> Result<AclSelection, Failure> {
        let restriction = |field: &str, name: Option<String>, known: fn(&str) -> Option<i8>| {
            let Some(name) = name.as_deref().filter(|name| !name.is_empty()).or(default) else {
                return Err(Failure::bad_request(format!("{field} is missing; it may be ANY")));
            };
            let any = name.eq_ignore_ascii_case("ANY").then_some(ANY);
            code(field, name, any.or_else(|| known(name)))
        };
        let pattern = |name: &str| {
            let matching = name.eq_ignore_ascii_case("MATCH").then_some(MATCH);
            matching.or_else(|| AclPatternType::from_name(name).map(AclPatternType::code))
        };
        let text = |text: Option<String>| text.filter(|text| !text.is_empty()).map(Text::from);
        Ok(AclSelection {
            resource_type: restriction("resource_type", self.resource_type, |name| {
                AclResourceType::from_name(name).map(AclResourceType::code)
            })?,
            pattern_type: restriction("pattern_type", self.pattern_type, pattern)?,
            operation: restriction("operation", self.operation, |name| {
                AclOperation::from_name(name).map(AclOperation::code)
            })?,
            permission: restriction("permission", self.permission, |name| {
                AclPermission::from_name(name).map(AclPermission::code)
            })?,
            resource_name: text(self.resource_name),
            principal: text(self.principal),
            host: text(self.host),
        })
    }
}

impl AclFields {
    fn to_creation(&self) -> Result<CreateAclsCreation, Failure> {
        let resource_type = AclResourceType::from_name(&self.resource_type);
        let pattern_type = AclPatternType::from_name(&self.pattern_type);
        let operation = AclOperation::from_name(&self.operation);
        let permission = AclPermission::from_name(&self.permission);
        let resource_type = resource_type.map(AclResourceType::code);
        Ok(CreateAclsCreation {
            resource_type: code("resource_type", &self.resource_type, resource_type)?,
            resource_name: self.resource_name.as_str().into(),
            resource_pattern_type: code(
                "pattern_type",
                &self.pattern_type,
                pattern_type.map(AclPatternType::code),
            )?,
            principal: self.principal.as_str().into(),
            host: self.host.as_str().into(),
            operation: code("operation", &self.operation, operation.map(AclOperation::code))?,
            permission_type: code(
                "permission",
                &self.permission,
                permission.map(AclPermission::code),
            )?,
        })
    }

    /// Returns the path, relative to the cluster, that selects exactly this ACL.
    fn path(&self) -> String {
        let mut path = "/acls".to_owned();
        for (at, (name, value)) in [
            ("resource_type", &self.resource_type),
            ("resource_name", &self.resource_name),
            ("pattern_type", &self.pattern_type),
            ("principal", &self.principal),
            ("host", &self.host),
            ("operation", &self.operation),
            ("permission", &self.permission),
        ]
        .into_iter()
        .enumerate()
        {
            let mark = if at == 0 { '?' } else { '&' };
            let _ = write!(path, "{mark}{name}={}", encode_path_segment(value));
        }
        path
    }

    fn into_resource(self, at: &HttpRequestContext) -> KafkaAcl {
        KafkaAcl {
            kind: "KafkaAcl",
            metadata: AclMetadata { itself: at.url(&self.path()) },
            cluster_id: at.broker.cluster_id.to_string(),
            fields: self,
        }
    }
}

/// Returns the name for a code, or the number itself if a newer Kafka version introduced it.
fn name(code: i8, known: Option<&'static str>) -> String {
    known.map_or_else(|| code.to_string(), str::to_owned)
}

/// Builds an ACL from the codes and strings of the Kafka protocol.
fn fields(
    (resource_type, resource_name, pattern_type): (i8, &Text, i8),
    (principal, host): (&Text, &Text),
    (operation, permission): (i8, i8),
) -> AclFields {
    let resource = AclResourceType::from_code(resource_type).map(AclResourceType::name);
    let pattern = AclPatternType::from_code(pattern_type).map(AclPatternType::name);
    AclFields {
        resource_type: name(resource_type, resource),
        resource_name: resource_name.to_string(),
        pattern_type: name(pattern_type, pattern),
        principal: principal.to_string(),
        host: host.to_string(),
        operation: name(operation, AclOperation::from_code(operation).map(AclOperation::name)),
        permission: name(permission, AclPermission::from_code(permission).map(AclPermission::name)),
    }
}

/// Lists the ACLs that match a filter.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/acls",
    operation_id = "listAcls", tag = "ACLs", params(ClusterPath, AclQuery),
    responses((status = 200, description = "The entries.", body = List<KafkaAcl>), Failure))]
pub async fn list(
    at: ClusterRequest<ClusterPath>,
    query: Result<Query<AclQuery>, QueryRejection>,
) -> Result<Json<List<KafkaAcl>>, Failure> {
    let Query(query) = query.map_err(Failure::bad_query)?;
    let selection = query.read(Some("ANY"))?;
    let request = DescribeAclsRequest {
        resource_type_filter: selection.resource_type,
        resource_name_filter: selection.resource_name,
        pattern_type_filter: selection.pattern_type,
        principal_filter: selection.principal,
        host_filter: selection.host,
        operation: selection.operation,
        permission_type: selection.permission,
    };
    let context = at.context::<DescribeAclsRequest>();
    let response = describe_acls::handle(&at.broker, &context, request);
    let right = (AclOperation::Describe, AclResource::Cluster);
    at.check_answer(response.error_code, response.error_message.as_ref(), right)?;
    let entries = response.resources.iter().flat_map(|resource| {
        let named = (resource.resource_type, &resource.resource_name, resource.pattern_type);
        resource.acls.iter().map(move |acl| {
            let rights = (acl.operation, acl.permission_type);
            fields(named, (&acl.principal, &acl.host), rights)
        })
    });
    let data = entries.map(|entry| entry.into_resource(&at)).collect();
    Ok(Json(at.list("KafkaAclList", "/acls", data)))
}

/// Creates an ACL. Succeeds if it already exists.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/acls",
    operation_id = "createAcl", tag = "ACLs", params(ClusterPath), request_body = AclFields,
    responses((status = 201, description = "Created; `Location` names it."), Failure))]
pub async fn create(
    at: ClusterRequest<ClusterPath>,
    JsonBody(new): JsonBody<AclFields>,
) -> Result<Response, Failure> {
    let location = at.url(&new.path());
    create_all(&at, &[new]).await?;
    Ok((StatusCode::CREATED, [(LOCATION, location)]).into_response())
}

/// Creates several ACLs.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/acls:batch",
    operation_id = "createAcls", tag = "ACLs", params(ClusterPath), request_body = NewAcls,
    responses((status = 204, description = "Created."), Failure))]
pub async fn create_many(
    at: ClusterRequest<ClusterPath>,
    JsonBody(new): JsonBody<NewAcls>,
) -> Result<StatusCode, Failure> {
    create_all(&at, &new.data).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn create_all(at: &HttpRequestContext, new: &[AclFields]) -> Result<(), Failure> {
    let creations = new.iter().map(AclFields::to_creation).collect::<Result<_, _>>()?;
    let request = CreateAclsRequest { creations };
    let context = at.context::<CreateAclsRequest>();
    let response = create_acls::handle(at.broker.clone(), context, request).await;
    let right = (AclOperation::Alter, AclResource::Cluster);
    let mut results = response.results.iter();
    results.try_for_each(|it| at.check_answer(it.error_code, it.error_message.as_ref(), right))
}

/// Deletes the ACLs that match a filter. `resource_type`, `pattern_type`, `operation` and
/// `permission` are required, but may be `ANY`.
#[utoipa::path(delete, path = "/v3/clusters/{cluster_id}/acls",
    operation_id = "deleteAcls", tag = "ACLs", params(ClusterPath, AclQuery),
    responses((status = 200, description = "The deleted entries.", body = DeletedAcls), Failure))]
pub async fn delete(
    at: ClusterRequest<ClusterPath>,
    query: Result<Query<AclQuery>, QueryRejection>,
) -> Result<Json<DeletedAcls>, Failure> {
    let Query(query) = query.map_err(Failure::bad_query)?;
    let selection = query.read(None)?;
    let filter = DeleteAclsFilter {
        resource_type_filter: selection.resource_type,
        resource_name_filter: selection.resource_name,
        pattern_type_filter: selection.pattern_type,
        principal_filter: selection.principal,
        host_filter: selection.host,
        operation: selection.operation,
        permission_type: selection.permission,
    };
    let context = at.context::<DeleteAclsRequest>();
    let request = DeleteAclsRequest { filters: vec![filter] };
    let response = delete_acls::handle(at.broker.clone(), context, request).await;
    let mut deleted = Vec::new();
    let right = (AclOperation::Alter, AclResource::Cluster);
    for result in &response.filter_results {
        at.check_answer(result.error_code, result.error_message.as_ref(), right)?;
        deleted.extend(result.matching_acls.iter().map(|acl| {
            let named = (acl.resource_type, &acl.resource_name, acl.pattern_type);
            fields(named, (&acl.principal, &acl.host), (acl.operation, acl.permission_type))
        }));
    }
    deleted.sort();
    Ok(Json(DeletedAcls { data: deleted.into_iter().map(|it| it.into_resource(&at)).collect() }))
}
