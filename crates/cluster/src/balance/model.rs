//! The input and the output of the planner.

use milena_protocol::codec::Text;
use milena_protocol::ids::{NodeId, Uuid};
use milena_protocol::partition::TopicPartition;

use crate::eligibility::ConditionSet;

/// A cluster as it will be once all reassignments in progress are complete.
#[derive(Clone, Debug)]
pub struct ClusterModel {
    /// Sorted by id. It includes every broker that has a replica.
    pub brokers: Vec<BrokerModel>,
    /// The partitions of a topic are adjacent.
    pub partitions: Vec<PartitionModel>,
    /// The fraction of a disk up to which it may receive replicas.
    pub disk_limit: f64,
    /// Whether the partitions' rates have been measured for long enough to plan with them.
    pub has_rates: bool,
}

#[derive(Clone, Debug)]
pub struct BrokerModel {
    pub id: NodeId,
    pub rack: Option<Text>,
    pub role: BrokerRole,
    /// `None` if the broker has not reported it.
    pub disk: Option<DiskSpace>,
    /// It counts as low if any of its directories is low on space or full.
    pub conditions: ConditionSet,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerRole {
    /// It gives and receives replicas.
    Open,
    /// It is cordoned or drained: it receives nothing, and keeps what it has.
    Closed,
    /// It gives up all replicas.
    Draining {
        /// Whether a partition may lose the replica if no other broker can take it.
        may_shrink: bool,
        is_active: bool,
    },
    /// It is fenced or shutting down, and expected back.
    Absent,
    /// It has been absent for so long that its replicas are rebuilt elsewhere.
    Dead,
}

impl BrokerRole {
    /// Whether the broker's replicas must move elsewhere.
    pub(super) fn is_leaving(self) -> bool {
        matches!(self, Self::Draining { .. } | Self::Dead)
    }
}

/// The space of all data directories of a broker, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    pub total: u64,
    /// Includes what reassignments in progress will still copy to it.
    pub used: u64,
    /// The part of `used` that reassignments in progress will free.
    pub leaving: u64,
}

#[derive(Clone, Debug)]
pub struct PartitionModel {
    pub id: TopicPartition,
    pub topic_id: Uuid,
    /// The preferred leader first.
    pub replicas: Vec<NodeId>,
    /// The size of one replica's local log.
    pub bytes: u64,
    /// The bytes per second that each replica writes.
    pub rate: u64,
    pub mobility: Mobility,
    /// The brokers that have it in a directory that is low on space or full.
    pub short_replicas: Vec<NodeId>,
}

/// Why a partition may not be free to move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mobility {
    Free,
    /// It has moved recently, so it does not move for sizes or rates, which fluctuate.
    Resting,
    /// Its last move was cancelled recently. Only a drain or a rebuild moves it.
    Cancelled,
    /// A replica is out of sync. Only a drain or a rebuild moves it.
    Degraded,
    /// Its short replicas, and no others, are out of sync. It also moves to replace those.
    OutOfSpace,
    /// An operator has assigned its topic. Only a drain moves it.
    Pinned,
    Moving,
    Leaderless,
}

/// The goal that a move serves, in order of priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MoveReason {
    Drain,
    DeadBroker,
    Racks,
    FullDisk,
    Leaders,
    ReplicaCount,
    DiskUsage,
    Traffic,
}

impl MoveReason {
    /// The name in reports. Scripts match on it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Drain => "drain",
            Self::DeadBroker => "dead broker",
            Self::Racks => "racks",
            Self::FullDisk => "full disk",
            Self::Leaders => "leaders",
            Self::ReplicaCount => "replica count",
            Self::DiskUsage => "disk usage",
            Self::Traffic => "traffic",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BalanceRule {
    /// The target has a replica of the partition already, or there is no target.
    TooFewBrokers,
    /// The move would overshoot, or copy much more than it evens out.
    PartitionSizes,
    Racks,
    DiskLimit,
    Pinned,
    Resting,
    OutOfSync,
    Moving,
    Leaderless,
}

/// A goal that the plan does not reach for a broker, and the rule that prevents it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Obstacle {
    pub goal: MoveReason,
    pub broker: NodeId,
    pub rule: BalanceRule,
}

/// A change of a partition's replicas, or only of their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BalanceMove {
    pub id: TopicPartition,
    pub topic_id: Uuid,
    pub before: Vec<NodeId>,
    pub after: Vec<NodeId>,
    /// The size of one replica.
    pub bytes: u64,
    pub reason: MoveReason,
}

impl BalanceMove {
    /// The brokers that get a replica.
    pub fn added(&self) -> impl Iterator<Item = NodeId> {
        self.after.iter().copied().filter(|id| !self.before.contains(id))
    }

    /// The bytes that it copies in all.
    pub fn copied_bytes(&self) -> u64 {
        self.bytes * self.added().count() as u64
    }
}

/// What a broker holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BrokerTotals {
    pub replicas: usize,
    /// The partitions of which it is the preferred leader.
    pub leaders: usize,
    pub bytes: u64,
    /// The bytes per second that its replicas write.
    pub rate: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalancePlan {
    /// At most one for each partition; by priority, and then the largest first.
    pub moves: Vec<BalanceMove>,
    pub obstacles: Vec<Obstacle>,
    /// What each broker of the model holds afterwards.
    pub after: Vec<BrokerTotals>,
}
