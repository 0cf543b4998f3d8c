//! One partition that this broker leads for a link, and the state of its copy.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use milena_cluster::mirror::ledger::SourceTopic;
use milena_cluster::mirror::partition::{CopyConditions, PartitionMirror};
use milena_cluster::mirror::progress::{PartitionProgress, StopReason};
use milena_protocol::codec::Text;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Timestamp, Uuid};
use milena_replication::replicas::partition::Partition;
use milena_replication::replicas::planted::MirrorBug;
use milena_runtime::system::blocking::run_blocking_in_place;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::freshness::Freshness;

/// The pause of a partition whose source is unavailable, or that has too few replicas here.
pub(super) const UNAVAILABLE_PAUSE: Duration = Duration::from_millis(200);
/// How often a stopped partition checks whether the cause is gone.
pub(super) const STOPPED_PAUSE: Duration = Duration::from_secs(2);
/// How long offsets are reported that the source has deleted before they were copied.
const MISSED_REPORT: Duration = Duration::from_secs(24 * 3600);
/// A first copy may take this long, however short `delete.retention.ms` is.
const FIRST_COPY_MS: i64 = 60_000;
/// How far a leader may be ahead of its in-sync replicas, which must not fall out of the ISR.
const MAX_UNCOMMITTED_BYTES: usize = 32 << 20;
/// A thread that waits longer for a state hands its other tasks to another thread.
const USUAL_WAIT: Duration = Duration::from_millis(20);
/// A report leaves out a partition whose state is locked for this long.
const STUCK_AFTER: Duration = Duration::from_secs(1);

/// What the metadata says about a mirrored topic.
#[derive(Debug)]
pub(super) struct TopicPlan {
    pub(super) source: SourceTopic,
    pub(super) source_name: Text,
    pub(super) is_mirror: bool,
    pub(super) reversed_epoch: Option<i32>,
    /// `delete.retention.ms`, if the topic is compacted.
    pub(super) tombstone_ms: Option<i64>,
    pub(super) created_at: Timestamp,
    pub(super) current_at: Option<Timestamp>,
}

/// What it says about one partition. A change starts the copy again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CopyPlan {
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) is_copying: bool,
    pub(super) keeps_history: bool,
    pub(super) accepted_gap: Option<Offset>,
    /// The leader epoch that its last cut has begun.
    pub(super) cut_epoch: Option<i32>,
}

/// Where a partition is fetched from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) leader: NodeId,
    pub(super) epoch: LeaderEpoch,
    /// Zero if the source has no topic ids.
    pub(super) topic_id: Uuid,
}

pub(super) struct PartitionCopy {
    pub(super) partition: Arc<Partition>,
    pub(super) state: CopyLock,
}

/// A lane holds it while it appends, so a disk that hangs must not block the runtime through it.
pub(super) struct CopyLock(Mutex<CopyState>);

impl CopyLock {
    pub(super) fn lock(&self) -> MutexGuard<'_, CopyState> {
        self.0.try_lock_for(USUAL_WAIT).unwrap_or_else(|| run_blocking_in_place(|| self.0.lock()))
    }

    fn lock_unless_stuck(&self) -> Option<MutexGuard<'_, CopyState>> {
        let soon = self.0.try_lock_for(USUAL_WAIT);
        soon.or_else(|| run_blocking_in_place(|| self.0.try_lock_for(STUCK_AFTER)))
    }
}

pub(super) struct CopyState {
    pub(super) topic: Arc<TopicPlan>,
    pub(super) plan: CopyPlan,
    /// `None` while the router has the partition.
    pub(super) route: Option<Route>,
    /// Changes whenever a lane loses the partition, so that its response is ignored.
    pub(super) ticket: u64,
    /// When its lane last got a response, in milliseconds since 1970.
    pub(super) lane_contact: Option<Arc<AtomicI64>>,
    /// `None` until the end of the log has been read.
    pub(super) machine: Option<PartitionMirror>,
    pub(super) stop: Option<StopReason>,
    pub(super) rests_until: Option<Instant>,
    /// Since when the source's metadata lacks the partition.
    pub(super) missing_since: Option<Instant>,
    /// Since when no broker of the source serves the partition as its leader.
    pub(super) leaderless_since: Option<Instant>,
    /// Since when the source returns UNKNOWN_SERVER_ERROR for the next records.
    pub(super) failing_since: Option<Instant>,
    /// Whether it is fetched alone, because a shared response cannot show what is wrong.
    pub(super) is_isolated: bool,
    /// The log end at the last sweep of its lane.
    pub(super) swept_end: Option<Offset>,
    pub(super) source_start: Option<Offset>,
    pub(super) source_end: Option<Offset>,
    pub(super) last_timestamp: Option<Timestamp>,
    pub(super) missed: Option<((i64, i64), Instant)>,
    freshness: Freshness,
    /// An end offset that is not committed yet, and the bytes appended after it.
    uncommitted: (Offset, usize),
}

impl PartitionCopy {
    pub(super) fn new(partition: Arc<Partition>, topic: Arc<TopicPlan>, plan: CopyPlan) -> Self {
        let state = CopyState {
            topic,
            plan,
            route: None,
            ticket: 0,
            lane_contact: None,
            machine: None,
            stop: None,
            rests_until: None,
            missing_since: None,
            leaderless_since: None,
            failing_since: None,
            is_isolated: false,
            swept_end: None,
            source_start: None,
            source_end: None,
            last_timestamp: None,
            missed: None,
            freshness: Freshness::default(),
            uncommitted: (Offset::ZERO, 0),
        };
        Self { partition, state: CopyLock(Mutex::new(state)) }
    }

    /// Applies new metadata. Returns whether the router has to look at the partition.
    pub(super) fn replan(&self, topic: Arc<TopicPlan>, plan: CopyPlan) -> bool {
        let mut state = self.state.lock();
        let is_changed = state.plan != plan || state.topic.source != topic.source;
        let is_accepted = state.topic.created_at != topic.created_at;
        if is_changed || is_accepted {
            state.release(&self.partition, Duration::ZERO);
            (state.machine, state.stop, state.uncommitted) = (None, None, (Offset::ZERO, 0));
            state.leaderless_since = None;
        }
        if state.plan.cut_epoch != plan.cut_epoch {
            // A cut of a compacted log also removes records that the source has.
            (state.freshness, state.last_timestamp) = (Freshness::default(), None);
        }
        (state.topic, state.plan) = (topic, plan);
        is_changed || is_accepted
    }

    pub(super) fn progress(&self) -> Option<PartitionProgress> {
        let mut state = self.state.lock_unless_stuck()?;
        let progress = self.partition.mirror_progress()?;
        // What the machine knows may be of a log that has been cut since.
        if progress.leader_epoch != state.plan.leader_epoch.0 || !state.topic.is_mirror {
            return Some(progress);
        }
        let machine = state.machine.as_ref();
        Some(PartitionProgress {
            source_end: state.source_end.map(|end| end.0),
            source_epoch: machine.and_then(PartitionMirror::confirmed_in).map(|epoch| epoch.0),
            gap_end: machine.and_then(PartitionMirror::gap_end).map(|end| end.0),
            last_timestamp: state.last_timestamp.map(|at| at.0),
            missed: state.missed.filter(|it| it.1.elapsed() < MISSED_REPORT).map(|it| it.0),
            stop: state.stop.clone().or_else(|| progress.stop.clone()),
            current_at: state.current_at(&self.partition).map(|at| at.0),
            ..progress
        })
    }
}

impl CopyState {
    /// Gives the partition back to the router, which hands it out again after `pause`.
    pub(super) fn release(&mut self, partition: &Partition, pause: Duration) {
        self.current_at(partition);
        (self.route, self.lane_contact, self.ticket) = (None, None, self.ticket + 1);
        (self.rests_until, self.swept_end) = (Some(Instant::now() + pause), None);
        self.machine = self.machine.take().map(|machine| PartitionMirror::begin(machine.tip()));
    }

    pub(super) fn stop(&mut self, partition: &Partition, mut reason: StopReason) {
        let may_restart = self.topic.reversed_epoch.is_some() && !self.plan.keeps_history;
        if may_restart && matches!(reason, StopReason::Gap { .. }) {
            // No shared record is left, so the reversal quarantines the whole log.
            reason = StopReason::Diverged { offset: 0 };
        }
        self.release(partition, STOPPED_PAUSE);
        if self.stop.as_ref().map(StopReason::name) != Some(reason.name()) {
            warn!(%partition, why = reason.describe(), "mirroring has stopped for this partition");
        }
        (self.stop, self.leaderless_since) = (Some(reason), None);
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.machine.as_ref().is_some_and(|machine| machine.confirmed_in().is_some())
    }

    /// Notes the offsets of a response that has confirmed the log.
    pub(super) fn observe(
        &mut self,
        partition: &Partition,
        start: Offset,
        end: Offset,
        now: Timestamp,
    ) {
        if self.stop.take().is_some() {
            info!(%partition, "mirroring continues for this partition");
        }
        self.current_at(partition);
        self.freshness.observe(end, now);
        (self.source_start, self.failing_since) = (Some(start), None);
    }

    /// The time up to which the source's records are committed here.
    fn current_at(&mut self, partition: &Partition) -> Option<Timestamp> {
        let offsets = partition.reader().offsets();
        let gap_end = self.machine.as_ref().and_then(PartitionMirror::gap_end);
        let gap_end = gap_end.filter(|_| offsets.high_watermark == offsets.log_end_offset);
        let contact = self.lane_contact.as_ref().filter(|_| self.is_confirmed());
        let contacted_at = contact.map(|at| Timestamp(at.load(Ordering::Relaxed)));
        self.freshness.settle(gap_end.unwrap_or(offsets.high_watermark), contacted_at)
    }

    pub(super) fn conditions(
        &mut self,
        partition: &Partition,
        route: Route,
        now: Timestamp,
    ) -> CopyConditions {
        let may_lack_tombstones = self.topic.tombstone_ms.is_some_and(|kept_ms| {
            let (created_at, recorded) = (self.topic.created_at, self.topic.current_at);
            match self.current_at(partition).max(recorded).filter(|at| *at > created_at) {
                Some(current_at) => now.0.saturating_sub(current_at.0) > kept_ms,
                None => now.0.saturating_sub(created_at.0) > kept_ms.max(FIRST_COPY_MS),
            }
        });
        let is_unbounded = MirrorBug::EpochNotRaised.is_planted();
        let may_stop = may_lack_tombstones || !self.is_confirmed();
        // A former source's own tail must be quarantined, and a topic without an id may be another.
        let last_epoch = self.machine.as_ref().map(|machine| machine.tip().last_epoch.0);
        let is_copy = route.topic_id != Uuid::ZERO
            && (last_epoch >= self.topic.reversed_epoch || last_epoch == Some(LeaderEpoch::NONE.0));
        CopyConditions {
            follows_start: is_copy
                && !self.plan.keeps_history
                && !MirrorBug::PurgeStopsMirror.is_planted(),
            own_epoch: if is_unbounded { LeaderEpoch(i32::MAX) } else { self.plan.leader_epoch },
            source_epoch: route.epoch,
            accepted_gap: self.plan.accepted_gap,
            may_lack_tombstones,
            has_open_transaction: may_stop && partition.producer_states().has_undecided_records(),
        }
    }

    pub(super) fn note_appended(&mut self, partition: &Partition, end: Offset, bytes: usize) {
        match partition.reader().offsets().high_watermark >= self.uncommitted.0 {
            true => self.uncommitted = (end, 0),
            false => self.uncommitted.1 += bytes,
        }
    }

    /// Whether more records would only pile up on the leader.
    pub(super) fn awaits_replicas(&self, partition: &Partition) -> bool {
        let (end, bytes) = self.uncommitted;
        bytes > MAX_UNCOMMITTED_BYTES && partition.reader().offsets().high_watermark < end
    }
}
