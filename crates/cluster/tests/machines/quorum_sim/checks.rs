//! Invariants of the quorum, with one checker for each.

use std::collections::BTreeMap;

use milena_cluster::quorum::{QuorumState, ReplicaKey, ReplicatedBatch, SnapshotId};
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};

use crate::quorum_sim::disk::LogImage;

pub type Violation = String;

#[derive(Default)]
pub struct Checks {
    leaders: BTreeMap<LeaderEpoch, NodeId>,
    votes: BTreeMap<(LeaderEpoch, NodeId), ReplicaKey>,
    /// All batches that any member saw committed, with the epoch of the first member that did,
    /// which is that of the leader that committed it.
    committed: Vec<(ReplicatedBatch, LeaderEpoch)>,
}

fn require(holds: bool, violation: impl FnOnce() -> Violation) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(violation()) }
}

impl Checks {
    pub fn committed_end(&self) -> Offset {
        self.committed.last().map_or(Offset::ZERO, |(last, _)| last.end_offset)
    }

    /// Each epoch has one leader, which was elected by a majority of its voters and has all records
    /// that were committed in earlier epochs. Records of later epochs may be missing if its votes
    /// arrived late; then it cannot commit anything.
    pub fn leads(
        &mut self,
        node: NodeId,
        epoch: LeaderEpoch,
        voters: &[ReplicaKey],
        log: &LogImage,
    ) -> Result<(), Violation> {
        let votes = voters.iter().filter(|voter| {
            voter.id == node || self.votes.get(&(epoch, voter.id)).is_some_and(|to| to.id == node)
        });
        require(votes.count() > voters.len() / 2, || {
            format!("{node} leads epoch {epoch} without a majority's votes")
        })?;
        let known = *self.leaders.entry(epoch).or_insert(node);
        require(known == node, || format!("{known} and {node} both lead epoch {epoch}"))?;
        let from = self.committed.partition_point(|(batch, _)| batch.base_offset < log.start());
        let earlier = self.committed[from..].iter().filter(|(_, committed)| *committed < epoch);
        for (batch, _) in earlier {
            let held = log.ending_at(batch.end_offset);
            require(held == Some(batch), || {
                format!(
                    "{node} leads epoch {epoch} without what was committed before {}",
                    batch.end_offset
                )
            })?;
        }
        Ok(())
    }

    /// A voter has one vote in each epoch, which is durable before any other member learns of it.
    pub fn votes(
        &mut self,
        voter: NodeId,
        epoch: LeaderEpoch,
        candidate: ReplicaKey,
        durable: &QuorumState,
    ) -> Result<(), Violation> {
        let known = *self.votes.entry((epoch, voter)).or_insert(candidate);
        require(known == candidate, || {
            format!("{voter} votes for {} and {} in epoch {epoch}", known.id, candidate.id)
        })?;
        let is_durable = durable.leader_epoch == epoch
            && durable.voted_id == candidate.id
            && durable.voted_directory_id == candidate.directory_id;
        require(is_durable, || format!("{voter} forgot its vote in epoch {epoch}"))
    }

    /// Logs are equal below the high watermarks, and committed records stay.
    pub fn commits(
        &mut self,
        node: NodeId,
        epoch: LeaderEpoch,
        batch: &ReplicatedBatch,
    ) -> Result<(), Violation> {
        if batch.base_offset == self.committed_end() {
            self.committed.push((batch.clone(), epoch));
            return Ok(());
        }
        let below =
            |(known, _): &(ReplicatedBatch, LeaderEpoch)| known.end_offset < batch.end_offset;
        let known = self.committed.get(self.committed.partition_point(below)).map(|known| &known.0);
        require(known == Some(batch), || {
            format!("{node} commits at {} what others did not", batch.base_offset)
        })
    }

    /// Records that a leader commits are on the disks of a majority of the voters.
    pub fn is_on_majority<'a>(
        &self,
        end: Offset,
        expected: Option<&ReplicatedBatch>,
        disks: impl Iterator<Item = &'a LogImage>,
    ) -> Result<(), Violation> {
        let (mut holding, mut all) = (0, 0);
        for durable in disks {
            let held = durable.start() >= end || durable.ending_at(end) == expected;
            holding += usize::from(held);
            all += 1;
        }
        require(holding > all / 2, || format!("commits {end} that is on {holding} disks of {all}"))
    }

    /// A snapshot contains only committed records.
    pub fn snapshot(&self, node: NodeId, id: SnapshotId) -> Result<(), Violation> {
        let known = self.committed.iter().find(|(batch, _)| batch.end_offset == id.end_offset);
        require(known.is_some_and(|(batch, _)| batch.epoch == id.epoch), || {
            format!("{node} has a snapshot above the committed end, {}", id.end_offset)
        })
    }

    /// A high watermark never decreases.
    pub fn rises(&self, node: NodeId, before: Offset, after: Offset) -> Result<(), Violation> {
        require(before < after, || {
            format!("{node}'s high watermark decreases: {before} to {after}")
        })
    }
}
