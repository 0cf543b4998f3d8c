//! Filters that select access control entries.

use milena_protocol::acl::{
    ANY, AclOperation, AclPatternType, AclPermission, AclResourceType, MATCH, WILDCARD,
};
use milena_protocol::api::delete_acls::DeleteAclsFilter;
use milena_protocol::api::describe_acls::DescribeAclsRequest;
use milena_protocol::codec::Text;

use super::acl::Acl;
use super::host::AclHost;

/// An ACL filter. A field that is `None` matches everything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclFilter {
    pub resource_type: Option<AclResourceType>,
    /// The resource name, compared according to `pattern`.
    pub resource_name: Option<Text>,
    pub pattern: PatternFilter,
    /// The principal, compared literally: `User:*` matches only the wildcard ACLs.
    pub principal: Option<Text>,
    pub host: Option<Text>,
    /// The operation: ALL selects only entries for ALL.
    pub operation: Option<AclOperation>,
    pub permission: Option<AclPermission>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatternFilter {
    /// Patterns of any type whose name equals the filter's.
    Any,
    /// All patterns that apply to a resource with the filter's name.
    Match,
    /// Patterns of this type whose name equals the filter's.
    Exactly(AclPatternType),
}

impl AclFilter {
    pub fn selects(&self, acl: &Acl) -> bool {
        let fits = |wanted: Option<i8>, code: i8| wanted.is_none_or(|wanted| wanted == code);
        fits(self.resource_type.map(AclResourceType::code), acl.resource_type())
            && fits(self.operation.map(AclOperation::code), acl.operation())
            && fits(self.permission.map(AclPermission::code), acl.permission_type())
            && self.selects_pattern(acl)
            && self.principal.as_ref().is_none_or(|principal| **principal == *acl.principal())
            && self.host.as_ref().is_none_or(|host| is_same_host(host, acl.host()))
    }

    fn selects_pattern(&self, acl: &Acl) -> bool {
        let is_named = |name: &Text| **name == *acl.resource_name();
        match (self.pattern, &self.resource_name) {
            (PatternFilter::Exactly(pattern), _) if pattern.code() != acl.pattern_type() => false,
            (_, None) => true,
            (PatternFilter::Match, Some(name)) if acl.is_prefixed() => {
                name.starts_with(acl.resource_name())
            }
            (PatternFilter::Match, Some(name)) => is_named(name) || acl.resource_name() == WILDCARD,
            (_, Some(name)) => is_named(name),
        }
    }
}

fn is_same_host(wanted: &str, host: &str) -> bool {
    let address = AclHost::read(wanted);
    wanted == host || address != AclHost::None && address == AclHost::read(host)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownAclCode;

/// Decodes a filter code. [`ANY`] means no restriction.
fn restriction<T>(code: i8, known: Option<T>) -> Result<Option<T>, UnknownAclCode> {
    if code == ANY { Ok(None) } else { known.map(Some).ok_or(UnknownAclCode) }
}

macro_rules! read_filter {
    ($($message:ty),*) => {$(
        impl TryFrom<&$message> for AclFilter {
            type Error = UnknownAclCode;

            fn try_from(it: &$message) -> Result<Self, UnknownAclCode> {
                let resource_type = AclResourceType::from_code(it.resource_type_filter);
                let operation = AclOperation::from_code(it.operation);
                let permission = AclPermission::from_code(it.permission_type);
                let pattern = AclPatternType::from_code(it.pattern_type_filter);
                Ok(Self {
                    resource_type: restriction(it.resource_type_filter, resource_type)?,
                    resource_name: it.resource_name_filter.clone(),
                    pattern: match it.pattern_type_filter {
                        ANY => PatternFilter::Any,
                        MATCH => PatternFilter::Match,
                        _ => PatternFilter::Exactly(pattern.ok_or(UnknownAclCode)?),
                    },
                    principal: it.principal_filter.clone(),
                    host: it.host_filter.clone(),
                    operation: restriction(it.operation, operation)?,
                    permission: restriction(it.permission_type, permission)?,
                })
            }
        }
    )*};
}

// Both messages have the same fields.
read_filter!(DescribeAclsRequest, DeleteAclsFilter);
