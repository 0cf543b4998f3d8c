//! A replica of the partition on a broker.

use super::controller::{Controller, ReplicaSet, ReplicationRules, contains_replica};
use super::design::{ReplicationDesign, ReplicationMessage};
use crate::log::Log;

/// The state of a replica. Only the log and its followed epoch survive a crash, and a power cut can
/// remove records that were not synced.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Replica {
    pub(super) is_up: bool,
    /// Whether the loss witness will report a reboot at the next start, so that unsynced records
    /// may be missing.
    pub(super) is_lossy: bool,
    /// Whether the log is marked as having lost records.
    pub(super) is_incomplete: bool,
    /// Whether this process has seen the replica outside the ISR and the eligible replicas.
    was_excluded: bool,
    pub(super) log: Log,
    /// The end of the synced records. Used only if records are synced before they are acknowledged.
    pub(super) synced: u8,
    pub(super) high_watermark: u8,
    /// The newest epoch whose leader's log this one was found to be a prefix of.
    pub(super) followed_epoch: u8,
    /// The leader epoch known to the replica.
    pub(super) epoch: u8,
    pub(super) leader: Option<u8>,
    pub(super) leads: Option<LeaderState>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct LeaderState {
    partition_epoch: u8,
    isr: ReplicaSet,
    /// The proposed ISR that still awaits a response.
    pub(super) proposed: Option<ReplicaSet>,
    epoch_start: u8,
    /// The end offset of each follower, and its broker epoch; 0 if unknown.
    ends: [u8; 3],
    broker_epochs: [u8; 3],
}

impl Replica {
    pub(super) fn new() -> Self {
        Self {
            is_up: true,
            is_lossy: false,
            is_incomplete: false,
            was_excluded: false,
            log: Log::default(),
            synced: 0,
            high_watermark: 0,
            followed_epoch: 1,
            epoch: 0,
            leader: None,
            leads: None,
        }
    }

    /// Returns the end offset of the records that count for the high watermark.
    pub(super) fn durable_end(&self, rules: ReplicationRules) -> u8 {
        if rules.scope.is_durable { self.synced } else { self.log.end_offset() }
    }

    pub(super) fn log_end(&self) -> (u8, u8) {
        (self.log.last_epoch(), self.log.end_offset())
    }

    pub(super) fn record_followed_epoch(&mut self, rules: ReplicationRules) {
        if rules.scope.has_comparisons() {
            self.followed_epoch = self.epoch;
        }
    }

    /// Applies the current state of the metadata log. It may have missed earlier ones.
    pub(super) fn apply_metadata(&mut self, rules: ReplicationRules, id: u8, image: &Controller) {
        let is_new = image.leader_epoch > self.epoch;
        (self.epoch, self.leader) = (image.leader_epoch, image.leader);
        if self.is_incomplete {
            // Only a leader that has received its fetches adds it back:
            // `replica::IncompleteReplica`.
            let is_electable = contains_replica(image.isr | image.elr, id);
            self.is_incomplete = !(self.was_excluded && is_electable);
            self.was_excluded = !is_electable;
        }
        let may_lead = !self.is_incomplete || rules.design == ReplicationDesign::IncompleteLeads;
        if image.leader != Some(id) || !may_lead {
            self.leads = None;
            if is_new && rules.design == ReplicationDesign::TruncateToHighWatermark {
                self.truncate(self.high_watermark);
            }
            return;
        }
        let (partition_epoch, isr) = (image.partition_epoch, image.isr);
        match &mut self.leads {
            Some(leads) if !is_new => {
                if leads.partition_epoch < partition_epoch {
                    (leads.partition_epoch, leads.isr, leads.proposed) =
                        (partition_epoch, isr, None);
                }
            }
            _ => {
                self.record_followed_epoch(rules);
                self.leads = Some(LeaderState {
                    partition_epoch,
                    isr,
                    proposed: None,
                    epoch_start: self.log.end_offset(),
                    ends: [0; 3],
                    broker_epochs: [0; 3],
                });
            }
        }
    }

    /// Returns whether the leader accepts records with acks=all: `replica::PartitionLeader::admit`.
    pub(super) fn has_min_isr(&self, rules: ReplicationRules) -> bool {
        let isr = self.leads.as_ref().map_or(0, |leads| leads.isr);
        rules.design == ReplicationDesign::AcknowledgeBelowMinInsync
            || isr.count_ones() >= u32::from(rules.scope.min_insync)
    }

    /// Advances the high watermark: `replica::PartitionLeader::advance`. It waits for every replica
    /// that the controller may count as in sync: those in the ISR that the leader knows, and those
    /// that the leader has proposed.
    pub(super) fn update_high_watermark(&mut self, rules: ReplicationRules, id: u8) {
        let own_end = self.durable_end(rules);
        let is_admitted = self.has_min_isr(rules);
        let Some(leads) = &self.leads else { return };
        let proposed = leads.proposed.unwrap_or(leads.isr);
        let isr = match rules.design {
            ReplicationDesign::SmallerIsrCounts => leads.isr & proposed,
            _ => leads.isr | proposed,
        };
        let end = |at: u8| if at == id { own_end } else { leads.ends[usize::from(at)] };
        let end = (0..3).filter(|at| contains_replica(isr, *at)).map(end).min().unwrap_or(0);
        if is_admitted {
            self.high_watermark = self.high_watermark.max(end.min(self.log.end_offset()));
        }
    }

    /// Notes how far a follower has fetched. A fetch with an older broker epoch does not count,
    /// since the follower may have lost these records in a restart.
    pub(super) fn record_fetch(
        &mut self,
        rules: ReplicationRules,
        id: u8,
        end: u8,
        broker_epoch: u8,
    ) {
        let Some(leads) = &mut self.leads else { return };
        let known = &mut leads.broker_epochs[usize::from(id)];
        if broker_epoch >= *known || rules.design == ReplicationDesign::OldIncarnationCounts {
            *known = broker_epoch;
            leads.ends[usize::from(id)] = end;
        }
    }

    /// Proposes removing a follower from the ISR, or adding it. To be added, it must have every
    /// record that may have been acknowledged. At the start of an epoch, the high watermark alone
    /// does not prove that.
    pub(super) fn propose(
        &mut self,
        rules: ReplicationRules,
        id: u8,
        follower: u8,
    ) -> Option<ReplicationMessage> {
        let (epoch, high_watermark) = (self.epoch, self.high_watermark);
        let leads = self.leads.as_mut().filter(|leads| leads.proposed.is_none())?;
        let at = usize::from(follower);
        let has_fetched = leads.broker_epochs[at] > 0;
        let is_past_start =
            leads.ends[at] >= leads.epoch_start || rules.design == ReplicationDesign::NoEpochStart;
        let is_caught_up = has_fetched && leads.ends[at] >= high_watermark && is_past_start;
        if follower == id || !contains_replica(leads.isr, follower) && !is_caught_up {
            return None;
        }
        let isr = leads.isr ^ 1 << follower;
        leads.proposed = Some(isr);
        let (partition_epoch, broker_epochs) = (leads.partition_epoch, leads.broker_epochs);
        let leader_epoch = epoch;
        Some(ReplicationMessage::Alter {
            from: id,
            leader_epoch,
            partition_epoch,
            isr,
            broker_epochs,
        })
    }

    /// Returns all replicas that the controller may count as in sync, as far as the leader knows.
    pub(super) fn maximal_isr(&self) -> Option<(ReplicaSet, u8)> {
        let leads = self.leads.as_ref()?;
        Some((leads.isr | leads.proposed.unwrap_or(0), leads.partition_epoch))
    }

    pub(super) fn truncate(&mut self, end_offset: u8) {
        self.log.truncate(end_offset);
        let end = self.log.end_offset();
        (self.synced, self.high_watermark) = (self.synced.min(end), self.high_watermark.min(end));
    }

    /// Kills the process. With `kept`, simulates a power failure that only this many records
    /// survive.
    pub(super) fn crash(&mut self, kept: Option<u8>) {
        let mut log = self.log;
        log.truncate(kept.unwrap_or(log.end_offset()));
        let synced = self.synced.min(log.end_offset());
        let is_lossy = self.is_lossy || kept.is_some();
        let Self { is_incomplete, followed_epoch, .. } = *self;
        let new = Self::new();
        *self = Self { is_up: false, is_lossy, is_incomplete, log, synced, followed_epoch, ..new };
    }
}
