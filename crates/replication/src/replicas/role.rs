//! This broker's role in a partition, and the state of each role.

use std::time::Duration;

use milena_cluster::mirror::role::WriteAccess;
use milena_cluster::replica::PartitionLeader;
use milena_cluster::replica::follower::{self, LeaderAndEpoch, LogPosition, PartitionFollower};
use milena_cluster::time::MonotonicTime;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};
use milena_storage::Log;

use crate::replicas::follower::initial_copy::InitialCopyState;

/// The role of this broker in a partition. The tag precedes the fields that are used most.
#[derive(Debug)]
#[repr(u8)]
pub(super) enum ReplicaRole {
    Leading(LeaderState),
    /// It follows a leader, or waits for one.
    Following(FollowerState),
    /// It is not a replica any more.
    Retired,
}

#[derive(Debug)]
#[repr(C)]
pub(super) struct LeaderState {
    /// It holds for the whole leader epoch.
    pub(super) access: WriteAccess,
    /// The log end offset after the last append.
    pub(super) appended_end: Offset,
    /// The time of the last append before which everything was committed. The ISR was caught up
    /// until then, even if its fetches had skipped the idle partition for longer.
    pub(super) idle_until: MonotonicTime,
    pub(super) machine: PartitionLeader,
}

#[derive(Debug, Default)]
pub(super) struct FollowerState {
    /// None while there is no leader.
    pub(super) machine: Option<PartitionFollower>,
    /// The next fetch to send.
    pub(super) ask: Option<ReplicaFetch>,
    /// No fetch is sent before this time.
    pub(super) paused_until: Option<MonotonicTime>,
    /// The number of consecutive failed or rejected fetches.
    pub(super) troubles: u32,
    /// The error that stops it for this leader epoch, if any.
    pub(super) failed: Option<ErrorCode>,
    /// The damage of the leader's log that was last logged.
    pub(super) rejected: Option<follower::LeaderDamage>,
    /// The leader's high watermark, as last reported.
    pub(super) leader_high_watermark: Option<Offset>,
    pub(super) initial_copy: InitialCopyState,
    /// The leader's log start offset in the same response.
    pub(super) leader_log_start: Option<Offset>,
}

/// A follower's fetch parameters for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaFetch {
    pub leadership: LeaderAndEpoch,
    /// The first offset wanted.
    pub fetch_offset: Offset,
    /// The epoch of the record before it.
    pub last_epoch: LeaderEpoch,
    /// Where its own log starts.
    pub log_start_offset: Offset,
    /// The high watermark that the follower knows.
    pub high_watermark: Offset,
    /// The newest epoch whose leader has accepted its log.
    pub followed_epoch: LeaderEpoch,
    /// The end of the lost offsets that it skips if it leads next, or [`Offset::NONE`].
    pub reserved_end: Offset,
    /// The number of failed attempts. A retry thus differs from what the leader's session has, and
    /// is sent in full.
    pub retries: u32,
}

/// When a follower fetches next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextFetch {
    Now(ReplicaFetch),
    /// After a while.
    Later {
        /// The earliest time for the fetch.
        at: MonotonicTime,
    },
    /// Once the log is synced, because the fetch would acknowledge it.
    AfterSync,
    /// Not before the throttle allows it; other partitions are still fetched.
    Withheld {
        /// When the throttle allows it, unless other partitions use up the quota.
        at: MonotonicTime,
    },
    /// Not until the metadata changes.
    Never,
}

/// The initial backoff after an error; it doubles with each further one. A leader often learns of
/// a new epoch a moment after its followers, and its producers wait for their next fetch.
const FIRST_FETCH_BACKOFF: Duration = Duration::from_millis(2);

impl FollowerState {
    /// Starts following with the current log, or waits if there is no leader.
    pub(super) fn begin(log: &Log, leadership: LeaderAndEpoch) -> Self {
        let mut following = Self::default();
        if leadership.leader == NodeId::NONE {
            return following;
        }
        let mut outputs = Vec::new();
        following.machine = Some(PartitionFollower::begin(leadership, position(log), &mut outputs));
        for output in outputs {
            following.record_next_fetch(&output, log);
        }
        following
    }

    /// Starts again with the same leader, after a step that could not be completed.
    pub(super) fn begin_again(&mut self, log: &Log) {
        let Some(mut machine) = self.machine.take() else { return };
        let mut outputs = Vec::new();
        machine.step(follower::FollowerInput::Interrupted(position(log)), &mut outputs);
        *self = Self { machine: Some(machine), ..Self::default() };
        for output in outputs {
            self.record_next_fetch(&output, log);
        }
    }

    /// Records the next fetch, if the state machine's output is one.
    #[inline]
    pub(super) fn record_next_fetch(&mut self, output: &follower::FollowerOutput, log: &Log) {
        if let follower::FollowerOutput::Fetch { from, fetch_offset, last_epoch } = output
            && let Some(followed_epoch) = self.machine.as_ref().map(|it| it.followed_epoch())
        {
            self.resume();
            self.ask = Some(ReplicaFetch {
                leadership: *from,
                fetch_offset: *fetch_offset,
                last_epoch: *last_epoch,
                log_start_offset: log.log_start_offset(),
                high_watermark: log.high_watermark(),
                followed_epoch,
                reserved_end: Offset::NONE,
                retries: 0,
            });
        }
    }

    /// Backs off for at most `longest`.
    pub(super) fn rest(&mut self, now: MonotonicTime, longest: Duration) {
        let rest = FIRST_FETCH_BACKOFF.saturating_mul(2_u32.saturating_pow(self.troubles));
        self.troubles += 1;
        self.paused_until = Some(now.plus(rest.min(longest)));
    }

    /// Resets the backoff, so that the next fetch is immediate.
    pub(super) fn resume(&mut self) {
        self.paused_until = None;
        self.troubles = 0;
    }

    /// Returns the lag of a log that ends at `end` behind the leader's high watermark, or `None` if
    /// that is not known yet.
    pub(super) fn lag(&self, end: Offset) -> Option<i64> {
        Some(self.leader_high_watermark?.0.saturating_sub(end.0).max(0))
    }

    /// Returns when to fetch next.
    #[inline]
    pub(super) fn next(&self, now: MonotonicTime) -> NextFetch {
        match (self.failed, self.ask, self.paused_until) {
            (Some(_), ..) | (_, None, _) => NextFetch::Never,
            (_, _, Some(at)) if now < at => NextFetch::Later { at },
            (_, Some(ask), _) => NextFetch::Now(ReplicaFetch { retries: self.troubles, ..ask }),
        }
    }
}

/// Whether a log has no record on the disk, and knows of no earlier one.
pub(super) fn is_blank(log: &Log) -> bool {
    log.local_start_offset() == log.log_end_offset() && log.latest_epoch().is_none()
}

/// Returns the position of a follower's log.
pub(super) fn position(log: &Log) -> LogPosition {
    let end_offset = log.log_end_offset();
    // Without its epochs, a log knows nothing about the records that it has in the remote tier.
    let start_offset = if is_blank(log) { end_offset } else { log.log_start_offset() };
    // Even when all records are deleted the last epoch is known, and the leader uses it to detect
    // divergence.
    let last_epoch = match end_offset > start_offset {
        true => log.reader().epoch_at(end_offset.plus(-1)),
        false => log.latest_epoch().unwrap_or(LeaderEpoch::NONE),
    };
    let (high_watermark, followed_epoch) = (log.high_watermark(), log.followed_epoch());
    LogPosition { start_offset, end_offset, last_epoch, high_watermark, followed_epoch }
}
