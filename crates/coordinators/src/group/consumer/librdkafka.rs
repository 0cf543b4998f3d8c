//! What the heartbeats of librdkafka mean, where they differ from those of Kafka's consumer.

use std::collections::BTreeSet;

use milena_protocol::api::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use milena_protocol::codec::Text;

use super::member::{ConsumerGroupMember, owns_only};

/// If librdkafka unsubscribes during a rebalance, its next join can have only the subscription.
/// Kafka's INVALID_REQUEST is fatal for it. After UNKNOWN_MEMBER_ID it sends all fields.
pub(super) fn is_incomplete_join(request: &ConsumerGroupHeartbeatRequest) -> bool {
    request.member_epoch == 0 && request.rebalance_timeout_ms == -1
}

/// Until librdkafka has applied its first assignment, it repeats its join with no partitions, in
/// the new epoch. It may take those of the previous response while this request is in flight.
pub(super) fn is_premature_report(request: &ConsumerGroupHeartbeatRequest) -> bool {
    request.member_epoch > 0
        && request.rebalance_timeout_ms != -1
        && request.topic_partitions.as_ref().is_some_and(Vec::is_empty)
}

/// The members that have not reported their current assignment. librdkafka gives up on a response
/// after one heartbeat interval without requesting its assignment again, so each response repeats
/// it until then. Repeating it always would cost the client quadratic time in its partitions.
#[derive(Clone, Debug, Default)]
pub(super) struct UnconfirmedAssignments {
    members: BTreeSet<Text>,
}

impl UnconfirmedAssignments {
    /// Records a heartbeat, after which `member` is in this state. Returns whether the response
    /// must have the assignment.
    pub fn on_heartbeat(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        member: &ConsumerGroupMember,
        has_changed: bool,
    ) -> bool {
        let is_unconfirmed = match request.topic_partitions.as_deref() {
            Some(reported) => {
                let count: usize = reported.iter().map(|topic| topic.partitions.len()).sum();
                count != member.assigned.values().map(|partitions| partitions.len()).sum::<usize>()
                    || !owns_only(Some(reported), &member.assigned)
            }
            None => has_changed || self.members.contains(&member.id),
        };
        if is_unconfirmed {
            self.members.insert(member.id.clone());
        } else {
            self.remove(&member.id);
        }
        is_unconfirmed
    }

    pub fn remove(&mut self, id: &Text) {
        self.members.remove(id);
    }
}
