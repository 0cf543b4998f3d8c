//! Lets partitions continue without an [unresponsive](crate::liveness) broker before its session
//! expires, and without the replicas on a degraded disk or behind a faulty network path.
//!
//! A demoted broker is not fenced. It only leaves the ISR, and gives up leadership, of partitions
//! that can accept `acks=all` writes without it, so a false positive never takes a partition
//! offline. It rejoins like any follower that has caught up, unless it is held.

use milena_protocol::ids::NodeId;
use milena_protocol::metadata_record::MetadataRecord;

use super::elections::PartitionTarget;
use super::machine::{Controller, ControllerDecision};
use super::sessions::BrokerSessions;
use crate::eligibility::Duty;
use crate::liveness::{DiskHold, NetworkHold};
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
    pub(super) fn demote_held_replicas(&self, hold: &DiskHold) -> Vec<MetadataRecord> {
        let records = self.demote_unfit_replicas(hold.broker);
        if records.is_empty() { self.replace_hung_leaders(hold) } else { records }
    }

    /// The same for the network. A broker that cannot be reached may still be able to fetch, so it
    /// gives up every leadership that another member can take.
    pub(super) fn avoid_faulty_paths(&self, hold: &NetworkHold) -> Vec<MetadataRecord> {
        let records = self.demote_unfit_replicas(hold.broker);
        if !records.is_empty() {
            return records;
        }
        self.replace_leaders(&|it| hold.moves_leader(it))
    }

    fn demote_unfit_replicas(&self, broker: NodeId) -> Vec<MetadataRecord> {
        self.demote_where(broker, &|topic, partition| {
            // A member in a worse condition cannot stand in for it.
            let rank = |id: NodeId| self.verdict(partition, id, Duty::Lead);
            let stands_in = |id: &&NodeId| **id != broker && rank(**id) <= rank(broker);
            let others = partition.isr.iter().filter(stands_in).count();
            let min_in_sync = self.min_insync_replicas(topic, partition);
            let duty = Duty::StayInSync { others, min_in_sync };
            !self.verdict(partition, broker, duty).is_eligible()
        })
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
        self.replace_leaders(&involves)
    }

    fn replace_leaders(&self, involves: &dyn Fn(&PartitionImage) -> bool) -> Vec<MetadataRecord> {
        self.change_each(involves, |_, partition| {
            let leader =
                self.successor(partition, &partition.replicas, &partition.isr, Duty::TakeOver)?;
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
