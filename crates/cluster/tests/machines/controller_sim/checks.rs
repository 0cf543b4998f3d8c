//! The controller's invariants.

use std::collections::{BTreeMap, BTreeSet};

use milena_cluster::metadata::image::{MetadataImage, PartitionImage};
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId};

use crate::controller_sim::host::{BrokerHost, PartitionKey};

pub type CheckResult = Result<(), String>;

/// Fails with the given description unless the condition holds.
pub fn ensure(holds: bool, what: impl FnOnce() -> String) -> CheckResult {
    if holds { Ok(()) } else { Err(what()) }
}

pub struct MetadataTransition<'a> {
    pub before: &'a MetadataImage,
    pub after: &'a MetadataImage,
    /// The ISR that a leader proposed.
    pub proposed: &'a [NodeId],
    /// Whether the decision may lose records.
    pub may_lose: bool,
    pub min_in_sync: usize,
    pub has_eligible: bool,
    pub hosts: &'a BTreeMap<NodeId, BrokerHost>,
}

/// Checks that a partition without any eligible replica is led by its last known leader as soon as
/// that broker has a working directory again.
fn last_leader_returns(
    image: &MetadataImage,
    before: &PartitionImage,
    after: &PartitionImage,
) -> CheckResult {
    let is_waiting = after.leader == NodeId::NONE && after.isr.is_empty() && after.elr.is_empty();
    let has_new_directory = |id: &NodeId| {
        let (Some(old), Some(new)) = (before.directory_of(*id), after.directory_of(*id)) else {
            return false;
        };
        old != new
            && image.broker(*id).is_some_and(|it| it.is_active() && it.has_online_directory(new))
    };
    ensure(!is_waiting || !after.last_known_elr.iter().any(has_new_directory), || {
        "its last known leader is back on another disk, and is not elected".into()
    })
}

#[derive(Debug, Default)]
pub struct ControllerInvariants {
    leaders: BTreeMap<(PartitionKey, LeaderEpoch), NodeId>,
    epochs: BTreeMap<NodeId, BrokerEpoch>,
    blocks: Vec<(i64, i64)>,
    /// The acknowledged records of the partitions that never lost any.
    acknowledged: BTreeMap<PartitionKey, Vec<u64>>,
    /// Partitions with one replica, or whose leader was elected when there was only one.
    alone: BTreeMap<PartitionKey, NodeId>,
    /// Partitions that were allowed to lose records.
    pub unclean: BTreeSet<PartitionKey>,
}

impl ControllerInvariants {
    pub fn changed(&mut self, change: &MetadataTransition<'_>) -> CheckResult {
        for broker in change.after.brokers() {
            let last = self.epochs.insert(broker.id, broker.epoch);
            ensure(last.is_none_or(|last| last <= broker.epoch), || {
                format!("the epoch of broker {} falls", broker.id)
            })?;
        }
        for topic in change.after.topics() {
            for (index, partition) in topic.partitions() {
                let key = (topic.id(), index);
                if partition.replicas.len() == 1 {
                    self.alone.insert(key, partition.leader);
                } else if self.alone.get(&key).is_some_and(|it| *it != partition.leader) {
                    self.alone.remove(&key);
                }
                let before = change.before.partition(topic.id(), index);
                self.place(change, key, partition)?;
                if before != Some(partition) {
                    self.partition(change, key, before, partition)
                        .map_err(|why| format!("{}-{index}: {why}", topic.name()))?;
                }
            }
        }
        Ok(())
    }

    /// Checks that the leader and the ISR members are available. A sole replica is waited for,
    /// whatever its state.
    fn place(
        &self,
        change: &MetadataTransition<'_>,
        key: PartitionKey,
        partition: &PartitionImage,
    ) -> CheckResult {
        let is_kept_alone = partition.isr == [partition.leader];
        if is_kept_alone && self.alone.contains_key(&key) {
            return Ok(());
        }
        let is_active = |id: NodeId| change.after.broker(id).is_some_and(|it| it.is_active());
        ensure(partition.leader == NodeId::NONE || is_active(partition.leader), || {
            format!("{key:?} is led by one who is fenced or stops: {partition:?}")
        })?;
        let is_waited_for = !change.has_eligible && partition.isr.len() == 1;
        ensure(is_waited_for || partition.isr.iter().all(|id| is_active(*id)), || {
            format!("{key:?} has {:?} in sync, of which one is fenced or stops", partition.isr)
        })
    }

    fn partition(
        &mut self,
        change: &MetadataTransition<'_>,
        key: PartitionKey,
        before: Option<&PartitionImage>,
        after: &PartitionImage,
    ) -> CheckResult {
        let leader = after.leader;
        let known = *self.leaders.entry((key, after.leader_epoch)).or_insert(leader);
        ensure(known == leader, || {
            format!("epoch {} is led by {known} and by {leader}", after.leader_epoch)
        })?;
        let Some(before) = before else { return Ok(()) };
        ensure(before.leader_epoch <= after.leader_epoch, || "its leader epoch falls".into())?;
        ensure(before.partition_epoch < after.partition_epoch, || {
            "its partition epoch does not grow".into()
        })?;
        self.election(change, key, before, after)?;
        last_leader_returns(change.after, before, after)?;
        self.moved(change, before, after)?;
        self.contents(change, key, after)
    }

    /// Checks that an elected leader has all records, or is marked as possibly lacking some.
    fn election(
        &mut self,
        change: &MetadataTransition<'_>,
        key: PartitionKey,
        before: &PartitionImage,
        after: &PartitionImage,
    ) -> CheckResult {
        let leader = after.leader;
        if leader == NodeId::NONE || after.leader_epoch == before.leader_epoch {
            return Ok(());
        }
        let eligible = [&before.isr[..], &before.elr[..], change.proposed];
        if eligible.iter().any(|it| it.contains(&leader)) {
            return Ok(());
        }
        // The replicas that had all records have just reported data loss, so the last leader
        // returns.
        let epoch = |image: &MetadataImage, id| image.broker(id).map(|broker| broker.epoch);
        let has_lost = |id: &NodeId| {
            let is_restarted = epoch(change.before, *id) != epoch(change.after, *id);
            let broker = change.after.broker(*id);
            let place = before.directory_of(*id);
            let is_gone =
                place.zip(broker).is_none_or(|(place, broker)| !broker.has_online_directory(place));
            is_restarted || is_gone
        };
        let was_last = before.last_known_elr == [leader] || before.leader == leader;
        let is_last_known = was_last && before.isr.iter().chain(&before.elr).all(has_lost);
        ensure(change.may_lose || is_last_known, || {
            format!("{leader} is elected, who is neither in sync nor eligible")
        })?;
        ensure(after.leader_recovery_state == 1 && after.isr == [leader], || {
            format!("{leader} is elected, who may lack records, and nobody is told")
        })?;
        self.unclean.insert(key);
        Ok(())
    }

    /// Checks that a replica is removed only with a new epoch, and never at the cost of safety.
    fn moved(
        &self,
        change: &MetadataTransition<'_>,
        before: &PartitionImage,
        after: &PartitionImage,
    ) -> CheckResult {
        if before.replicas.iter().all(|id| after.replicas.contains(id)) {
            return Ok(());
        }
        ensure(after.leader_epoch > before.leader_epoch, || {
            "a replica was taken away, and the leader epoch stays".into()
        })?;
        let least = change.min_in_sync.min(after.replicas.len()).min(before.isr.len());
        ensure(change.may_lose || after.isr.len() >= least, || {
            format!(
                "replicas {:?} were taken down to {:?}, with {:?} in sync of {:?}",
                before.replicas, after.replicas, after.isr, before.isr
            )
        })
    }

    /// Checks that every electable replica has all acknowledged records. Losses not yet reported to
    /// the controller are exempt.
    fn contents(
        &self,
        change: &MetadataTransition<'_>,
        key: PartitionKey,
        after: &PartitionImage,
    ) -> CheckResult {
        let Some(acknowledged) = self.acknowledged.get(&key) else { return Ok(()) };
        for id in after.isr.iter().chain(&after.elr) {
            let Some(host) = change.hosts.get(id) else { continue };
            let is_unreported = host.lost_before.is_some() || !host.failed.is_empty();
            let records = host.logs.get(&key).map(|log| &log.records[..]).unwrap_or_default();
            let has_all = records.starts_with(acknowledged);
            let is_excused = self.unclean.contains(&key) || is_unreported;
            ensure(is_excused || has_all, || {
                format!(
                    "{id} is among {:?} and {:?}, but lacks what was acknowledged",
                    after.isr, after.elr
                )
            })?;
        }
        Ok(())
    }

    /// Records a leader's whole log as acknowledged, and checks that earlier acknowledgements
    /// survive.
    pub fn acknowledged(&mut self, key: PartitionKey, records: &[u64]) -> CheckResult {
        let before = self.acknowledged.entry(key).or_default();
        let is_kept = records.starts_with(before);
        *before = records.to_vec();
        ensure(is_kept || self.unclean.contains(&key), || {
            format!("{key:?}: what was acknowledged is gone")
        })
    }

    /// Records an allocated block of producer ids, and checks that it overlaps no other.
    pub fn block(&mut self, block: (i64, i64)) -> CheckResult {
        let is_apart = self.blocks.iter().all(|it| it.1 <= block.0 || block.1 <= it.0);
        self.blocks.push(block);
        ensure(is_apart, || format!("the producer ids {block:?} are given twice"))
    }
}
