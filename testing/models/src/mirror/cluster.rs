//! The partition in one cluster: its metadata, its leader and its follower.
//!
//! A leader learns of each change at once. The follower learns only when it fetches, so it can
//! miss any number of changes.

use milena_cluster::mirror::epochs;
use milena_cluster::mirror::partition::PartitionMirror;
use milena_cluster::mirror::role::{PendingCut, WriteAccess};
use milena_cluster::replica::follower::{
    FollowerInput, FollowerOutput, LeaderAndEpoch, PartitionFollower, ReplicaFetchResult,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId};

use super::design::{FOLLOWS, MirrorDesign};
use super::replica::{Record, Rejection, Replica, index, offset};

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Cluster {
    pub epoch: i32,
    pub access: WriteAccess,
    /// The epoch of its last promotion.
    pub promoted_in: Option<i32>,
    /// Its last cut, which outdated metadata shows as pending.
    pub cut: Option<PendingCut>,
    pub is_cut_pending: bool,
    pub leader: Replica,
    pub follower: Option<Replica>,
    pub is_follower_in_sync: bool,
    /// The leader's machine, once it has fetched from the source in this epoch.
    pub machine: Option<PartitionMirror>,
    /// What the leader has last reported as diverged in this epoch.
    pub diverged_at: Option<usize>,
    /// The records that the cluster has committed, and no cut or unclean election has removed.
    pub committed: Vec<Record>,
}

impl Cluster {
    pub fn is_mirror(&self) -> bool {
        self.access == WriteAccess::Mirror
    }

    pub fn in_sync(&self) -> impl Iterator<Item = &Replica> {
        let follower = self.follower.iter().filter(|_| self.is_follower_in_sync);
        std::iter::once(&self.leader).chain(follower)
    }

    /// Starts a leader epoch, as `Partition::begin_to_lead`.
    pub fn lead(&mut self, epoch: i32, design: MirrorDesign) {
        (self.epoch, self.machine, self.diverged_at) = (epoch, None, None);
        if let Some(cut) = self.cut.filter(|_| self.is_cut_pending) {
            self.leader.apply_cut(cut, design);
        }
        self.leader.followed_epoch = epoch;
        if !self.is_mirror() || design == MirrorDesign::EpochBegun {
            self.leader.begin_epoch(epoch);
        } else if design != MirrorDesign::UnwrittenEpochsKept {
            self.leader.forget_unwritten_epochs();
        }
        self.commit_if_alone();
    }

    /// The leader and the follower, if there is one, change places.
    pub fn elect(&mut self, design: MirrorDesign) {
        if let Some(follower) = &mut self.follower {
            std::mem::swap(&mut self.leader, follower);
            follower.forget_unwritten_epochs();
        }
        self.lead(self.epoch + 1, design);
    }

    pub fn commit_if_alone(&mut self) {
        if !self.is_follower_in_sync {
            self.commit(self.leader.end());
        }
    }

    fn commit(&mut self, end: usize) {
        self.leader.high_watermark = self.leader.high_watermark.max(end);
        let known = self.committed.len();
        self.committed.extend(self.leader.records.iter().take(end).skip(known));
    }

    /// The follower learns the metadata, and fetches once. `deleted_end` is the highest log start
    /// that a source has had.
    ///
    /// # Errors
    /// Returns the property that the step violates.
    pub fn replicate(
        &mut self,
        deleted_end: usize,
        design: MirrorDesign,
    ) -> Result<(), &'static str> {
        let Some(mut follower) = self.follower.take() else { return Ok(()) };
        if let Some(cut) = self.cut.filter(|_| self.is_cut_pending) {
            follower.apply_cut(cut, design);
        }
        let (epoch, mut outputs) = (LeaderEpoch(self.epoch), Vec::new());
        let leadership = LeaderAndEpoch { leader: NodeId(0), epoch };
        let mut machine = PartitionFollower::begin(leadership, follower.position(), &mut outputs);
        // A new mirror's high watermark starts at the source's log start, and is not replicated.
        if self.is_follower_in_sync && follower.high_watermark > deleted_end {
            machine.step(FollowerInput::InSync(epoch), &mut outputs);
        }
        let mut input =
            Some(FollowerInput::Fetched { epoch, response: self.serve(&follower, design) });
        let mut result = Ok(());
        while let Some(next) = input.take() {
            machine.step(next, &mut outputs);
            for output in outputs.drain(..) {
                match self.execute(&mut follower, output) {
                    Ok(report) => input = input.or(report),
                    Err(violated) => result = Err(violated),
                }
            }
        }
        self.follower = Some(follower);
        result
    }

    fn serve(&mut self, follower: &Replica, design: MirrorDesign) -> ReplicaFetchResult {
        let (last_epoch, from) = (follower.position().last_epoch, offset(follower.end()));
        let (latest, end_offset) = (self.leader.latest_epoch(), offset(self.leader.end()));
        let unseen = epochs::end_of_unseen(last_epoch, LeaderEpoch(self.epoch), latest, end_offset)
            .filter(|_| self.is_mirror() && design != MirrorDesign::NoEndForUnseenEpoch);
        let log_start_offset = offset(self.leader.start);
        match self.leader.check_fetch(from, last_epoch, unseen) {
            Err(Rejection::Diverging(end)) => ReplicaFetchResult::Diverging(end),
            Err(Rejection::OutOfRange) => {
                ReplicaFetchResult::Error { code: ErrorCode::OFFSET_OUT_OF_RANGE, log_start_offset }
            }
            Ok(()) => {
                // A leader counts only the fetches of a follower that has recorded its epoch.
                if follower.followed_epoch == self.epoch {
                    self.is_follower_in_sync |= from == end_offset;
                    self.commit(follower.end());
                }
                ReplicaFetchResult::Records {
                    base_offset: from,
                    end_offset,
                    last_epoch: self.leader.position().last_epoch,
                    high_watermark: offset(self.leader.high_watermark),
                    log_start_offset,
                }
            }
        }
    }

    fn execute(
        &self,
        follower: &mut Replica,
        output: FollowerOutput,
    ) -> Result<Option<FollowerInput>, &'static str> {
        match output {
            FollowerOutput::Fetch { .. } => {}
            FollowerOutput::RecordFollowedEpoch(epoch) => follower.followed_epoch = epoch.0,
            FollowerOutput::Append => {
                let missing = &self.leader.records[follower.end()..];
                missing.iter().for_each(|record| follower.append(*record));
            }
            FollowerOutput::AdvanceHighWatermark(end) => follower.high_watermark = index(end),
            FollowerOutput::AdvanceLogStart(start) => follower.advance_start(index(start)),
            FollowerOutput::FindEpoch(leader) => {
                let own = follower.own_end_of(leader.epoch);
                return Ok(Some(FollowerInput::FoundEpoch { leader, own }));
            }
            FollowerOutput::Truncate(end) => {
                follower.truncate(index(end));
                return Ok(Some(FollowerInput::Truncated(follower.position())));
            }
            FollowerOutput::StartAt(start) => {
                follower.start_at(index(start));
                return Ok(Some(FollowerInput::Truncated(follower.position())));
            }
            FollowerOutput::BackOff | FollowerOutput::Reject(_) | FollowerOutput::Fail(_) => {
                return Err(FOLLOWS);
            }
        }
        Ok(None)
    }
}
