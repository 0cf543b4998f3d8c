//! The steps of both clusters. Those of operators and coordinators follow
//! `cluster::controller::mirror`.

use milena_cluster::mirror::epochs;
use milena_cluster::mirror::progress::PartitionProgress;
use milena_cluster::mirror::role::{PendingCut, WriteAccess};
use milena_protocol::ids::LeaderEpoch;

use super::cluster::Cluster;
use super::copying::CopyStep;
use super::design::{KEPT, MirrorDesign, MirrorScope, NOTHING_LOST};
use super::replica::{Record, offset};

#[derive(Clone, Debug)]
pub struct MirrorModel {
    pub design: MirrorDesign,
    pub scope: MirrorScope,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MirrorState {
    /// The cluster that is or last was the source, and the other one.
    pub(super) clusters: [Cluster; 2],
    /// How many more times each event can happen.
    pub(super) left: MirrorScope,
    /// The highest log start that a source has had.
    pub(super) deleted_end: usize,
    /// The source's records when the coordinator found that a promotion can complete.
    pub(super) promised: Option<Vec<Record>>,
    /// The property that the last step has violated.
    pub(super) violated: Option<&'static str>,
}

/// A state transition of the model. The number is 0 for the cluster that is or last was the
/// source, and 1 for the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorAction {
    Write(usize),
    Replicate(usize),
    /// The follower leaves the ISR.
    Shrink(usize),
    Elect(usize),
    /// The follower is elected from outside the ISR, or the only replica loses its last record.
    ElectUncleanly(usize),
    /// Retention deletes the leader's first record.
    Delete(usize),
    /// The follower restarts, and applies metadata in which the last cut is pending.
    ReplayCut(usize),
    /// The source's epoch overtakes the mirror's, or reaches that of the promoted cluster.
    Leap,
    Copy,
    Raise,
    /// `resume --truncate`, or a reversal's coordinator.
    Cut,
    FinishCut,
    Fence,
    /// The coordinator finds that the mirror has reached the end of the fenced source.
    Reach,
    /// Its step arrives at the controller.
    Open,
    FailOver,
    /// The source becomes a mirror of the promoted cluster, and they exchange their numbers.
    Reverse,
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

fn spend(left: &mut u8) -> Option<()> {
    *left = left.checked_sub(1)?;
    Some(())
}

impl MirrorModel {
    /// Returns `None` if the action is impossible.
    pub(super) fn step(&self, state: &mut MirrorState, action: MirrorAction) -> Option<()> {
        let (design, left) = (self.design, &mut state.left);
        match action {
            MirrorAction::Write(side) => {
                let cluster = &mut state.clusters[side];
                require(cluster.access == WriteAccess::Open)?;
                spend(&mut left.records)?;
                cluster.leader.append(Record { epoch: cluster.epoch, id: left.records + 1 });
                cluster.commit_if_alone();
            }
            MirrorAction::Replicate(side) => {
                state.violated = state.clusters[side].replicate(state.deleted_end, design).err();
            }
            MirrorAction::Shrink(side) => {
                require(std::mem::take(&mut state.clusters[side].is_follower_in_sync))?;
                spend(&mut left.absences)?;
                state.clusters[side].commit_if_alone();
            }
            MirrorAction::Elect(side) => {
                let cluster = &mut state.clusters[side];
                require(cluster.is_follower_in_sync || cluster.follower.is_none())?;
                spend(&mut left.elections)?;
                cluster.elect(design);
            }
            MirrorAction::ElectUncleanly(side) => {
                let cluster = &mut state.clusters[side];
                require(!cluster.is_mirror() && !cluster.is_follower_in_sync)?;
                spend(&mut left.unclean_elections)?;
                if cluster.follower.is_none() {
                    require(cluster.leader.start < cluster.leader.end())?;
                    cluster.leader.truncate(cluster.leader.end() - 1);
                }
                cluster.committed.clear();
                cluster.elect(design);
                state.promised = None;
            }
            MirrorAction::Delete(side) => {
                let Cluster { leader, access, .. } = &mut state.clusters[side];
                require(*access != WriteAccess::Mirror && leader.start < leader.high_watermark)?;
                spend(&mut left.deletions)?;
                leader.advance_start(leader.start + 1);
                state.deleted_end = state.deleted_end.max(leader.start);
            }
            MirrorAction::ReplayCut(side) => {
                let cluster = &mut state.clusters[side];
                cluster.follower.as_mut()?.apply_cut(cluster.cut?, design);
            }
            MirrorAction::Fence
            | MirrorAction::Reach
            | MirrorAction::Open
            | MirrorAction::FailOver
            | MirrorAction::Reverse => self.switch(state, action)?,
            _ => self.follow_source(state, action)?,
        }
        Some(())
    }

    fn follow_source(&self, state: &mut MirrorState, action: MirrorAction) -> Option<()> {
        let ([source, mirror], design) = (&mut state.clusters, self.design);
        match action {
            MirrorAction::Leap => {
                let epoch = mirror.epoch + i32::from(mirror.is_mirror());
                require(source.epoch < epoch)?;
                spend(&mut state.left.leaps)?;
                source.lead(epoch, design);
            }
            MirrorAction::Copy => {
                require(mirror.is_mirror() || design == MirrorDesign::CopiesAfterPromotion)?;
                require(!mirror.is_cut_pending)?;
                let (has_checksums, deleted_end) = (self.scope.has_checksums, state.deleted_end);
                let step = CopyStep { source, mirror, design, has_checksums, deleted_end };
                state.violated = step.run().err();
            }
            MirrorAction::Raise => {
                require(mirror.is_mirror() && design != MirrorDesign::EpochNotRaised)?;
                let raised = epochs::raised(LeaderEpoch(mirror.epoch), LeaderEpoch(source.epoch))?;
                mirror.lead(raised.0, design);
            }
            MirrorAction::Cut => {
                let (at, epoch) = (mirror.diverged_at?, mirror.epoch + 1);
                let cut = PendingCut { offset: offset(at), leader_epoch: LeaderEpoch(epoch) };
                (mirror.cut, mirror.is_cut_pending) = (Some(cut), true);
                let dropped = mirror.committed.split_off(at.min(mirror.committed.len()));
                mirror.lead(epoch, design);
                let is_kept = |it: &Record| mirror.leader.quarantined & (1 << it.id) != 0;
                let mut dropped = dropped.iter().skip(state.deleted_end.saturating_sub(at));
                state.violated = (!dropped.all(is_kept)).then_some(KEPT);
            }
            MirrorAction::FinishCut => {
                // A cut stays pending through a failover, and the reversal that follows it.
                let cluster = if mirror.is_cut_pending { mirror } else { source };
                let epoch = cluster.cut.filter(|_| cluster.is_cut_pending)?.leader_epoch.0;
                let is_applied = cluster.in_sync().all(|it| it.followed_epoch >= epoch);
                require(is_applied || design == MirrorDesign::CutEndsEarly)?;
                cluster.is_cut_pending = false;
                cluster.lead(cluster.epoch + 1, design);
            }
            _ => return None,
        }
        Some(())
    }

    fn switch(&self, state: &mut MirrorState, action: MirrorAction) -> Option<()> {
        let ([source, mirror], design) = (&mut state.clusters, self.design);
        require(state.left.switches > 0)?;
        require(mirror.is_mirror() == (action != MirrorAction::Reverse))?;
        match action {
            MirrorAction::Fence => {
                require(source.access == WriteAccess::Open)?;
                source.access = WriteAccess::ReadOnly;
                source.lead(source.epoch + 1, design);
            }
            MirrorAction::Reach => {
                // A new leader reports its end only once it has committed its log (KIP-207).
                let end = source.leader.end();
                require(source.access == WriteAccess::ReadOnly)?;
                require(source.leader.high_watermark == end)?;
                let epoch =
                    if design == MirrorDesign::OffsetsAloneCompared { 0 } else { source.epoch };
                require(progress(mirror)?.has_reached(offset(end).0, epoch))?;
                state.promised = Some(source.leader.records.clone());
            }
            MirrorAction::Reverse => {
                let (own, promoted) = (LeaderEpoch(source.epoch), LeaderEpoch(mirror.promoted_in?));
                let is_unchecked = matches!(
                    design,
                    MirrorDesign::PromotedInNextEpoch | MirrorDesign::ReversalUnchecked
                );
                require(is_unchecked || epochs::may_reverse(own, promoted))?;
                let raised = epochs::raised(own, LeaderEpoch(mirror.epoch))?;
                (source.access, source.is_cut_pending) = (WriteAccess::Mirror, false);
                source.lead(raised.0, design);
                state.clusters.swap(0, 1);
            }
            MirrorAction::Open | MirrorAction::FailOver => {
                let promised = state.promised.take();
                if action == MirrorAction::Open {
                    require(!mirror.is_cut_pending)?;
                    let (promised, own) = (promised?, &mirror.leader.records);
                    let mut offsets = state.deleted_end..promised.len();
                    let is_lost = offsets.any(|at| own.get(at) != promised.get(at));
                    state.violated = is_lost.then_some(NOTHING_LOST);
                }
                let epoch = match design {
                    MirrorDesign::PromotedInNextEpoch => mirror.epoch + 1,
                    _ => epochs::promoted(LeaderEpoch(mirror.epoch)).0,
                };
                spend(&mut state.left.switches)?;
                (mirror.access, mirror.promoted_in) = (WriteAccess::Open, Some(epoch));
                mirror.lead(epoch, design);
            }
            _ => return None,
        }
        Some(())
    }
}

fn progress(mirror: &Cluster) -> Option<PartitionProgress> {
    let machine = mirror.machine.as_ref()?;
    Some(PartitionProgress {
        log_end_offset: offset(mirror.leader.end()).0,
        stable_offset: offset(mirror.leader.high_watermark).0,
        source_epoch: machine.confirmed_in().map(|epoch| epoch.0),
        gap_end: machine.gap_end().map(|end| end.0),
        ..PartitionProgress::default()
    })
}
