//! Stops the writes at the source for a promotion, and allows them again if it is cancelled.

use milena_admin::command::{self, Command};
use milena_client::ClientError;
use milena_client::admin::{
    Acl, AclFilter, AclOperation, AclPatternType, AclPermission, AclResourceType, Admin,
};
use milena_cluster::mirror::commands::MirrorCommand;
use milena_cluster::mirror::ledger::{FenceMethod, PromotionAttempt, ReadOnlyFence};
use milena_protocol::api::execute_command::ExecuteCommandRequest;
use milena_protocol::error_code::ErrorCode;

use super::super::source::{describe_linkage, sentence};
use super::super::view::LinkedTopic;
use super::round::Round;

/// The ACL that fences a topic of the source.
pub(super) fn fence_acl(topic: &str) -> Acl {
    let allowed = Acl::allow("User:*", AclOperation::Write, AclResourceType::Topic, topic);
    Acl { permission: AclPermission::Deny, ..allowed }
}

fn read_only_fence(round: Round<'_>, attempt: PromotionAttempt) -> ReadOnlyFence {
    let (cluster_id, link) = (round.mirrors.cluster_id.clone(), round.view.name.clone());
    ReadOnlyFence { cluster_id, link, attempt: attempt.id }
}

async fn takes_commands(source: &Admin) -> Result<bool, ClientError> {
    Ok(source.client().any().await?.version_of::<ExecuteCommandRequest>().is_ok())
}

/// Returns whether the source makes the topics read-only.
pub(super) async fn fence(
    round: Round<'_>,
    source: &Admin,
    attempt: PromotionAttempt,
    topics: &[&LinkedTopic],
) -> Result<bool, String> {
    match attempt.fence {
        FenceMethod::ReadOnly if takes_commands(source).await.map_err(sentence)? => {
            let topic_ids =
                topics.iter().map(|topic| topic.entry.source.topic_id.clone()).collect();
            let fence = MirrorCommand::Fence { topic_ids, fence: read_only_fence(round, attempt) };
            command::execute(source, &Command::Mirror(fence)).await.map(|_| true).map_err(sentence)
        }
        FenceMethod::Acl => deny_writes(source, topics).await.map(|()| false),
        FenceMethod::ReadOnly | FenceMethod::None => Ok(false),
    }
}

async fn deny_writes(source: &Admin, topics: &[&LinkedTopic]) -> Result<(), String> {
    let filter = AclFilter { resource_type: Some(AclResourceType::Topic), ..AclFilter::default() };
    let existing = source.describe_acls(&filter).await.map_err(sentence)?;
    let mut acls = Vec::new();
    for name in topics.iter().map(|topic| topic.entry.source.name.as_str()) {
        let covers = |acl: &Acl| match acl.pattern {
            AclPatternType::Prefixed => name.starts_with(&acl.resource_name),
            _ => acl.resource_name == name || acl.resource_name == "*",
        };
        // With allow.everyone.if.no.acl.found, a topic's first ACL denies everything else.
        if !existing.iter().any(covers) {
            return Err(format!("{name} has no ACL there, so its first one could deny all reads"));
        }
        acls.push(fence_acl(name));
    }
    let results = source.create_acls(&acls).await.map_err(sentence)?;
    results.into_iter().collect::<Result<(), _>>().map_err(sentence)
}

/// Removes a fence. That succeeds too if it was never in place.
pub(super) async fn lift(
    round: Round<'_>,
    source: &Admin,
    attempt: PromotionAttempt,
    topics: &[&LinkedTopic],
) -> Result<(), ClientError> {
    let names: Vec<String> = topics.iter().map(|topic| topic.entry.source.name.clone()).collect();
    match attempt.fence {
        FenceMethod::ReadOnly if takes_commands(source).await? => {
            let connection = source.client().any().await?;
            let borrowed: Vec<&str> = names.iter().map(String::as_str).collect();
            let only = Some(read_only_fence(round, attempt));
            let release = Command::Mirror(MirrorCommand::Release { topics: names.clone(), only });
            let Err(error) = command::execute(source, &release).await else { return Ok(()) };
            // A user who may not release the topics has probably failed to fence them too.
            let linkage = describe_linkage(&connection, &borrowed).await?;
            let is_fenced = linkage.values().any(|linkage| linkage.fence.is_some());
            if is_fenced || error.is_retriable() { Err(error) } else { Ok(()) }
        }
        FenceMethod::Acl => {
            let filters: Vec<_> =
                names.iter().map(|name| AclFilter::only(&fence_acl(name))).collect();
            let mut results = source.delete_acls(&filters).await?.into_iter();
            match results.find_map(Result::err) {
                Some(refused) if refused.code != ErrorCode::SECURITY_DISABLED => {
                    Err(refused.of("ACLs"))
                }
                _ => Ok(()),
            }
        }
        FenceMethod::ReadOnly | FenceMethod::None => Ok(()),
    }
}
