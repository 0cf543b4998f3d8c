//! The role of this broker in a partition, and what it keeps in that role.

use std::time::Duration;

use milena_cluster::replica::follower::{self, LeaderAndEpoch, LogPosition, PartitionFollower};
use milena_cluster::replica::{LeaderOutput, PartitionLeader};
use milena_cluster::time::MonotonicTime;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};
use milena_storage::Log;

use super::initial_copy::InitialCopyState;

/// The role of this broker in a partition.
#[derive(Debug)]
pub(super) enum ReplicaRole {
    /// It leads.
    Leading(LeaderState),
    /// It follows a leader, or waits for one.
    Following(FollowerState),
    /// It is not a replica any more.
    Retired,
}

/// A leader and what it keeps at hand.
#[derive(Debug)]
pub(super) struct LeaderState {
    pub(super) machine: PartitionLeader,
    /// Memory that is used again with every step.
    pub(super) outputs: Vec<LeaderOutput>,
}

/// A follower and what it does next.
#[derive(Debug, Default)]
pub(super) struct FollowerState {
    /// None while there is no leader.
    pub(super) machine: Option<PartitionFollower>,
    /// What to ask the leader for.
    pub(super) ask: Option<ReplicaFetch>,
    /// The leader is not asked before this time.
    pub(super) paused_until: Option<MonotonicTime>,
    /// How often in a row it could not be asked, or was refused.
    pub(super) troubles: u32,
    /// It cannot go on in this leader epoch.
    pub(super) failed: Option<ErrorCode>,
    /// What the leader has acknowledged, as far as it told.
    pub(super) leader_high_watermark: Option<Offset>,
    pub(super) initial_copy: InitialCopyState,
    /// The leader's log start offset in the same response.
    pub(super) leader_log_start: Option<Offset>,
}

/// What a follower asks its leader for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaFetch {
    /// The leader, and its epoch.
    pub leadership: LeaderAndEpoch,
    /// The first offset wanted.
    pub fetch_offset: Offset,
    /// The epoch of the record before it.
    pub last_epoch: LeaderEpoch,
    /// Where its own log starts.
    pub log_start_offset: Offset,
    /// Everything below is acknowledged as far as it knows.
    pub high_watermark: Offset,
}

/// When a follower asks next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextFetch {
    /// Now.
    Now(ReplicaFetch),
    /// After a while.
    Later {
        /// Not before then.
        at: MonotonicTime,
        /// Whether the fetch of other partitions is given up if it takes longer than that.
        is_urgent: bool,
    },
    /// Not before the throttle allows it; the fetch of other partitions goes on.
    Withheld {
        /// When it may, unless other partitions use up the quota.
        at: MonotonicTime,
    },
    /// Once the controller says something new.
    Never,
}

/// The first rest after trouble; each one after that is twice as long. A leader often hears of its
/// election a moment after its followers.
const FIRST_REST: Duration = Duration::from_millis(10);

/// Rests that are short, for what is likely to be over soon.
const URGENT_RESTS: u32 = 6;

impl FollowerState {
    /// Begins to follow with the log as it is; waits where there is no leader.
    pub(super) fn begin(log: &Log, leadership: LeaderAndEpoch) -> Self {
        let mut following = Self::default();
        if leadership.leader == NodeId::NONE {
            return following;
        }
        let mut outputs = Vec::new();
        following.machine = Some(PartitionFollower::begin(leadership, position(log), &mut outputs));
        for output in outputs {
            following.note_ask(&output, log);
        }
        following
    }

    /// Notes what to ask the leader next, if the machine says so.
    pub(super) fn note_ask(&mut self, output: &follower::FollowerOutput, log: &Log) {
        if let follower::FollowerOutput::Fetch { from, fetch_offset, last_epoch } = output {
            self.resume();
            self.ask = Some(ReplicaFetch {
                leadership: *from,
                fetch_offset: *fetch_offset,
                last_epoch: *last_epoch,
                log_start_offset: log.log_start_offset(),
                high_watermark: log.high_watermark(),
            });
        }
    }

    /// Rests for a while, for so long at most.
    pub(super) fn rest(&mut self, now: MonotonicTime, longest: Duration) {
        let rest = FIRST_REST.saturating_mul(2_u32.saturating_pow(self.troubles));
        self.troubles += 1;
        self.paused_until = Some(now.plus(rest.min(longest)));
    }

    /// Something has changed: it is tried again at once.
    pub(super) fn resume(&mut self) {
        self.paused_until = None;
        self.troubles = 0;
    }

    /// How many acknowledged offsets of its leader a log lacks that ends here; nothing where it has
    /// not heard of it yet.
    pub(super) fn lag(&self, end: Offset) -> Option<i64> {
        Some(self.leader_high_watermark?.0.saturating_sub(end.0).max(0))
    }

    /// What to do now.
    pub(super) fn next(&self, now: MonotonicTime) -> NextFetch {
        match (self.failed, self.ask, self.paused_until) {
            (Some(_), ..) | (_, None, _) => NextFetch::Never,
            (_, _, Some(at)) if now < at => {
                NextFetch::Later { at, is_urgent: self.troubles <= URGENT_RESTS }
            }
            (_, Some(ask), _) => NextFetch::Now(ask),
        }
    }
}

/// Where a follower's log stands.
pub(super) fn position(log: &Log) -> LogPosition {
    let (start_offset, end_offset) = (log.log_start_offset(), log.log_end_offset());
    // Of a log whose records are all deleted the last epoch is still known, and by it the leader
    // tells whether it has what came before.
    let last_epoch = match end_offset > start_offset {
        true => log.reader().epoch_at(end_offset.plus(-1)),
        false => log.latest_epoch().unwrap_or(LeaderEpoch::NONE),
    };
    LogPosition { start_offset, end_offset, last_epoch, high_watermark: log.high_watermark() }
}
