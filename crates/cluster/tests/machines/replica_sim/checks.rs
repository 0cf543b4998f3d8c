//! Invariants of replication, with one checker for each.

use std::collections::BTreeMap;

use milena_protocol::ids::{LeaderEpoch, NodeId};

use crate::replica_sim::log::{SimulatedLog, SimulatedRecord};

pub type Violation = String;

pub fn ensure(holds: bool, violation: impl FnOnce() -> Violation) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(violation()) }
}

#[derive(Debug)]
pub struct ReplicaInvariants {
    leaders: BTreeMap<LeaderEpoch, (NodeId, u64)>,
    /// All records that were ever below a leader's high watermark, and so were visible to
    /// consumers. They include all that acks=all has acknowledged.
    pub shown: Vec<SimulatedRecord>,
    /// The replicas that have acknowledged the last of them, and have not lost their disks since.
    pub acknowledged_by: Vec<NodeId>,
    /// The last leader epoch that added to them.
    displayed_in: LeaderEpoch,
    /// The epoch of the last unclean leader. Checks for earlier leaders no longer apply.
    unclean: LeaderEpoch,
    promises: bool,
    /// The number of records lost in unclean elections, which are all marked.
    pub reported_losses: usize,
}

impl ReplicaInvariants {
    pub fn new(promises: bool) -> Self {
        Self {
            leaders: BTreeMap::new(),
            shown: Vec::new(),
            acknowledged_by: Vec::new(),
            displayed_in: LeaderEpoch::NONE,
            unclean: LeaderEpoch::NONE,
            promises,
            reported_losses: 0,
        }
    }

    /// A new leader is the only one of its epoch and has all visible records. A leader from an
    /// unclean election may lack some if the configuration allows that.
    pub fn leads(
        &mut self,
        (id, run): (NodeId, u64),
        epoch: LeaderEpoch,
        is_recovering: bool,
        log: &SimulatedLog,
    ) -> Result<(), Violation> {
        let leader = *self.leaders.entry(epoch).or_insert((id, run));
        ensure(leader == (id, run), || format!("{leader:?} and {:?} lead {epoch}", (id, run)))?;
        if is_recovering {
            ensure(!self.promises, || format!("{id} is elected unclean, in epoch {epoch}"))?;
            self.elected_unclean(epoch, log);
            return Ok(());
        }
        self.has_all(id, epoch, log)
    }

    /// An unclean election gives up the visible records that the elected log lacks.
    pub fn elected_unclean(&mut self, epoch: LeaderEpoch, log: &SimulatedLog) {
        self.unclean = self.unclean.max(epoch);
        let common = log.common(&self.shown);
        self.reported_losses += self.shown.len() - common;
        self.shown.truncate(common);
        self.displayed_in = self.displayed_in.min(epoch);
    }

    /// A leader of the latest epochs has all visible records.
    pub fn has_all(
        &self,
        id: NodeId,
        epoch: LeaderEpoch,
        log: &SimulatedLog,
    ) -> Result<(), Violation> {
        let is_old = epoch < self.displayed_in || epoch < self.unclean;
        ensure(is_old || log.starts_with(&self.shown), || {
            let lacks = log.common(&self.shown);
            format!("{id} leads epoch {epoch} without the acknowledged record at {lacks}")
        })
    }

    /// Checks, after a leader's high watermark has increased, that no other leader has exposed
    /// different records below it.
    pub fn acknowledges(
        &mut self,
        id: NodeId,
        epoch: LeaderEpoch,
        log: &SimulatedLog,
        high_watermark: usize,
    ) -> Result<(), Violation> {
        if epoch < self.unclean {
            return Ok(());
        }
        let below = &log.records[..high_watermark];
        let common = log.common(&self.shown).min(high_watermark);
        ensure(common == high_watermark.min(self.shown.len()), || {
            format!("{id} acknowledges another record at {common}, in epoch {epoch}")
        })?;
        if below.len() > self.shown.len() {
            self.shown = below.to_vec();
            self.displayed_in = self.displayed_in.max(epoch);
        }
        Ok(())
    }

    /// Checks that a follower exposes only records that a leader has exposed (KIP-392).
    pub fn follower_shows(
        &self,
        id: NodeId,
        displayed: &[SimulatedRecord],
    ) -> Result<(), Violation> {
        ensure(self.had_unclean() || self.shown.starts_with(displayed), || {
            format!("{id} follows and shows what no leader has acknowledged")
        })
    }

    /// Checks that a follower does not truncate below its high watermark, unless there was an
    /// unclean election.
    pub fn cuts(&self, id: NodeId, end: usize, high_watermark: usize) -> Result<(), Violation> {
        ensure(self.had_unclean() || end >= high_watermark, || {
            format!("{id} truncates its log to {end}, below its high watermark {high_watermark}")
        })
    }

    /// Every replica that the controller may elect has all visible records.
    pub fn may_lead(&self, id: NodeId, log: &SimulatedLog) -> Result<(), Violation> {
        ensure(log.starts_with(&self.shown), || {
            let lacks = log.common(&self.shown);
            format!("{id} may be elected without what was acknowledged at {lacks}")
        })
    }

    fn had_unclean(&self) -> bool {
        self.unclean > LeaderEpoch::NONE
    }
}
