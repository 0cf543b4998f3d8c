//! Shared by the group handlers: sends requests to a group's coordinator.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use milena_cluster::configs::broker_keys;
use milena_cluster::controller::features::{GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION};
use milena_coordinators::group::{
    GroupRequest, GroupRequestContext, LogEnds, LogStarts, Reply, TopicFilter,
};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::limits::state_budget::Origin;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};
use milena_runtime::system::entropy::new_uuid;

use crate::broker::Broker;

/// Returns the client details that the coordinator needs.
pub fn caller(context: &RequestContext) -> GroupRequestContext {
    GroupRequestContext {
        client_id: context.client_id.clone(),
        host: format!("/{}", context.peer.remote.ip().to_canonical()).into(),
        version: context.version,
        fresh_id: new_uuid(),
        visible_topics: TopicFilter::default(),
        is_librdkafka: context.peer.software().is_librdkafka(),
        log_ends: LogEnds::new(),
        log_starts: LogStarts::new(),
    }
}

/// Returns a filter for the topics that the client may describe, which the coordinator keeps and
/// evaluates later.
pub fn visible_topics(broker: &Arc<Broker>, context: &RequestContext) -> TopicFilter {
    // A weak reference avoids a cycle: the broker owns the coordinators, which keep this filter.
    let (broker, requester) = (Arc::downgrade(broker), context.peer.requester.clone());
    TopicFilter::new(move |topic| {
        let resource = AclResource::Topic(topic);
        broker.upgrade().is_some_and(|broker| {
            broker.security.authorizer.sees(&requester, AclOperation::Describe, resource)
        })
    })
}

/// Checks that groups may use the consumer protocol: `group.coordinator.rebalance.protocols` and
/// the level of `group.version` decide.
///
/// # Errors
/// UNSUPPORTED_VERSION, which clients report as a protocol that the cluster does not support.
pub fn check_consumer_protocol(broker: &Broker) -> Result<(), ErrorCode> {
    let protocols = broker.config.get(broker_keys::GROUP_COORDINATOR_REBALANCE_PROTOCOLS);
    let is_on = protocols.iter().any(|protocol| protocol == "consumer")
        && broker.metadata.image().feature(GROUP_VERSION) > 0;
    if is_on { Ok(()) } else { Err(ErrorCode::UNSUPPORTED_VERSION) }
}

/// Checks that groups may be streams groups: `group.coordinator.rebalance.protocols` and the level
/// of `streams.version` decide.
///
/// # Errors
/// UNSUPPORTED_VERSION, which terminates a Streams application.
pub fn check_streams_protocol(broker: &Broker) -> Result<(), ErrorCode> {
    let protocols = broker.config.get(broker_keys::GROUP_COORDINATOR_REBALANCE_PROTOCOLS);
    let is_on = protocols.iter().any(|protocol| protocol == "streams")
        && broker.metadata.image().feature(STREAMS_VERSION) > 0;
    if is_on { Ok(()) } else { Err(ErrorCode::UNSUPPORTED_VERSION) }
}

/// Checks that share groups are on: the level of `share.version` alone decides.
///
/// # Errors
/// UNSUPPORTED_VERSION, which clients report as a protocol that the cluster does not support.
pub fn check_share_protocol(broker: &Broker) -> Result<(), ErrorCode> {
    let is_on = broker.metadata.image().feature(SHARE_VERSION) > 0;
    if is_on { Ok(()) } else { Err(ErrorCode::UNSUPPORTED_VERSION) }
}

/// Authorizes an operation on a group, which need not exist.
///
/// # Errors
/// GROUP_AUTHORIZATION_FAILED.
pub fn check(
    broker: &Broker,
    context: &RequestContext,
    operation: AclOperation,
    group: &str,
) -> Result<(), ErrorCode> {
    if broker.allows(context, operation, AclResource::Group(group)) {
        Ok(())
    } else {
        Err(ErrorCode::GROUP_AUTHORIZATION_FAILED)
    }
}

/// Authorizes an operation on a group, then sends a request to its coordinator.
///
/// # Errors
/// GROUP_AUTHORIZATION_FAILED, or why the coordinator is unavailable.
pub async fn authorize_and_call<T: TryFrom<Reply, Error = Reply>>(
    broker: &Broker,
    context: &RequestContext,
    operation: AclOperation,
    group: &str,
    request: GroupRequest,
) -> Result<T, ErrorCode> {
    check(broker, context, operation, group)?;
    call_group_coordinator(broker, group, request).await
}

/// As [`authorize_and_call`] with the operation Read, for a request that waits for other members.
/// It fails as soon as the ACLs no longer allow it.
pub async fn request_while_allowed<T: TryFrom<Reply, Error = Reply>>(
    broker: &Broker,
    context: &RequestContext,
    group: &str,
    request: GroupRequest,
) -> Result<T, ErrorCode> {
    let operation = AclOperation::Read;
    check(broker, context, operation, group)?;
    let (requester, resource) = (&context.peer.requester, AclResource::Group(group));
    tokio::select! {
        biased;
        () = broker.security.authorizer.until_denied(requester, operation, resource) => {
            Err(ErrorCode::GROUP_AUTHORIZATION_FAILED)
        }
        response = call_for_client(broker, context, group, request) => response,
    }
}

/// Sends an already authorized request to a group's coordinator, and returns the matching response.
pub async fn call_group_coordinator<T: TryFrom<Reply, Error = Reply>>(
    broker: &Broker,
    group: &str,
    request: GroupRequest,
) -> Result<T, ErrorCode> {
    call(broker, group, request, None, None).await.map(expect_reply)
}

/// As [`call_group_coordinator`], for a request that may add state, which counts for its client.
pub async fn call_for_client<T: TryFrom<Reply, Error = Reply>>(
    broker: &Broker,
    context: &RequestContext,
    group: &str,
    request: GroupRequest,
) -> Result<T, ErrorCode> {
    call(broker, group, request, Some(context), None).await.map(expect_reply)
}

/// As [`call_group_coordinator`], for a change that the caller audits if it succeeds. If it is not
/// confirmed and may still be committed, this audits it with the text `unconfirmed`.
pub async fn change_group<T: TryFrom<Reply, Error = Reply>>(
    broker: &Broker,
    context: &RequestContext,
    group: &str,
    request: GroupRequest,
    unconfirmed: &str,
) -> Result<T, ErrorCode> {
    call(broker, group, request, Some(context), Some(unconfirmed)).await.map(expect_reply)
}

/// Boxed and not generic, so that its callers contain no copy of it.
fn call<'a>(
    broker: &'a Broker,
    group: &'a str,
    request: GroupRequest,
    context: Option<&'a RequestContext>,
    unconfirmed: Option<&'a str>,
) -> BoxFuture<'a, Result<Reply, ErrorCode>> {
    Box::pin(async move {
        let coordinator = broker.coordinators.groups.of_key(group).await?;
        let response = coordinator.call_from(context.map(Origin::of), request).await;
        if let (Err(code), Some(context), Some(unconfirmed)) = (&response, context, unconfirmed)
            && is_unconfirmed(*code)
        {
            broker.audit_group(context, group, unconfirmed);
        }
        response
    })
}

fn expect_reply<T: TryFrom<Reply, Error = Reply>>(reply: Reply) -> T {
    T::try_from(reply).unwrap_or_else(|_| panic!("a coordinator's response matches the request"))
}

/// Whether a coordinator can return this error after it has appended a change.
pub fn is_unconfirmed(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::NOT_COORDINATOR)
}
