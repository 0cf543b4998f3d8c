//! DescribeAcls (29), versions 1–3: the access control entries that match a filter.
//!
//! Version 1 added pattern types.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// The filter.
    pub struct DescribeAclsRequest: 1..=3, flexible 2 {
        /// The `AclResourceType` code to match, or 1 for any.
        resource_type_filter: i8 [0..],
        /// The resource's name; null matches any.
        resource_name_filter: Option<Text> [0.., nullable 0..],
        /// The pattern's type: 1 any, 2 every pattern that matches the name, 3 literal, 4 prefixed.
        pattern_type_filter: i8 [1.., default 3],
        /// The principal; null matches any.
        principal_filter: Option<Text> [0.., nullable 0..],
        /// The host; null matches any.
        host_filter: Option<Text> [0.., nullable 0..],
        /// The `AclOperation` code.
        operation: i8 [0..],
        /// 2 deny, 3 allow; in filters 1 any.
        permission_type: i8 [0..],
    }

    /// The entries, by resource.
    pub struct DescribeAclsResponse: 1..=3, flexible 2 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        resources: Vec<DescribeAclsResource> [0..],
    }

    pub struct DescribeAclsResource {
        /// The `AclResourceType` code.
        resource_type: i8 [0..],
        resource_name: Text [0..],
        /// The pattern's type: 3 literal, 4 prefixed.
        pattern_type: i8 [1.., default 3],
        acls: Vec<DescribeAclsAcl> [0..],
    }

    /// An access control entry.
    pub struct DescribeAclsAcl {
        /// The principal, such as `User:alice`.
        principal: Text [0..],
        /// The client host that the ACL applies to, or `*` for all hosts.
        host: Text [0..],
        /// The `AclOperation` code.
        operation: i8 [0..],
        /// 2 deny, 3 allow; in filters 1 any.
        permission_type: i8 [0..],
    }
}

request!(DescribeAcls, DescribeAclsRequest => DescribeAclsResponse);
