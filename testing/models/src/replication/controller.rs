//! The controller's view of a partition and the brokers, and its decisions.
//!
//! It never fails, since the metadata quorum has a model of its own.

use super::design::{ReplicationDesign, ReplicationMessage, ReplicationScope};

/// A set of replicas, one bit each.
pub(super) type ReplicaSet = u8;

pub(super) fn contains_replica(set: ReplicaSet, id: u8) -> bool {
    set >> id & 1 == 1
}

/// The state of the partition in the metadata log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Controller {
    pub(super) leader: Option<u8>,
    pub(super) leader_epoch: u8,
    pub(super) partition_epoch: u8,
    pub(super) isr: ReplicaSet,
    /// The eligible replicas outside the ISR: they left it when it was already too small to
    /// acknowledge records, so they have every acknowledged one.
    pub(super) elr: ReplicaSet,
    /// The brokers that are registered and not fenced.
    pub(super) active: ReplicaSet,
    pub(super) broker_epochs: [u8; 3],
}

/// The design and scope that govern the controller's decisions.
#[derive(Clone, Copy)]
pub(super) struct ReplicationRules {
    pub(super) design: ReplicationDesign,
    pub(super) scope: ReplicationScope,
}

impl Controller {
    /// Creates the initial state: all replicas are in sync, and the first one leads epoch 1.
    pub(super) fn new(replicas: u8) -> Self {
        let all = (1 << replicas) - 1;
        Self {
            leader: Some(0),
            leader_epoch: 1,
            partition_epoch: 1,
            isr: all,
            elr: 0,
            active: all,
            broker_epochs: [1; 3],
        }
    }

    /// Fences a broker whose session has expired: `controller::elections::without_broker`.
    pub(super) fn fence(&mut self, rules: ReplicationRules, id: u8) {
        self.active &= !(1 << id);
        if self.leader == Some(id) || contains_replica(self.isr, id) {
            self.leave_isr(rules, id);
            self.elect(None);
        }
    }

    /// Demotes a broker without fencing it: `controller::demotion`. No fault is required, so this
    /// covers every wrong verdict about its disk or its network.
    pub(super) fn demote(&mut self, rules: ReplicationRules, id: u8) -> Option<()> {
        let others = (self.isr & self.active & !(1 << id)).count_ones();
        let is_spare = others >= u32::from(rules.scope.min_insync);
        (contains_replica(self.isr, id) && is_spare).then_some(())?;
        self.leave_isr(rules, id);
        self.elect(None);
        Some(())
    }

    /// Registers a broker after a restart. If it may have lost records, it leaves the ISR and the
    /// eligible replicas until it has caught up. If it is the leader, it starts a new epoch, since
    /// it may append different records at the offsets that it lost
    /// (`controller::elections::after_lossy_restart`).
    pub(super) fn register(&mut self, rules: ReplicationRules, id: u8, is_lossy: bool) {
        self.broker_epochs[usize::from(id)] += 1;
        let is_kept = rules.design == ReplicationDesign::LossyRestartKept || rules.scope.is_durable;
        if is_lossy && !is_kept {
            let before = (self.isr, self.elr);
            self.leave_isr(rules, id);
            if !contains_replica(self.isr, id) {
                self.elr &= !(1 << id);
            }
            if before != (self.isr, self.elr) {
                self.elect(Some(id));
            }
        } else if self.leader == Some(id) {
            self.elect(Some(id));
        }
    }

    /// Unfences a broker that has caught up with the metadata:
    /// `controller::elections::with_broker`.
    pub(super) fn unfence(&mut self, id: u8) {
        self.active |= 1 << id;
        if self.leader.is_none() {
            self.elect(None);
        }
    }

    /// Decides on the leader's proposal for the ISR: `controller::isr::alter_partitions`. Returns
    /// whether it accepts.
    pub(super) fn alter_partition(
        &mut self,
        rules: ReplicationRules,
        proposal: ReplicationMessage,
    ) -> bool {
        let ReplicationMessage::Alter { from, leader_epoch, partition_epoch, isr, broker_epochs } =
            proposal
        else {
            return false;
        };
        let is_current = leader_epoch == self.leader_epoch
            && partition_epoch == self.partition_epoch
            && self.leader == Some(from);
        let is_same = |id: u8| {
            let (named, known) =
                (broker_epochs[usize::from(id)], self.broker_epochs[usize::from(id)]);
            named == 0
                || named == known
                || rules.design == ReplicationDesign::JoinWithoutBrokerEpoch
        };
        let may_join = |id: u8| contains_replica(self.active, id) && is_same(id);
        if !is_current || !(0..3).filter(|id| contains_replica(isr, *id)).all(may_join) {
            return false;
        }
        let left = self.isr & !isr;
        self.isr = isr;
        self.update_elr(rules, left);
        self.partition_epoch += 1;
        true
    }

    /// Handles a replica that reports its log as lost: `controller::directories::place_replica`.
    /// The last electable replica is kept.
    pub(super) fn withdraw(&mut self, rules: ReplicationRules, id: u8) -> Option<()> {
        let electable = self.isr | self.elr;
        (contains_replica(electable, id) && electable != 1 << id).then_some(())?;
        self.leave_isr(rules, id);
        self.elr &= !(1 << id);
        self.elect(None);
        Some(())
    }

    /// Makes another in-sync replica the leader: `controller::elections::elect_leaders`.
    pub(super) fn move_leadership(&mut self, id: u8) -> Option<()> {
        (contains_replica(self.isr & self.active, id) && self.leader != Some(id)).then_some(())?;
        self.leader = Some(id);
        self.leader_epoch += 1;
        self.partition_epoch += 1;
        Some(())
    }

    fn leave_isr(&mut self, rules: ReplicationRules, id: u8) {
        let isr = self.isr & !(1 << id);
        // Without eligible leaders the last replica stays in the ISR, even if it lost records.
        if isr == 0 && rules.design == ReplicationDesign::NoEligibleLeaders {
            return;
        }
        let left = self.isr & !isr;
        self.isr = isr;
        self.update_elr(rules, left);
    }

    /// Updates the eligible replicas. An ISR below the minimum acknowledges nothing, so a replica
    /// that leaves it misses no acknowledged record and becomes eligible.
    fn update_elr(&mut self, rules: ReplicationRules, left: ReplicaSet) {
        let is_small = self.isr.count_ones() < u32::from(rules.scope.min_insync);
        let is_kept = is_small && rules.design != ReplicationDesign::NoEligibleLeaders;
        self.elr = if is_kept { (self.elr | left) & !self.isr } else { 0 };
    }

    /// Elects a leader: the current one if possible, otherwise the first replica in the ISR or, if
    /// that is empty, the first eligible one (`controller::elections::clean_leader`). If `renewed`
    /// leads, it starts a new epoch.
    fn elect(&mut self, renewed: Option<u8>) {
        let eligible = if self.isr == 0 { self.elr } else { self.isr };
        let may_lead =
            |id: &u8| contains_replica(self.active, *id) && contains_replica(eligible, *id);
        let leader = self.leader.filter(may_lead).or_else(|| (0..3).find(may_lead));
        if leader != self.leader || renewed.is_some() && leader == renewed {
            self.leader_epoch += 1;
        }
        self.leader = leader;
        if let (Some(leader), 0) = (leader, self.isr) {
            self.isr = 1 << leader;
            self.elr &= !self.isr;
        }
        self.partition_epoch += 1;
    }
}
