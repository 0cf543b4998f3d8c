//! Lets partitions continue without an [unresponsive](crate::liveness) broker before its session
//! expires, and without the replicas on a degraded disk.
//!
//! A demoted broker is not fenced. It only leaves the ISR, and gives up leadership, of partitions
//! that can accept `acks=all` writes without it, so a false positive never takes a partition
//! offline. It rejoins like any follower that has caught up, unless it is held.

use milena_protocol::ids::NodeId;
use milena_protocol::metadata_record::MetadataRecord;

use super::elections::PartitionTarget;
use super::machine::{Controller, ControllerDecision};
use super::sessions::BrokerSessions;
use crate::liveness::{DiskHold, HeldReplica};
use crate::metadata::image::{PartitionImage, TopicImage};

impl Controller {
    /// Removes a broker from each ISR that keeps a leader and `min.insync.replicas` without it. The
    /// result is the number of changed partitions.
    pub fn demote_broker(&self, id: NodeId) -> ControllerDecision<usize> {
        let records = self.demote_where(id, &|_, _| true);
        ControllerDecision { response: records.len(), records }
    }

    /// Returns the changes that remove a broker's held replicas from the ISRs, or else their
    /// leadership.
    pub(super) fn demote_held_replicas(&self, id: NodeId) -> Vec<MetadataRecord> {
        let Some(hold) = self.hold.as_ref().filter(|hold| hold.broker == id) else {
            return Vec::new();
        };
        let records = self.demote_where(id, &|topic, partition| {
            self.stays_out(topic, partition, id, partition.isr.len() - 1)
        });
        if records.is_empty() { self.replace_hung_leaders(hold) } else { records }
    }

    /// A hung leader that its ISR needs cannot admit the replica that would relieve it. So another
    /// member leads, in the same ISR.
    fn replace_hung_leaders(&self, hold: &DiskHold) -> Vec<MetadataRecord> {
        let involves = |partition: &PartitionImage| {
            let may_join = |id: &NodeId| !partition.isr.contains(id) && self.is_active(*id);
            partition.leader == hold.broker
                && partition.directory_of(hold.broker).is_some_and(|id| hold.is_hung(id))
                && partition.replicas.iter().any(may_join)
        };
        self.change_each(involves, |_, partition| {
            let mut others = partition.isr.iter().copied().filter(|id| *id != hold.broker);
            let leader =
                others.find(|id| self.may_lead(partition, *id) && !self.is_full(partition, *id))?;
            Some(PartitionTarget { leader, ..PartitionTarget::same(partition) })
        })
    }

    fn demote_where(
        &self,
        id: NodeId,
        is_selected: &dyn Fn(&TopicImage, &PartitionImage) -> bool,
    ) -> Vec<MetadataRecord> {
        let involves =
            |partition: &PartitionImage| partition.isr.len() > 1 && partition.isr.contains(&id);
        self.change_each(involves, |topic, partition| {
            let target = self.target_without(topic, partition, id);
            let is_writable = target.leader != NodeId::NONE
                && target.isr.len() >= self.min_insync_replicas(topic, partition);
            (is_writable && !target.is_unclean && is_selected(topic, partition)).then_some(target)
        })
    }

    pub(super) fn has_hold(&self, id: NodeId) -> bool {
        self.hold.as_ref().is_some_and(|hold| hold.broker == id)
    }

    pub(super) fn held_replica(
        &self,
        partition: &PartitionImage,
        id: NodeId,
    ) -> Option<HeldReplica> {
        self.hold.as_ref().filter(|hold| hold.broker == id)?.replica_of(&self.image, partition)
    }

    /// Whether the hold keeps a replica out of an ISR that has this many other members.
    pub(super) fn stays_out(
        &self,
        topic: &TopicImage,
        partition: &PartitionImage,
        id: NodeId,
        others: usize,
    ) -> bool {
        self.held_replica(partition, id)
            .is_some_and(|held| held.stays_out(others, self.min_insync_replicas(topic, partition)))
    }

    /// Whether a broker cannot apply metadata, and all its partitions are writable without it.
    pub(super) fn is_blocked_and_unneeded(&self, id: NodeId, sessions: &BrokerSessions) -> bool {
        let needs_it = |topic: &TopicImage| {
            let mut partitions = topic.partitions().filter(|(_, it)| it.replicas.contains(&id));
            partitions.any(|(_, it)| {
                it.isr.contains(&id) || it.isr.len() < self.min_insync_replicas(topic, it)
            })
        };
        sessions.hold().is_some_and(|hold| hold.broker == id && hold.blocks_metadata())
            && self.image.topics().all(|topic| !needs_it(topic))
    }

    /// Notes in the hold what the records of a heartbeat change, since the held broker may be
    /// unable to read them.
    pub(crate) fn note_demotion(
        &self,
        id: NodeId,
        records: &[MetadataRecord],
        sessions: &mut BrokerSessions,
    ) {
        let Some(hold) = sessions.hold.as_mut().filter(|hold| hold.broker == id) else { return };
        let partitions = self.image.topics().flat_map(|topic| topic.partitions());
        let mut led = partitions.filter(|(_, partition)| partition.leader == id).count();
        for record in records {
            if let MetadataRecord::PartitionChange(change) = record
                && let Some(before) = self.image.partition(change.topic_id, change.partition_id)
            {
                led += usize::from(before.changed(change).leader == id);
                led = led.saturating_sub(usize::from(before.leader == id));
            }
        }
        hold.is_leading = led > 0;
        if !records.is_empty() {
            hold.demotion_offset = self.image.offset().plus(records.len() as i64);
        }
    }
}
