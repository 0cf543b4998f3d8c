//! Planted bugs, which show that the checks work.
//!
//! Each corrupts one of the controller's requests, inputs or decisions. None is in the state
//! machine itself.

use milena_cluster::controller::brokers::UncheckedRegistration;
use milena_cluster::controller::isr::IsrChange;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::NodeId;
use milena_protocol::metadata_record::{MetadataRecord, PartitionChangeRecord};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecisionKind {
    Fence,
    Move,
    ProducerIds,
    Other,
}

/// Hooks for planting bugs. The default implementations plant none.
pub trait ControllerBugs {
    /// Alters a leader's ISR proposal before it reaches the controller.
    fn proposal(_: &MetadataImage, _: &mut IsrChange) {}
    /// Alters a broker's registration before it reaches the controller.
    fn application(_: &MetadataImage, _: &mut UncheckedRegistration) {}
    /// Returns whether a new controller gives known brokers a grace period for their first
    /// heartbeat.
    fn has_grace() -> bool {
        true
    }
    /// Returns whether a controlled shutdown waits until the other brokers have read the metadata.
    fn waits_for_others() -> bool {
        true
    }
    /// Returns whether a live session blocks the registration of another process.
    fn keeps_out() -> bool {
        true
    }
    /// Alters a decision's records before they are replayed.
    fn records(
        _: &MetadataImage,
        _: DecisionKind,
        records: Vec<MetadataRecord>,
    ) -> Vec<MetadataRecord> {
        records
    }
}

#[derive(Debug)]
pub enum NoBugs {}

impl ControllerBugs for NoBugs {}

fn changed(
    records: Vec<MetadataRecord>,
    change: impl Fn(PartitionChangeRecord) -> PartitionChangeRecord,
) -> Vec<MetadataRecord> {
    let each = records.into_iter().map(|record| match record {
        MetadataRecord::PartitionChange(record) => change(record).into(),
        other => other,
    });
    each.collect()
}

#[derive(Debug)]
pub enum FencedStays {}

impl ControllerBugs for FencedStays {
    fn records(
        _: &MetadataImage,
        decided: DecisionKind,
        mut records: Vec<MetadataRecord>,
    ) -> Vec<MetadataRecord> {
        let is_change = |it: &MetadataRecord| matches!(it, MetadataRecord::PartitionChange(_));
        records.retain(|record| decided != DecisionKind::Fence || !is_change(record));
        records
    }
}

#[derive(Debug)]
pub enum AnyPartitionEpoch {}

impl ControllerBugs for AnyPartitionEpoch {
    fn proposal(image: &MetadataImage, proposal: &mut IsrChange) {
        if let Some(partition) = image.partition(proposal.topic_id, proposal.partition) {
            proposal.partition_epoch = partition.partition_epoch;
        }
    }
}

/// A new controller fences brokers that have not found it yet.
#[derive(Debug)]
pub enum NoGrace {}

impl ControllerBugs for NoGrace {
    fn has_grace() -> bool {
        false
    }
}

/// A broker may shut down while other brokers still direct clients to it.
#[derive(Debug)]
pub enum StopsAtOnce {}

impl ControllerBugs for StopsAtOnce {
    fn waits_for_others() -> bool {
        false
    }
}

/// A returning broker is assumed to have lost no data.
#[derive(Debug)]
pub enum LossyIsClean {}

impl ControllerBugs for LossyIsClean {
    fn application(image: &MetadataImage, application: &mut UncheckedRegistration) {
        let before = image.broker(application.registration.id);
        application.registration.previous_epoch = before.map(|broker| broker.epoch);
    }
}

/// A second process takes the id of a live broker.
#[derive(Debug)]
pub enum AnybodyRegisters {}

impl ControllerBugs for AnybodyRegisters {
    fn keeps_out() -> bool {
        false
    }
}

/// The old replicas are removed as soon as a reassignment starts.
#[derive(Debug)]
pub enum EarlyEnd {}

impl ControllerBugs for EarlyEnd {
    fn records(
        image: &MetadataImage,
        decided: DecisionKind,
        records: Vec<MetadataRecord>,
    ) -> Vec<MetadataRecord> {
        if decided != DecisionKind::Move {
            return records;
        }
        changed(records, |mut record| {
            let Some(before) = image.partition(record.topic_id, record.partition_id) else {
                return record;
            };
            let after = before.changed(&record);
            let stays = |id: &&NodeId| !after.removing_replicas.contains(id);
            let isr: Vec<NodeId> = after.isr.iter().filter(stays).copied().collect();
            if let Some(leader) = isr.first().copied() {
                let replicas: Vec<NodeId> = after.replicas.iter().filter(stays).copied().collect();
                record.directories =
                    Some(replicas.iter().filter_map(|id| after.directory_of(*id)).collect());
                record.replicas = Some(replicas);
                record.adding_replicas = Some(Vec::new());
                record.removing_replicas = Some(Vec::new());
                record.eligible_leader_replicas =
                    Some(after.elr.iter().filter(stays).copied().collect());
                record.isr = Some(isr);
                record.leader = leader;
            }
            record
        })
    }
}

/// The leader epoch is not bumped when a replica is removed.
#[derive(Debug)]
pub enum EpochStays {}

impl ControllerBugs for EpochStays {
    fn records(
        image: &MetadataImage,
        _: DecisionKind,
        records: Vec<MetadataRecord>,
    ) -> Vec<MetadataRecord> {
        changed(records, |mut record| {
            let before = image.partition(record.topic_id, record.partition_id);
            let is_same = before.is_some_and(|before| before.leader == record.leader);
            if record.replicas.is_some() && is_same {
                record.leader = NodeId(-2);
            }
            record
        })
    }
}

/// A partition without a leader gets none when its last known leader reports a new directory.
#[derive(Debug)]
pub enum NewDiskElectsNobody {}

impl ControllerBugs for NewDiskElectsNobody {
    fn records(
        image: &MetadataImage,
        _: DecisionKind,
        records: Vec<MetadataRecord>,
    ) -> Vec<MetadataRecord> {
        changed(records, |record| {
            let before = image.partition(record.topic_id, record.partition_id);
            let is_leaderless = before.is_some_and(|before| before.leader == NodeId::NONE);
            if !is_leaderless || record.directories.is_none() || record.replicas.is_some() {
                return record;
            }
            if record.leader < NodeId(0) {
                return record;
            }
            let PartitionChangeRecord { topic_id, partition_id, directories, .. } = record;
            let eligible_leader_replicas = Some(Vec::new());
            PartitionChangeRecord {
                topic_id,
                partition_id,
                directories,
                eligible_leader_replicas,
                ..Default::default()
            }
        })
    }
}

/// Allocated producer id blocks are not recorded.
#[derive(Debug)]
pub enum SameBlock {}

impl ControllerBugs for SameBlock {
    fn records(
        _: &MetadataImage,
        decided: DecisionKind,
        mut records: Vec<MetadataRecord>,
    ) -> Vec<MetadataRecord> {
        records.retain(|_| decided != DecisionKind::ProducerIds);
        records
    }
}
