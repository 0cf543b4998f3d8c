//! Shared by ShareFetch and ShareAcknowledge: identifies the member and applies its
//! acknowledgements (KIP-932).

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_cluster::configs::queues::SCHEDULE_GROUP;
use milena_coordinators::group::share;
use milena_coordinators::share::partition::{AcknowledgeType, Acknowledgement};
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId};
use milena_protocol::partition::TopicIdPartition;
use milena_replication::replicas::partition::Partition;
use milena_runtime::request::RequestContext;
use milena_runtime::security::AclOperation;

use crate::broker::Broker;
use crate::request_steps::groups;
use crate::request_steps::leader_hint::LeaderHints;
use crate::request_steps::resolve::{self, TopicKey};
use crate::services::share::sessions::{FINAL_EPOCH, ShareMember};

/// The result for each partition that had acknowledgements.
pub type AcknowledgeResults = BTreeMap<TopicIdPartition, Result<(), ErrorCode>>;

/// Validates and authorizes the member that sends a request.
///
/// # Errors
/// UNSUPPORTED_VERSION while share groups are off, INVALID_REQUEST without a group or with a bad
/// member id, GROUP_AUTHORIZATION_FAILED.
pub fn check(
    broker: &Broker,
    context: &RequestContext,
    (group, member): (Option<&Text>, Option<&Text>),
) -> Result<ShareMember, ErrorCode> {
    groups::check_share_protocol(broker)?;
    let group = group.ok_or(ErrorCode::INVALID_REQUEST)?;
    groups::check(broker, context, AclOperation::Read, group)?;
    // A record that a client accepted would never reach its target.
    if *group == SCHEDULE_GROUP {
        return Err(ErrorCode::GROUP_AUTHORIZATION_FAILED);
    }
    let member = member.filter(|id| share::is_member_id(id)).ok_or(ErrorCode::INVALID_REQUEST)?;
    // Copies: slices would keep the request's frame in memory.
    Ok(ShareMember { group: group.detach(), id: member.detach() })
}

/// Returns the id of the request's connection. The share session ends when that connection closes.
pub fn connection(broker: &Broker, context: &RequestContext) -> u64 {
    *context.peer.share_sessions.get_or_init(|| broker.share.sessions.connection())
}

/// Looks up a partition that the client may read on this broker.
///
/// # Errors
/// TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_ID, UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER_OR_FOLLOWER
/// or KAFKA_STORAGE_ERROR.
pub fn partition(
    broker: &Broker,
    context: &RequestContext,
    TopicIdPartition { topic_id, partition: index }: TopicIdPartition,
) -> Result<Arc<Partition>, ErrorCode> {
    let topic = resolve::topic(broker, context, AclOperation::Read, TopicKey::Id(topic_id))?;
    broker.replicas.leading(&topic.id, index)
}

pub fn key(
    member: &ShareMember,
    TopicIdPartition { topic_id, partition }: TopicIdPartition,
) -> SharePartitionKey {
    SharePartitionKey { group: member.group.clone(), topic_id, partition }
}

/// Acknowledgements that await their results.
pub struct PendingAcknowledgements(
    Vec<(TopicIdPartition, tokio::sync::oneshot::Receiver<Result<(), ErrorCode>>)>,
    AcknowledgeResults,
);

impl PendingAcknowledgements {
    /// Applies a member's acknowledgements for several partitions, and ends its session if the
    /// request has the final epoch.
    pub fn begin(
        broker: &Broker,
        context: &RequestContext,
        (member, epoch): (&ShareMember, i32),
        said: Vec<(TopicIdPartition, Result<Vec<Acknowledgement>, ErrorCode>)>,
    ) -> Self {
        let (mut waiting, mut rejected) = (Vec::new(), AcknowledgeResults::new());
        // It releases the records that it has prefetched, which the close does at no cost.
        let ignores_releases = epoch == FINAL_EPOCH && context.peer.software().is_franz_go();
        for (partition, acknowledgements) in said {
            let begun = (|| {
                self::partition(broker, context, partition)?;
                let mut acknowledgements = acknowledgements?;
                acknowledgements
                    .retain(|it| !ignores_releases || it.kind != AcknowledgeType::Release);
                // A new leader has no share partition yet: all records are available again, and the
                // member holds none.
                let live = broker.share.partitions.find(&key(member, partition));
                let live = live.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
                Ok(live.acknowledge(&member.id, acknowledgements))
            })();
            match begun {
                Ok(result) => waiting.push((partition, result)),
                Err(code) => _ = rejected.insert(partition, Err(code)),
            }
        }
        if epoch == FINAL_EPOCH {
            broker.share.sessions.close(member);
        }
        Self(waiting, rejected)
    }

    /// Waits until they are stored.
    pub async fn results(self) -> AcknowledgeResults {
        let Self(waiting, mut results) = self;
        for (partition, result) in waiting {
            // The broker is shutting down.
            let result = result.await.unwrap_or(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER));
            let known = results.entry(partition).or_insert(Ok(()));
            *known = known.and(result);
        }
        results
    }
}

/// Returns a partition's current leader for a client that contacted a non-leader. Clients treat any
/// leader id from 0 as a hint, so none is given in other cases.
pub fn leader(
    hints: &mut LeaderHints<'_>,
    TopicIdPartition { topic_id, partition: index }: TopicIdPartition,
    code: ErrorCode,
) -> (NodeId, LeaderEpoch) {
    let is_elsewhere =
        matches!(code, ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::FENCED_LEADER_EPOCH);
    let leader = if is_elsewhere { hints.leader(topic_id, index) } else { None };
    leader.unwrap_or((NodeId::NONE, LeaderEpoch::NONE))
}
