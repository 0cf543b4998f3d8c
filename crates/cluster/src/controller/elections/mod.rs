//! Election of partition leaders.
//!
//! The leader stays while it can lead. Else [`choose_leader`] selects an active replica of the ISR
//! or, if the ISR is empty, of the eligible leader replicas (KIP-966). All of these have every
//! acknowledged record. If none of them is available, the last known leader may return. With the
//! topic's `unclean.leader.election.enable`, or on request, any active replica can lead. After such
//! an unclean election the ISR is the leader alone, and the partition is marked as recovering,
//! because records may be lost.
//!
//! A fenced broker leads no partition and is in no ISR, with one exception: without eligible leader
//! replicas the last member stays in the ISR, and the partition waits for it.

use std::collections::BTreeMap;

use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex, Uuid};
use milena_protocol::metadata_record::{MetadataRecord, PartitionChangeRecord};

use super::features::ELIGIBLE_LEADERS;
use super::machine::{Controller, ControllerDecision, ControllerError};
use super::missing_directory::broker_without_directory;
use crate::configs::{self, ConfigResolver, StaticValues, topic_keys};
use crate::eligibility::{ConditionSet, Duty, ReplicaCondition, choose_leader, judge};
use crate::metadata::image::{PartitionImage, TopicImage};

/// In a partition change, keeps the leader and the leader epoch.
const LEADER_UNCHANGED: NodeId = NodeId(-2);
/// The leader has not recovered from an unclean election yet.
const RECOVERING: i8 = 1;
/// The leader has recovered, or needed no recovery.
const RECOVERED: i8 = 0;
/// Kafka's error message for a partition that already has the desired leader.
const NOT_NEEDED: &str = "Leader election not needed for topic partition.";

pub type ElectionResult = (Text, PartitionIndex, Result<(), ControllerError>);

pub(super) struct PartitionTarget {
    pub(super) isr: Vec<NodeId>,
    pub(super) elr: Vec<NodeId>,
    pub(super) leader: NodeId,
    pub(super) is_unclean: bool,
    /// Whether the leader has recovered from an unclean election.
    pub(super) recovers: bool,
    /// Whether the same leader gets a new leader epoch.
    pub(super) is_renewed: bool,
}

impl Controller {
    /// Elects leaders for the given partitions, or for all if none are given: the preferred replica
    /// or, with `unclean`, any active one. With all partitions, the results omit those that need no
    /// election.
    pub fn elect_leaders(
        &self,
        partitions: Option<&[(Text, PartitionIndex)]>,
        unclean: bool,
    ) -> ControllerDecision<Vec<ElectionResult>> {
        let all: Vec<(Text, PartitionIndex)>;
        let wanted = match partitions {
            Some(partitions) => partitions,
            None => {
                let each = |topic: &TopicImage| {
                    let name = topic.name().clone();
                    topic.partitions().map(move |(index, _)| (name.clone(), index)).collect()
                };
                all = self.image.topics().flat_map(|topic| -> Vec<_> { each(topic) }).collect();
                &all
            }
        };
        let mut records = Vec::new();
        let mut response = Vec::new();
        for (name, index) in wanted {
            let result = self.election(name, *index, unclean);
            let result = result.map(|record| records.push(record));
            let is_idle = result
                .as_ref()
                .is_err_and(|rejected| rejected.code == ErrorCode::ELECTION_NOT_NEEDED);
            if partitions.is_some() || !is_idle {
                response.push((name.clone(), *index, result));
            }
        }
        ControllerDecision { records, response }
    }

    fn election(
        &self,
        topic: &str,
        index: PartitionIndex,
        unclean: bool,
    ) -> Result<MetadataRecord, ControllerError> {
        let unknown =
            |message| ControllerError::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message);
        let found = self.image.topic(topic);
        let found = found.ok_or_else(|| unknown(format!("No such topic as {topic}")))?;
        let partition = found.partition(index);
        let partition =
            partition.ok_or_else(|| unknown(format!("No such partition as {topic}-{index}")))?;
        let preferred = partition.replicas.first().copied().unwrap_or(NodeId::NONE);
        if self.has_leader(partition) && (unclean || partition.leader == preferred) {
            return Err(ControllerError::new(ErrorCode::ELECTION_NOT_NEEDED, NOT_NEEDED));
        }
        if unclean
            && self.unclean_target(found, partition).is_none()
            && let Some(record) = self.restart_empty(found, index, partition)
        {
            return Ok(record);
        }
        let target = if unclean {
            self.unclean_target(found, partition).ok_or_else(|| {
                let message = "Eligible topic partition leaders are not available. Start a broker \
                               that has a replica.";
                ControllerError::new(ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE, message)
            })?
        } else {
            if let Some(condition) = self.obstacle_to_preferred(partition, preferred) {
                let message = format!(
                    "The preferred leader was not available. Broker {preferred} {condition}."
                );
                return Err(ControllerError::new(
                    ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE,
                    message,
                ));
            }
            PartitionTarget { leader: preferred, ..PartitionTarget::same(partition) }
        };
        let changed = change(found, index, partition, &target);
        changed.ok_or_else(|| ControllerError::new(ErrorCode::ELECTION_NOT_NEEDED, NOT_NEEDED))
    }

    /// Gives up the offline directory of a partition's only replica, whose broker then leads with
    /// an empty log in another one.
    fn restart_empty(
        &self,
        topic: &TopicImage,
        index: PartitionIndex,
        partition: &PartitionImage,
    ) -> Option<MetadataRecord> {
        let leader = broker_without_directory(&self.image, partition)?;
        let mut directories = partition.directories.clone();
        let own = partition.replicas.iter().position(|id| *id == leader)?;
        *directories.get_mut(own)? = Uuid::UNASSIGNED_DIRECTORY;
        let (isr, elr) = (vec![leader], Vec::new());
        let renewed = PartitionTarget::renewed(partition);
        let target = PartitionTarget { isr, elr, leader, is_unclean: true, ..renewed };
        let MetadataRecord::PartitionChange(record) = change(topic, index, partition, &target)?
        else {
            return None;
        };
        Some(PartitionChangeRecord { directories: Some(directories), ..record }.into())
    }

    fn has_leader(&self, partition: &PartitionImage) -> bool {
        self.verdict(partition, partition.leader, Duty::Lead).is_eligible()
    }

    /// Why the preferred replica is not elected. A last resort does not displace a leader.
    fn obstacle_to_preferred(
        &self,
        partition: &PartitionImage,
        preferred: NodeId,
    ) -> Option<ReplicaCondition> {
        let verdict = self.verdict(partition, preferred, Duty::Lead);
        verdict.reason().filter(|_| !verdict.is_eligible() || self.has_leader(partition))
    }

    /// The result of an unclean election; none if no replica is active.
    fn unclean_target(
        &self,
        topic: &TopicImage,
        partition: &PartitionImage,
    ) -> Option<PartitionTarget> {
        let election = PartitionElection { is_unclean: true, ..self.election_of(topic, partition) };
        let target = election.target(partition.isr.clone(), partition.elr.clone());
        (target.leader != NodeId::NONE).then_some(target)
    }

    fn election_of<'a>(
        &'a self,
        topic: &TopicImage,
        partition: &'a PartitionImage,
    ) -> PartitionElection<'a> {
        PartitionElection {
            controller: self,
            partition,
            gone: None,
            back: None,
            min_in_sync: self.min_insync_replicas(topic, partition),
            has_eligible: self.image.feature(ELIGIBLE_LEADERS) > 0,
            is_unclean: self.allows_unclean(topic),
        }
    }

    /// Returns the partition changes for a broker that can no longer lead or be in sync. A replica
    /// whose removal takes the ISR below `min.insync.replicas` stays eligible, so that a replica
    /// which lacks its records cannot take over.
    pub(super) fn without_broker(&self, gone: NodeId) -> Vec<MetadataRecord> {
        let involves =
            |partition: &PartitionImage| partition.leader == gone || partition.isr.contains(&gone);
        self.change_each(involves, |topic, partition| {
            Some(self.target_without(topic, partition, gone))
        })
    }

    /// The state of one partition without a broker.
    pub(super) fn target_without(
        &self,
        topic: &TopicImage,
        partition: &PartitionImage,
        gone: NodeId,
    ) -> PartitionTarget {
        PartitionElection { gone: Some(gone), ..self.election_of(topic, partition) }.without(false)
    }

    /// Returns the changes to leaderless partitions when a broker is unfenced.
    pub(super) fn with_broker(&self, back: NodeId) -> Vec<MetadataRecord> {
        let involves = |partition: &PartitionImage| {
            partition.leader == NodeId::NONE && partition.replicas.contains(&back)
        };
        self.change_each(involves, |topic, partition| {
            let election =
                PartitionElection { back: Some(back), ..self.election_of(topic, partition) };
            let target = election.target(partition.isr.clone(), partition.elr.clone());
            (target.leader != NodeId::NONE).then_some(target)
        })
    }

    /// Adds an election to a change of directories that leaves a partition without a leader. The
    /// replica in the new directory may be the last known leader, and nothing else would elect it.
    pub(super) fn with_election(
        &self,
        topic: &TopicImage,
        partition: &PartitionImage,
        record: PartitionChangeRecord,
    ) -> PartitionChangeRecord {
        let after = partition.changed(&record);
        if after.leader != NodeId::NONE {
            return record;
        }
        let target = self.election_of(topic, &after).target(after.isr.clone(), after.elr.clone());
        if target.leader == NodeId::NONE {
            return record;
        }
        // A replica that remains leader now has a different log, so it needs a new epoch.
        let target = PartitionTarget { is_renewed: true, ..target };
        match change(topic, record.partition_id, partition, &target) {
            Some(MetadataRecord::PartitionChange(elected)) => {
                PartitionChangeRecord { directories: record.directories, ..elected }
            }
            _ => record,
        }
    }

    /// Returns the partition changes for a broker that re-registers without data loss, because only
    /// its process restarted and not the operating system. It leaves each ISR like a fenced broker,
    /// and stays eligible. Partitions with a single replica do not change.
    pub(super) fn after_lossless_restart(&self, broker: NodeId) -> Vec<MetadataRecord> {
        let involves = |partition: &PartitionImage| {
            let is_in = partition.leader == broker || partition.isr.contains(&broker);
            is_in && partition.replicas.len() > 1
        };
        self.change_each(involves, |topic, partition| {
            Some(self.target_without(topic, partition, broker))
        })
    }

    /// Returns the partition changes for a broker that re-registers and may have lost unsynced
    /// records, according to the loss witness or, for Apache Kafka brokers, an unclean shutdown
    /// (KIP-966). It leaves each ISR and is not eligible until it has caught up. There are two
    /// exceptions. Topics that sync every record (`flush.messages` is 1) have lost nothing;
    /// otherwise a power failure on all brokers would leave no eligible leader. If that setting
    /// came too late for a log, the broker withdraws it. Partitions with one replica continue in a
    /// new leader epoch. With `is_outdated`, its directories are an older copy, which may lack
    /// synced records too.
    pub(super) fn after_lossy_restart(
        &self,
        broker: NodeId,
        is_outdated: bool,
    ) -> Vec<MetadataRecord> {
        let involves = |partition: &PartitionImage| {
            partition.leader == broker
                || partition.isr.contains(&broker)
                || partition.elr.contains(&broker)
        };
        self.change_each(involves, |topic, partition| {
            let election =
                PartitionElection { gone: Some(broker), ..self.election_of(topic, partition) };
            if partition.replicas.len() == 1 {
                return (partition.leader == broker).then(|| PartitionTarget::renewed(partition));
            }
            Some(election.without(is_outdated || !self.is_durable_on(broker, topic)))
        })
    }

    /// Elects any active replica for up to `limit` leaderless partitions whose topics allow it
    /// (`unclean.leader.election.enable`). Returns the number of elections.
    pub fn elect_where_unclean_is_allowed(&self, limit: usize) -> ControllerDecision<usize> {
        let is_waiting = |partition: &PartitionImage| partition.leader == NodeId::NONE;
        let mut records = self.change_each(is_waiting, |topic, partition| {
            self.allows_unclean(topic).then(|| self.unclean_target(topic, partition)).flatten()
        });
        records.truncate(limit);
        ControllerDecision { response: records.len(), records }
    }

    /// Moves leadership back to in-sync preferred replicas (`auto.leader.rebalance.enable`). A
    /// broker qualifies if other brokers lead more than `imbalance_percent` of the partitions that
    /// prefer it; Apache Kafka tolerates no imbalance. Changes at most `limit` partitions and
    /// returns their number.
    pub fn balance_leaders(
        &self,
        imbalance_percent: usize,
        limit: usize,
    ) -> ControllerDecision<usize> {
        let mut led_by_others: BTreeMap<NodeId, (usize, usize)> = BTreeMap::new();
        for partition in self.image.topics().flat_map(|topic| topic.partitions()) {
            let preferred = partition.1.replicas.first().copied().unwrap_or(NodeId::NONE);
            let (all, others) = led_by_others.entry(preferred).or_default();
            *all += 1;
            *others += usize::from(partition.1.leader != preferred);
        }
        let is_imbalanced = |preferred: NodeId| {
            let (all, others) = led_by_others.get(&preferred).copied().unwrap_or_default();
            others * 100 > all * imbalance_percent
        };
        let involves = |partition: &PartitionImage| {
            let preferred = partition.replicas.first().copied().unwrap_or(NodeId::NONE);
            partition.leader != preferred
                && self.obstacle_to_preferred(partition, preferred).is_none()
                && is_imbalanced(preferred)
        };
        let mut records = self.change_each(involves, |_, partition| {
            let leader = partition.replicas.first().copied()?;
            Some(PartitionTarget { leader, ..PartitionTarget::same(partition) })
        });
        records.truncate(limit);
        ControllerDecision { response: records.len(), records }
    }

    /// Returns the change records for all matching partitions whose state changes.
    pub(super) fn change_each(
        &self,
        involves: impl Fn(&PartitionImage) -> bool,
        target: impl Fn(&TopicImage, &PartitionImage) -> Option<PartitionTarget>,
    ) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        for topic in self.image.topics() {
            for (index, partition) in topic.partitions().filter(|(_, it)| involves(it)) {
                let target = target(topic, partition);
                records.extend(target.and_then(|target| change(topic, index, partition, &target)));
            }
        }
        records
    }

    pub(super) fn min_insync_replicas(
        &self,
        topic: &TopicImage,
        partition: &PartitionImage,
    ) -> usize {
        let min = self.resolver().min_in_sync(topic.name()).of(partition);
        configs::min_in_sync(min, partition.replicas.len())
    }

    pub(super) fn allows_unclean(&self, topic: &TopicImage) -> bool {
        self.resolver().topic(topic.name(), topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE)
    }

    /// Whether the metadata makes a broker sync every record of the topic before it acknowledges
    /// it. The broker's static configuration is unknown here, and may have changed since its start.
    fn is_durable_on(&self, node: NodeId, topic: &TopicImage) -> bool {
        let static_values = &StaticValues::default();
        let resolver = ConfigResolver { node, static_values, image: &self.image };
        resolver.topic(topic.name(), topic_keys::FLUSH_MESSAGES) == 1
    }
}

struct PartitionElection<'a> {
    controller: &'a Controller,
    partition: &'a PartitionImage,
    /// A broker that is about to be fenced, and one that is about to be unfenced; the image does
    /// not show that yet.
    gone: Option<NodeId>,
    back: Option<NodeId>,
    min_in_sync: usize,
    /// Whether replicas that leave an ISR below `min.insync.replicas` stay eligible (KIP-966).
    has_eligible: bool,
    /// Whether any active replica may lead if no other can.
    is_unclean: bool,
}

impl PartitionElection<'_> {
    fn conditions(&self, id: NodeId) -> ConditionSet {
        let conditions = self.controller.conditions(self.partition, id);
        match Some(id) == self.back {
            true => conditions.without(ReplicaCondition::Fenced),
            false => conditions.with_if(ReplicaCondition::Fenced, Some(id) == self.gone),
        }
    }

    /// Returns the state without the departing broker, which is not eligible if its log may be
    /// incomplete.
    fn without(&self, is_lossy: bool) -> PartitionTarget {
        let partition = self.partition;
        let mut isr: Vec<NodeId> =
            partition.isr.iter().copied().filter(|id| Some(*id) != self.gone).collect();
        if isr.is_empty() && !self.has_eligible {
            isr.clone_from(&partition.isr);
        }
        let had_all = partition.elr.iter().chain(&partition.isr).copied();
        let elr = had_all.filter(|id| !(is_lossy && Some(*id) == self.gone)).collect();
        let is_doubtful = is_lossy && self.gone.is_some_and(|gone| isr.contains(&gone));
        let target = self.target(isr, elr);
        // The partition waits for a replica that may lack records, so it is marked like after an
        // unclean election.
        PartitionTarget { is_unclean: target.is_unclean || is_doubtful, ..target }
    }

    /// Elects the leader for this ISR and ELR. Replicas stay in the ELR only if they are not in the
    /// ISR and the ISR is below `min.insync.replicas`.
    fn target(&self, isr: Vec<NodeId>, elr: Vec<NodeId>) -> PartitionTarget {
        let candidates = if isr.is_empty() { &elr } else { &isr };
        let replicas = &self.partition.replicas;
        let clean = self.elect(replicas, candidates, Duty::Lead);
        let last_known =
            || match (isr.is_empty() && elr.is_empty(), &*self.partition.last_known_elr) {
                (true, [last]) if replicas.contains(last) => {
                    self.elect(&[*last], &[], Duty::LeadUncleanly)
                }
                _ => None,
            };
        let any = || self.elect(replicas, &[], Duty::LeadUncleanly).filter(|_| self.is_unclean);
        let unclean = if clean.is_some() { None } else { last_known().or_else(any) };
        let (isr, elr) = match (clean, unclean) {
            (None, Some(leader)) => (vec![leader], Vec::new()),
            // The new leader starts a new ISR.
            (Some(leader), _) if isr.is_empty() => (vec![leader], elr),
            _ => (isr, elr),
        };
        let (elr, is_unclean) = (self.eligible(&isr, &elr), unclean.is_some());
        let leader = clean.or(unclean);
        assert!(leader.is_none_or(|id| isr.contains(&id)), "the elected leader is not in the ISR");
        assert!(leader.is_none() || leader != self.gone, "a departing broker is elected");
        assert!(!elr.iter().any(|id| isr.contains(id)), "a replica is in the ISR and in the ELR");
        let leader = leader.unwrap_or(NodeId::NONE);
        PartitionTarget { isr, elr, leader, is_unclean, recovers: false, is_renewed: false }
    }

    /// Chooses among `replicas`, of which `complete` have every acknowledged record. The current
    /// leader stays if it is eligible.
    fn elect(&self, replicas: &[NodeId], complete: &[NodeId], duty: Duty) -> Option<NodeId> {
        let conditions = |id: NodeId| {
            self.conditions(id).with_if(ReplicaCondition::OutOfSync, !complete.contains(&id))
        };
        let leader = self.partition.leader;
        if replicas.contains(&leader) && judge(conditions(leader), duty).is_eligible() {
            return Some(leader);
        }
        let replicas = self.controller.election_order(self.partition, replicas, duty);
        choose_leader(&replicas, duty, &conditions)
    }

    fn eligible(&self, isr: &[NodeId], elr: &[NodeId]) -> Vec<NodeId> {
        let mut eligible = Vec::new();
        if self.has_eligible && isr.len() < self.min_in_sync {
            for id in elr.iter().filter(|id| !isr.contains(id)) {
                if !eligible.contains(id) {
                    eligible.push(*id);
                }
            }
        }
        eligible
    }
}

impl PartitionTarget {
    pub(super) fn same(partition: &PartitionImage) -> Self {
        Self {
            isr: partition.isr.clone(),
            elr: partition.elr.clone(),
            leader: partition.leader,
            is_unclean: false,
            recovers: false,
            is_renewed: false,
        }
    }

    /// Returns the current state with a new leader epoch.
    fn renewed(partition: &PartitionImage) -> Self {
        Self { is_renewed: true, ..Self::same(partition) }
    }
}

/// The record that brings a partition to its new state; none if nothing changes.
pub(super) fn change(
    topic: &TopicImage,
    partition_id: PartitionIndex,
    partition: &PartitionImage,
    target: &PartitionTarget,
) -> Option<MetadataRecord> {
    let new_leader = target.leader != partition.leader || target.is_renewed;
    let new_isr = target.isr != partition.isr;
    let new_elr = target.elr != partition.elr;
    let recovery_state = match (target.is_unclean, target.recovers) {
        (true, _) => RECOVERING,
        (false, true) => RECOVERED,
        (false, false) => -1,
    };
    let new_state = recovery_state >= 0 && recovery_state != partition.leader_recovery_state;
    (new_leader || new_isr || new_elr || new_state).then(|| {
        MetadataRecord::PartitionChange(PartitionChangeRecord {
            partition_id,
            topic_id: topic.id(),
            isr: new_isr.then(|| target.isr.clone()),
            leader: if new_leader { target.leader } else { LEADER_UNCHANGED },
            eligible_leader_replicas: new_elr.then(|| target.elr.clone()),
            last_known_elr: last_known(partition, target),
            leader_recovery_state: recovery_state,
            ..Default::default()
        })
    })
}

/// The last leader is recorded when the ISR becomes empty, and cleared when the partition has a
/// leader again. It may return if no replica is eligible (KIP-966).
fn last_known(partition: &PartitionImage, target: &PartitionTarget) -> Option<Vec<NodeId>> {
    let is_led = target.leader != NodeId::NONE;
    if target.isr.is_empty() && !partition.isr.is_empty() && partition.leader != NodeId::NONE {
        return Some(vec![partition.leader]);
    }
    (is_led && !partition.last_known_elr.is_empty()).then(Vec::new)
}

#[cfg(test)]
mod tests;
