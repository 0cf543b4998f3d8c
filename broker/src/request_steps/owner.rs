//! Authorizes administration that the owner of a namespace may do without a permission on the
//! cluster.

use milena_cluster::authorization::Acl;
use milena_cluster::teams::Ownership;
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;

/// Returns `None` for a client with this permission on the cluster, and otherwise the namespaces to
/// which its request is confined.
///
/// # Errors
/// CLUSTER_AUTHORIZATION_FAILED if it owns none, which is audited.
pub fn confinement(
    broker: &Broker,
    context: &RequestContext,
    operation: AclOperation,
) -> Result<Option<Ownership>, ErrorCode> {
    let (authorizer, requester) = (&broker.security.authorizer, &context.peer.requester);
    let ownership = authorizer.ownership(requester);
    if !ownership.is_empty() && !authorizer.sees(requester, operation, AclResource::Cluster) {
        return Ok(Some(ownership));
    }
    let is_allowed = broker.allows(context, operation, AclResource::Cluster);
    is_allowed.then_some(None).ok_or(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
}

/// Like [`confinement`], for the creation or deletion of these ACLs.
///
/// # Errors
/// The message of the denial, which is audited. Only an owner gets one.
pub fn confinement_for_acls(
    broker: &Broker,
    context: &RequestContext,
    acls: &[Acl],
) -> Result<Option<Ownership>, Option<&'static str>> {
    match confinement(broker, context, AclOperation::Alter).map_err(|_| None)? {
        Some(owner) if !acls.iter().all(|acl| owner.may_change(acl)) => {
            let why = "No ACL was changed. An owner may change only ALLOW entries for the topics, \
                       groups and transactional ids that begin with a prefix of its namespace.";
            let is_allowed = broker.allows(context, AclOperation::Alter, AclResource::Cluster);
            is_allowed.then_some(None).ok_or(Some(why))
        }
        owner => Ok(owner),
    }
}
