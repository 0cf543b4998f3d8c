//! DeleteAcls (31), versions 1–3: deletes the access control entries that match filters.
//!
//! Version 1 added pattern types.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// The filters.
    pub struct DeleteAclsRequest: 1..=3, flexible 2 {
        filters: Vec<DeleteAclsFilter> [0..],
    }

    /// A filter for access control entries.
    pub struct DeleteAclsFilter {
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

    /// The entries that each filter matched and deleted.
    pub struct DeleteAclsResponse: 1..=3, flexible 2 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        /// One per filter.
        filter_results: Vec<DeleteAclsFilterResult> [0..],
    }

    /// The entries that a filter matched.
    pub struct DeleteAclsFilterResult {
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        /// The deleted entries.
        matching_acls: Vec<DeleteAclsMatchingAcl> [0..],
    }

    /// An access control entry.
    pub struct DeleteAclsMatchingAcl {
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        /// The `AclResourceType` code.
        resource_type: i8 [0..],
        resource_name: Text [0..],
        /// The pattern's type: 3 literal, 4 prefixed.
        pattern_type: i8 [1.., default 3],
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

request!(DeleteAcls, DeleteAclsRequest => DeleteAclsResponse);
