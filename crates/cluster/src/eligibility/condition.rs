//! The conditions of a replica, its directory and its broker.

use std::fmt;

use crate::liveness::{DiskCondition, HeldReplica, PathCondition};
use crate::metadata::image::BrokerImage;

/// Something that is wrong with a replica, in order of severity. It is displayed as the rest of a
/// sentence that begins with its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReplicaCondition {
    /// No heartbeat to this controller covers the partition's reassignment.
    Unreported,
    /// Its log has records that are not on disk yet.
    Unsynced,
    /// Its log has yet to be scanned for damage.
    Unscanned,
    /// Its broker reports that a log cannot replace another, but not why.
    Unconfirmed,
    /// It may lack acknowledged records, according to the metadata.
    OutOfSync,
    /// Its directory is running out of space.
    Low,
    /// Its directory is slow, or was so recently.
    Slow,
    /// It is slow or hung, and its broker has the [hold](crate::liveness::DiskHold).
    Held,
    /// Its broker has the [network hold](crate::liveness::NetworkHold), and loses packets or is
    /// recovering.
    Lossy,
    /// Its broker has stopped copying it, so that the copy does not fill the disk.
    CopyPaused,
    /// Its directory rejects records.
    Full,
    /// Its directory hangs, or another one blocks its broker's metadata.
    Hung,
    /// Its broker has the network hold for a broken path, or does not respond to the controller.
    Unreachable,
    /// Its log may have lost records.
    Incomplete,
    /// Its log has failed, or has batches that cannot be read.
    Damaged,
    /// Its broker is drained, or being drained.
    Drained,
    /// All directories of its broker are cordoned.
    Cordoned,
    /// Its directory has failed.
    Offline,
    /// Its broker is in a controlled shutdown.
    Stopping,
    /// Its broker is fenced or not registered. A demotion judges an unresponsive broker as fenced.
    Fenced,
}

impl ReplicaCondition {
    /// All conditions, each at the index of its discriminant.
    pub(super) const ALL: [Self; 20] = [
        Self::Unreported,
        Self::Unsynced,
        Self::Unscanned,
        Self::Unconfirmed,
        Self::OutOfSync,
        Self::Low,
        Self::Slow,
        Self::Held,
        Self::Lossy,
        Self::CopyPaused,
        Self::Full,
        Self::Hung,
        Self::Unreachable,
        Self::Incomplete,
        Self::Damaged,
        Self::Drained,
        Self::Cordoned,
        Self::Offline,
        Self::Stopping,
        Self::Fenced,
    ];

    const fn bit(self) -> u32 {
        1 << (self as u32)
    }
}

impl From<DiskCondition> for ReplicaCondition {
    fn from(condition: DiskCondition) -> Self {
        if condition >= DiskCondition::Hung { Self::Hung } else { Self::Slow }
    }
}

impl From<PathCondition> for ReplicaCondition {
    fn from(condition: PathCondition) -> Self {
        if condition == PathCondition::Broken { Self::Unreachable } else { Self::Lossy }
    }
}

impl fmt::Display for ReplicaCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unreported => "has not reported the state of its log yet",
            Self::Unsynced => "is syncing its log",
            Self::Unscanned => "is scanning its log for damage",
            Self::Unconfirmed => "has a log that is offline, unsynced or damaged",
            Self::OutOfSync => "is not in sync yet",
            Self::Low => "is low on disk space",
            Self::Slow | Self::Held => "has a degraded disk; see `milena cluster health`",
            Self::Lossy => "has an unreliable network; see `milena cluster health`",
            Self::Unreachable => "cannot be reached by another node; see `milena cluster health`",
            Self::CopyPaused => {
                "has too little disk space for the copy; free some, or choose another broker"
            }
            Self::Full => "has a full disk; free some space",
            Self::Hung => "has a disk that hangs; see `milena cluster health`",
            Self::Incomplete => "may have lost records; see `milena cluster health`",
            Self::Damaged => "has a damaged log; see `milena cluster health`",
            Self::Drained => "is drained",
            Self::Cordoned => "is cordoned",
            Self::Offline => "has the replica on a failed disk; see `milena cluster health`",
            Self::Stopping => "is shutting down",
            Self::Fenced => "is fenced; start it if it is not running",
        })
    }
}

/// The conditions of one replica. The default is that of a healthy one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConditionSet(u32);

impl ConditionSet {
    pub const fn of(mut conditions: &[ReplicaCondition]) -> Self {
        let mut bits = 0;
        while let [first, rest @ ..] = conditions {
            bits |= first.bit();
            conditions = rest;
        }
        Self(bits)
    }

    /// What the metadata says about a broker, which is `None` if it is not registered.
    pub fn of_registration(broker: Option<&BrokerImage>) -> Self {
        let Some(broker) = broker else { return Self::of(&[ReplicaCondition::Fenced]) };
        Self::default()
            .with_if(ReplicaCondition::Fenced, broker.fenced)
            .with_if(ReplicaCondition::Stopping, broker.in_controlled_shutdown)
            .with_if(ReplicaCondition::Cordoned, !broker.takes_new_replicas())
    }

    /// Adds a condition, if there is one.
    #[must_use]
    pub fn with(self, condition: Option<ReplicaCondition>) -> Self {
        Self(self.0 | condition.map_or(0, ReplicaCondition::bit))
    }

    #[must_use]
    pub fn with_if(self, condition: ReplicaCondition, applies: bool) -> Self {
        if applies { Self(self.0 | condition.bit()) } else { self }
    }

    #[must_use]
    pub fn without(self, condition: ReplicaCondition) -> Self {
        Self(self.0 & !condition.bit())
    }

    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub fn contains(self, condition: ReplicaCondition) -> bool {
        (self.0 & condition.bit()) != 0
    }

    /// The most severe condition that is in both sets.
    pub(super) fn worst_among(self, others: Self) -> Option<ReplicaCondition> {
        Some(ReplicaCondition::ALL[(self.0 & others.0).checked_ilog2()? as usize])
    }
}

impl From<HeldReplica> for ConditionSet {
    fn from(held: HeldReplica) -> Self {
        let disk = if held.is_hung { ReplicaCondition::Hung } else { ReplicaCondition::Slow };
        Self::of(&[ReplicaCondition::Held, disk])
    }
}
