//! What keeps a reassignment from completing. The controller and the commands use the same result.

use std::fmt;

use milena_protocol::ids::NodeId;
use milena_protocol::partition::TopicIdPartition;

use super::machine::Controller;
use super::sessions::BrokerSessions;
use crate::eligibility::{Duty, ReplicaCondition, judge};
use crate::metadata::image::{PartitionImage, TopicImage};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReassignmentWait {
    Leader,
    Recovery,
    Replica(ReplicaCondition, NodeId),
}

impl ReassignmentWait {
    /// Whether it is caused by a fault, rather than being a usual step of a reassignment.
    pub(crate) fn is_fault(self) -> bool {
        !matches!(self, Self::Replica(condition, _) if condition <= ReplicaCondition::OutOfSync)
    }
}

impl fmt::Display for ReassignmentWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leader => f.write_str("there is no leader; see `milena cluster health`"),
            Self::Recovery => f.write_str("the leader is recovering from an unclean election"),
            Self::Replica(condition, id) => write!(f, "broker {id} {condition}"),
        }
    }
}

impl Controller {
    /// The worst obstacle to a partition's reassignment; `None` if it may complete.
    pub(crate) fn reassignment_wait(
        &self,
        key: TopicIdPartition,
        sessions: &BrokerSessions,
    ) -> Option<ReassignmentWait> {
        let topic = self.image.topic_by_id(key.topic_id)?;
        let partition = topic.partition(key.partition)?;
        if partition.leader == NodeId::NONE {
            return Some(ReassignmentWait::Leader);
        }
        if partition.leader_recovery_state != 0 {
            return Some(ReassignmentWait::Recovery);
        }
        let copy = self.obstacle_to_copy(key, topic, partition);
        let (condition, id) =
            copy.or_else(|| self.obstacle_to_removal(key, partition, sessions))?;
        Some(ReassignmentWait::Replica(condition, id))
    }

    /// Why the target is not in sync; `None` if it is.
    fn obstacle_to_copy(
        &self,
        key: TopicIdPartition,
        topic: &TopicImage,
        partition: &PartitionImage,
    ) -> Option<(ReplicaCondition, NodeId)> {
        let reason =
            |id: NodeId, duty: Duty| judge(self.log_conditions(key, partition, id), duty).reason();
        let lagging = partition.target_replicas().filter(|id| !partition.isr.contains(id));
        let obstacles = lagging.map(|id| {
            let min_in_sync = self.min_insync_replicas(topic, partition);
            let join = Duty::StayInSync { others: partition.isr.len(), min_in_sync };
            let condition = reason(id, Duty::CatchUp).or_else(|| reason(id, join));
            (condition.unwrap_or(ReplicaCondition::OutOfSync), id)
        });
        let target = obstacles.max()?;
        // A copy cannot get past damage in the leader's log.
        let source = reason(partition.leader, Duty::Replace).map(|it| (it, partition.leader));
        source.max(Some(target))
    }

    /// Why a target that is in sync cannot replace the other replicas yet.
    fn obstacle_to_removal(
        &self,
        key: TopicIdPartition,
        partition: &PartitionImage,
        sessions: &BrokerSessions,
    ) -> Option<(ReplicaCondition, NodeId)> {
        let changed_at = *self.removals.get(&key)?;
        let obstacles = partition.target_replicas().filter_map(|id| {
            let conditions = self
                .log_conditions(key, partition, id)
                .with_if(ReplicaCondition::Unreported, !sessions.has_applied(id, changed_at));
            judge(conditions, Duty::Replace).reason().map(|condition| (condition, id))
        });
        obstacles.max()
    }
}
