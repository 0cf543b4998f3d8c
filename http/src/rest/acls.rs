//! ACL resources, as in Confluent's API. Without an authorizer, every request fails with
//! SECURITY_DISABLED.

use std::fmt::Write as _;

use axum::Json;
use axum::extract::Query;
use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::response::{IntoResponse, Response};
use milena_admin::acls::check_denials;
use milena_client::admin::{
    Acl, AclFilter, AclOperation, AclPatternFilter, AclPatternType, AclPermission, AclResourceType,
};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{ClusterPath, ClusterRequest};
use crate::context::permissions::{ALTER_CLUSTER, DESCRIBE_CLUSTER};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{List, encode_path_segment};

/// The fields of an ACL.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize, ToSchema)]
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
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewAcls {
    data: Vec<AclFields>,
}

/// An access control entry (ACL).
#[derive(Serialize, ToSchema)]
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
#[derive(Serialize, ToSchema)]
pub struct AclMetadata {
    /// The URL that selects exactly this ACL.
    #[serde(rename = "self")]
    itself: String,
}

/// The ACLs that were deleted.
#[derive(Serialize, ToSchema)]
pub struct DeletedAcls {
    data: Vec<KafkaAcl>,
}

/// A filter for ACLs.
#[derive(Default, Deserialize, IntoParams)]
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

/// Parses the name of an enum's value.
///
/// # Errors
/// 400 if the name is unknown.
pub fn parse_name<T>(field: &str, name: &str, parse: fn(&str) -> Option<T>) -> Result<T, Failure> {
    parse(name).ok_or_else(|| Failure::bad_request(format!("{field} cannot be {name:?}")))
}

/// Parses a type field of a filter; `None` for `ANY`.
fn restriction<T>(
    field: &str,
    name: Option<String>,
    is_required: bool,
    parse: fn(&str) -> Option<T>,
) -> Result<Option<T>, Failure> {
    match name.filter(|name| !name.is_empty()) {
        None if is_required => {
            Err(Failure::bad_request(format!("{field} is missing; it may be ANY")))
        }
        Some(name) if !name.eq_ignore_ascii_case("ANY") => {
            parse_name(field, &name, parse).map(Some)
        }
        _ => Ok(None),
    }
}

impl AclQuery {
    /// Parses the query. With `required`, no type field may be omitted.
    fn parse(self, required: bool) -> Result<AclFilter, Failure> {
        let pattern = |name: &str| match name.eq_ignore_ascii_case("MATCH") {
            true => Some(AclPatternFilter::Match),
            false => AclPatternType::from_name(name).map(AclPatternFilter::Exactly),
        };
        let text = |text: Option<String>| text.filter(|text| !text.is_empty());
        let Self { resource_type, pattern_type, operation, permission, .. } = self;
        Ok(AclFilter {
            resource_type: restriction(
                "resource_type",
                resource_type,
                required,
                AclResourceType::from_name,
            )?,
            pattern: restriction("pattern_type", pattern_type, required, pattern)?
                .unwrap_or_default(),
            operation: restriction("operation", operation, required, AclOperation::from_name)?,
            permission: restriction("permission", permission, required, AclPermission::from_name)?,
            resource_name: text(self.resource_name),
            principal: text(self.principal),
            host: text(self.host),
        })
    }
}

impl From<Acl> for AclFields {
    fn from(acl: Acl) -> Self {
        Self {
            resource_type: acl.resource_type.name().to_owned(),
            resource_name: acl.resource_name,
            pattern_type: acl.pattern.name().to_owned(),
            principal: acl.principal,
            host: acl.host,
            operation: acl.operation.name().to_owned(),
            permission: acl.permission.name().to_owned(),
        }
    }
}

impl AclFields {
    fn parse(self) -> Result<Acl, Failure> {
        Ok(Acl {
            resource_type: parse_name(
                "resource_type",
                &self.resource_type,
                AclResourceType::from_name,
            )?,
            resource_name: self.resource_name,
            pattern: parse_name("pattern_type", &self.pattern_type, AclPatternType::from_name)?,
            principal: self.principal,
            host: self.host,
            operation: parse_name("operation", &self.operation, AclOperation::from_name)?,
            permission: parse_name("permission", &self.permission, AclPermission::from_name)?,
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

    /// Adds the link to the ACL.
    pub fn into_resource(self, at: &HttpRequestContext) -> KafkaAcl {
        KafkaAcl {
            kind: "KafkaAcl",
            metadata: AclMetadata { itself: at.url(&self.path()) },
            cluster_id: at.broker.cluster_id.to_string(),
            fields: self,
        }
    }
}

impl HttpRequestContext {
    /// Creates ACLs. Those that exist already are left as they are.
    ///
    /// # Errors
    /// The first failure. Other ACLs may have been created.
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<(), Failure> {
        check_denials(acls).map_err(Failure::bad_request)?;
        let mut results = self.admin().create_acls(acls).await?.into_iter();
        results.try_for_each(|it| it.map_err(|refused| self.rejection(refused, ALTER_CLUSTER)))
    }

    /// Deletes the ACLs that match a filter, and returns them.
    pub async fn delete_acls(&self, filter: AclFilter) -> Result<Vec<Acl>, Failure> {
        let result = self.admin().delete_acls(&[filter]).await?.pop().unwrap_or(Ok(Vec::new()));
        result.map_err(|refused| self.rejection(refused, ALTER_CLUSTER))
    }
}

/// Lists the ACLs that match a filter.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/acls",
    operation_id = "listAcls", tag = "ACLs", params(ClusterPath, AclQuery),
    responses((status = 200, description = "The matching ACLs.", body = List<KafkaAcl>), Failure))]
pub async fn list(
    at: ClusterRequest<ClusterPath>,
    Query(query): Query<AclQuery>,
) -> Result<Json<List<KafkaAcl>>, Failure> {
    let filter = query.parse(false)?;
    let acls = at.admin().describe_acls(&filter).await;
    let acls = acls.map_err(|error| at.failure(error, DESCRIBE_CLUSTER))?;
    let data = acls.into_iter().map(|acl| AclFields::from(acl).into_resource(&at)).collect();
    Ok(Json(at.list("KafkaAclList", "/acls", data)))
}

/// Creates an ACL. Succeeds if it already exists.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/acls",
    operation_id = "createAcl", tag = "ACLs", params(ClusterPath), request_body = AclFields,
    responses((status = 201, description = "Created; `Location` has its URL."), Failure))]
pub async fn create(
    at: ClusterRequest<ClusterPath>,
    JsonBody(new): JsonBody<AclFields>,
) -> Result<Response, Failure> {
    let location = at.url(&new.path());
    at.create_acls(&[new.parse()?]).await?;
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
    let acls = new.data.into_iter().map(AclFields::parse).collect::<Result<Vec<_>, _>>()?;
    at.create_acls(&acls).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Deletes the ACLs that match a filter. `resource_type`, `pattern_type`, `operation` and
/// `permission` are required, but may be `ANY`.
#[utoipa::path(delete, path = "/v3/clusters/{cluster_id}/acls",
    operation_id = "deleteAcls", tag = "ACLs", params(ClusterPath, AclQuery),
    responses((status = 200, description = "The deleted ACLs.", body = DeletedAcls), Failure))]
pub async fn delete(
    at: ClusterRequest<ClusterPath>,
    Query(query): Query<AclQuery>,
) -> Result<Json<DeletedAcls>, Failure> {
    let deleted = at.delete_acls(query.parse(true)?).await?;
    let mut deleted: Vec<AclFields> = deleted.into_iter().map(AclFields::from).collect();
    deleted.sort();
    Ok(Json(DeletedAcls { data: deleted.into_iter().map(|it| it.into_resource(&at)).collect() }))
}
