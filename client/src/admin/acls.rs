//! Access control lists (ACLs).

use std::fmt;

use milena_protocol::acl::{ANY, MATCH, WILDCARD};
use milena_protocol::api::create_acls::{CreateAclsCreation, CreateAclsRequest};
use milena_protocol::api::delete_acls::{
    DeleteAclsFilter, DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsRequest,
};
use milena_protocol::api::describe_acls::{
    DescribeAclsAcl, DescribeAclsRequest, DescribeAclsResource,
};
use milena_protocol::error_code::ErrorCode;

pub use milena_protocol::acl::{AclOperation, AclPatternType, AclPermission, AclResourceType};

use super::ask::Admin;
use crate::error::{BoxedResult, ClientError, Refused};

/// An access control entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// The type of the resource.
    pub resource_type: AclResourceType,
    /// The resource name, a prefix of names, or `*` for all. The cluster is named `kafka-cluster`.
    pub resource_name: String,
    /// How the resource name is matched.
    pub pattern: AclPatternType,
    /// The principal, such as `User:alice`; `User:*` matches all users.
    pub principal: String,
    /// The client's IP address; `*` for all.
    pub host: String,
    /// The operation that is allowed or denied.
    pub operation: AclOperation,
    /// Whether the entry allows or denies the operation.
    pub permission: AclPermission,
}

impl Acl {
    /// Creates an ACL that allows a principal an operation on the named resource, from any host.
    pub fn allow(
        principal: impl Into<String>,
        operation: AclOperation,
        resource_type: AclResourceType,
        resource_name: impl Into<String>,
    ) -> Self {
        Self {
            resource_type,
            resource_name: resource_name.into(),
            pattern: AclPatternType::Literal,
            principal: principal.into(),
            host: WILDCARD.to_owned(),
            operation,
            permission: AclPermission::Allow,
        }
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { permission, principal, operation, resource_type, pattern, .. } = self;
        let (name, host) = (&self.resource_name, &self.host);
        write!(f, "{permission} {principal} {operation} on {resource_type}:{pattern}:{name}")?;
        if host == WILDCARD { Ok(()) } else { write!(f, " from {host}") }
    }
}

/// A filter for ACLs. A field that is `None` matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclFilter {
    /// The type of the resource.
    pub resource_type: Option<AclResourceType>,
    /// The resource name, which is matched according to `pattern`.
    pub resource_name: Option<String>,
    /// How `resource_name` is matched.
    pub pattern: AclPatternFilter,
    /// The principal. `User:*` matches only the ACLs for all users.
    pub principal: Option<String>,
    /// The host. `*` matches only the ACLs for all hosts.
    pub host: Option<String>,
    /// The operation. `All` matches only the ACLs for all operations.
    pub operation: Option<AclOperation>,
    /// Whether to match ACLs that allow or ACLs that deny.
    pub permission: Option<AclPermission>,
}

/// The resource patterns that a filter matches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AclPatternFilter {
    /// Patterns of any type whose name equals the filter's.
    #[default]
    Any,
    /// All patterns that apply to a resource with the filter's name.
    Match,
    /// Patterns of this type whose name equals the filter's.
    Exactly(AclPatternType),
}

impl AclFilter {
    /// Creates a filter that matches exactly one ACL.
    pub fn only(acl: &Acl) -> Self {
        Self {
            resource_type: Some(acl.resource_type),
            resource_name: Some(acl.resource_name.clone()),
            pattern: AclPatternFilter::Exactly(acl.pattern),
            principal: Some(acl.principal.clone()),
            host: Some(acl.host.clone()),
            operation: Some(acl.operation),
            permission: Some(acl.permission),
        }
    }

    fn pattern_code(&self) -> i8 {
        match self.pattern {
            AclPatternFilter::Any => ANY,
            AclPatternFilter::Match => MATCH,
            AclPatternFilter::Exactly(pattern) => pattern.code(),
        }
    }
}

/// Builds a DescribeAcls request or a DeleteAcls filter, which have the same fields.
macro_rules! filter_fields {
    ($message:ident, $filter:expr) => {
        $message {
            resource_type_filter: $filter.resource_type.map_or(ANY, AclResourceType::code),
            resource_name_filter: $filter.resource_name.as_deref().map(Into::into),
            pattern_type_filter: $filter.pattern_code(),
            principal_filter: $filter.principal.as_deref().map(Into::into),
            host_filter: $filter.host.as_deref().map(Into::into),
            operation: $filter.operation.map_or(ANY, AclOperation::code),
            permission_type: $filter.permission.map_or(ANY, AclPermission::code),
        }
    };
}

impl Admin {
    /// Returns the ACLs that match a filter.
    ///
    /// # Errors
    /// When there is no response, or the broker has no authorizer.
    pub async fn describe_acls(&self, filter: &AclFilter) -> Result<Vec<Acl>, ClientError> {
        self.describe_acls_boxed(filter).await
    }

    fn describe_acls_boxed<'a>(&'a self, filter: &'a AclFilter) -> BoxedResult<'a, Vec<Acl>> {
        Box::pin(async move {
            let connection = self.client.any().await?;
            let response = connection.ask(&filter_fields!(DescribeAclsRequest, filter)).await?;
            Refused::check(response.error_code, response.error_message.as_deref())
                .map_err(|rejected| rejected.of("ACLs"))?;
            let acls = response.resources.iter().flat_map(|resource| {
                resource.acls.iter().map(|acl| described(resource, acl).ok_or_else(unknown_code))
            });
            acls.collect::<Result<_, Refused>>().map_err(|rejected| rejected.of("ACLs"))
        })
    }

    /// Creates ACLs and returns a result for each. Creating an ACL that already exists succeeds.
    ///
    /// # Errors
    /// When there is no response.
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<Vec<Result<(), Refused>>, ClientError> {
        self.create_acls_boxed(acls).await
    }

    fn create_acls_boxed<'a>(
        &'a self,
        acls: &'a [Acl],
    ) -> BoxedResult<'a, Vec<Result<(), Refused>>> {
        Box::pin(async move {
            let creation = |acl: &Acl| CreateAclsCreation {
                resource_type: acl.resource_type.code(),
                resource_name: acl.resource_name.as_str().into(),
                resource_pattern_type: acl.pattern.code(),
                principal: acl.principal.as_str().into(),
                host: acl.host.as_str().into(),
                operation: acl.operation.code(),
                permission_type: acl.permission.code(),
            };
            let request = CreateAclsRequest { creations: acls.iter().map(creation).collect() };
            let response = self.client.ask_controller(&request).await?;
            let results = response.results.iter();
            Ok(results
                .map(|result| Refused::check(result.error_code, result.error_message.as_deref()))
                .collect())
        })
    }

    /// Deletes the ACLs that match the filters. Returns the ACLs that each filter matched.
    ///
    /// # Errors
    /// When there is no response.
    pub async fn delete_acls(
        &self,
        filters: &[AclFilter],
    ) -> Result<Vec<Result<Vec<Acl>, Refused>>, ClientError> {
        self.delete_acls_boxed(filters).await
    }

    fn delete_acls_boxed<'a>(
        &'a self,
        filters: &'a [AclFilter],
    ) -> BoxedResult<'a, Vec<Result<Vec<Acl>, Refused>>> {
        Box::pin(async move {
            let filter = |filter: &AclFilter| filter_fields!(DeleteAclsFilter, filter);
            let request = DeleteAclsRequest { filters: filters.iter().map(filter).collect() };
            let response = self.client.ask_controller(&request).await?;
            let deleted = |result: &DeleteAclsFilterResult| {
                Refused::check(result.error_code, result.error_message.as_deref())?;
                let acl = |acl: &DeleteAclsMatchingAcl| {
                    Refused::check(acl.error_code, acl.error_message.as_deref())?;
                    matching(acl).ok_or_else(unknown_code)
                };
                result.matching_acls.iter().map(acl).collect()
            };
            Ok(response.filter_results.iter().map(deleted).collect())
        })
    }
}

fn described(resource: &DescribeAclsResource, acl: &DescribeAclsAcl) -> Option<Acl> {
    Some(Acl {
        resource_type: AclResourceType::from_code(resource.resource_type)?,
        resource_name: resource.resource_name.to_string(),
        pattern: AclPatternType::from_code(resource.pattern_type)?,
        principal: acl.principal.to_string(),
        host: acl.host.to_string(),
        operation: AclOperation::from_code(acl.operation)?,
        permission: AclPermission::from_code(acl.permission_type)?,
    })
}

fn matching(acl: &DeleteAclsMatchingAcl) -> Option<Acl> {
    Some(Acl {
        resource_type: AclResourceType::from_code(acl.resource_type)?,
        resource_name: acl.resource_name.to_string(),
        pattern: AclPatternType::from_code(acl.pattern_type)?,
        principal: acl.principal.to_string(),
        host: acl.host.to_string(),
        operation: AclOperation::from_code(acl.operation)?,
        permission: AclPermission::from_code(acl.permission_type)?,
    })
}

/// Returns the error for an ACL whose operation or type this client does not know. Omitting the ACL
/// would hide a permission.
fn unknown_code() -> Refused {
    let message = "an ACL has a type or an operation that this client does not support";
    Refused { code: ErrorCode::UNSUPPORTED_VERSION, message: Some(message.to_owned()) }
}
