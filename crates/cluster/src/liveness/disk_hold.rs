//! What a broker reports about its degraded directories, and the hold that keeps their replicas out
//! of the ISRs. Neither is in the metadata log: every heartbeat and its response repeat them.

use std::time::Duration;

use milena_protocol::codec::Text;
use milena_protocol::ids::{NodeId, Offset, Uuid};

use crate::configs::{StaticValues, broker_keys};
use crate::metadata::image::{MetadataImage, PartitionImage};

/// Whether nodes fail over from faulty peers before Kafka's timeouts have passed.
pub fn is_demotion_enabled(values: &StaticValues) -> bool {
    let key = broker_keys::MILENA_FAULT_DETECTION_ENABLE.declaration;
    values.get(key.name).and_then(|value| key.normalised(value)).is_none_or(|it| it == "true")
}

/// The state of a degraded directory, in order of severity. The numbers are part of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskCondition {
    /// It is fast again, but not yet for long enough.
    Recovering = 0,
    Slow = 1,
    /// A sync has taken more than five seconds.
    Hung = 2,
    /// It is hung, and the broker cannot apply metadata. That affects all its replicas.
    BlocksMetadata = 3,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DegradedDirectory {
    pub id: Uuid,
    pub path: Text,
    pub condition: DiskCondition,
    /// How long its last slow sync took, or has taken so far.
    pub latency: Duration,
}

/// The worst condition of these directories; `None` if there are none.
pub fn worst_condition(directories: &[DegradedDirectory]) -> Option<DiskCondition> {
    directories.iter().map(|directory| directory.condition).max()
}

/// The condition of a replica in `directory`, on a broker with these degraded directories among its
/// `log_dirs`; `None` if it is not affected.
pub fn condition_in(
    degraded: &[DegradedDirectory],
    log_dirs: &[Uuid],
    directory: Uuid,
) -> Option<DiskCondition> {
    if worst_condition(degraded)? == DiskCondition::BlocksMetadata {
        return Some(DiskCondition::BlocksMetadata);
    }
    let condition_of = |id: &Uuid| degraded.iter().find(|it| it.id == *id).map(|it| it.condition);
    // A replica that is not assigned yet is in one of them.
    condition_of(&directory).or_else(|| log_dirs.iter().map(condition_of).min().flatten())
}

/// The one broker whose degraded directories are kept out of the write path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskHold {
    pub broker: NodeId,
    pub directories: Vec<DegradedDirectory>,
    /// The last metadata record that demoted or fenced it; −1 if this controller wrote none.
    pub demotion_offset: Offset,
    /// Whether it still leads a partition.
    pub is_leading: bool,
}

impl DiskHold {
    /// Returns the replica of a partition to which the hold applies, if any.
    pub fn replica_of(
        &self,
        image: &MetadataImage,
        partition: &PartitionImage,
    ) -> Option<HeldReplica> {
        let id = partition.directory_of(self.broker)?;
        let condition = condition_in(&self.directories, &image.broker(self.broker)?.log_dirs, id)?;
        Some(HeldReplica { broker: self.broker, is_hung: condition >= DiskCondition::Hung })
    }

    /// Whether this directory itself hangs, and not only that of the metadata log.
    pub fn is_hung(&self, directory: Uuid) -> bool {
        self.directories.iter().any(|it| it.id == directory && it.condition >= DiskCondition::Hung)
    }

    pub fn blocks_metadata(&self) -> bool {
        worst_condition(&self.directories) == Some(DiskCondition::BlocksMetadata)
    }
}

/// A replica in a degraded directory, or behind a faulty network path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldReplica {
    pub broker: NodeId,
    /// Whether it makes no progress at all.
    pub is_hung: bool,
}
