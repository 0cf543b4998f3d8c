//! Changes to share partition states, which groups request from the share coordinators.

use std::collections::BTreeMap;

use milena_cluster::coordinator::CoordinatorOutput;
use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::time::ClockReading;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;
use milena_protocol::partition::TopicIdPartition;

use super::rebalance::{Rebalance, RebalanceEffect};

/// A change of the states of a group's share partitions. Its outcome comes back as a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareStatesEffect {
    pub group: Text,
    pub change: ShareStatesChange,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareStatesChange {
    /// They are created, or reset.
    Create {
        /// The group epoch, which fences what belongs to older states.
        state_epoch: i32,
        /// The first offset of each partition; none leaves it to the partition's leader.
        starts: BTreeMap<TopicIdPartition, Option<Offset>>,
        /// The records beyond those offsets that are finished already.
        finished: BTreeMap<TopicIdPartition, FinishedRanges>,
    },
    Delete(Vec<TopicIdPartition>),
}

/// The outcome of a change. It succeeded for all partitions that are not listed as failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareStatesReport {
    pub group: Text,
    /// The partitions whose state could not be changed, and why.
    pub failed: BTreeMap<TopicIdPartition, ErrorCode>,
}

/// An action of a group other than an append or a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupEffect {
    /// Have the share coordinators change states, then report the outcome with
    /// [`GroupRequest::ShareStatesChanged`](super::GroupRequest::ShareStatesChanged).
    ChangeShareStates(ShareStatesEffect),
    /// Log why a group rebalances, and keep that for operators.
    ReportRebalance(Box<RebalanceEffect>),
}

impl Rebalance {
    pub(super) fn report<Reply>(
        self,
        group: &Text,
        now: ClockReading,
        outputs: &mut Vec<CoordinatorOutput<Reply, GroupEffect>>,
    ) {
        let effect = RebalanceEffect { group: group.clone(), at: now.wall, rebalance: self };
        outputs.push(CoordinatorOutput::Effect(GroupEffect::ReportRebalance(Box::new(effect))));
    }
}
