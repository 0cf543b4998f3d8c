//! The replication throttle of a partition (KIP-73).
//!
//! In-sync replicas are never throttled, because acknowledgements wait for them, but their bytes
//! count against the quota.
//!
//! A replica that the balancer adds is paced by a quota of its own. Only the backlog counts against
//! it, not what producers write meanwhile, so the copy ends however low the quota is.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use milena_cluster::replica::quota::QuotaAllowance;
use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::Offset;
use tokio::time::Instant;

use crate::replicas::context::ReplicaContext;
use crate::replicas::throttle::copy_pause::CopyPause;
use crate::replicas::throttle::copy_turns::CopyStep;

/// The roles in which a broker's replica of a partition is throttled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ThrottledRoles {
    pub as_leader: bool,
    pub as_follower: bool,
}

/// The throttle of one partition on this broker. It needs no lock.
#[derive(Debug)]
pub struct PartitionThrottle {
    context: Arc<ReplicaContext>,
    as_leader: AtomicBool,
    as_follower: AtomicBool,
    is_in_sync: AtomicBool,
    is_paced: AtomicBool,
    /// Whether the throttled replica has reached the high watermark once.
    has_caught_up: AtomicBool,
    /// Whether the other copies have paused for it.
    is_joining: AtomicBool,
    /// The leader's last known high watermark while the replica is paced; −1 before the first.
    high_watermark: AtomicI64,
    /// The records by which that has advanced, less those that were copied for free.
    free_records: AtomicI64,
    /// The [`MonotonicTime`] at which its next turn to copy begins, or its current one began.
    turn_at: AtomicU64,
    pub(crate) copy_pause: CopyPause,
}

impl PartitionThrottle {
    /// Creates an unthrottled state.
    pub fn new(context: Arc<ReplicaContext>) -> Self {
        Self {
            context,
            as_leader: AtomicBool::default(),
            as_follower: AtomicBool::default(),
            is_in_sync: AtomicBool::default(),
            is_paced: AtomicBool::default(),
            has_caught_up: AtomicBool::default(),
            is_joining: AtomicBool::default(),
            high_watermark: AtomicI64::new(-1),
            free_records: AtomicI64::default(),
            turn_at: AtomicU64::default(),
            copy_pause: CopyPause::default(),
        }
    }

    /// Sets the roles in which the partition is throttled, and returns the previous ones.
    pub fn set_roles(&self, roles: ThrottledRoles) -> ThrottledRoles {
        ThrottledRoles {
            as_leader: self.as_leader.swap(roles.as_leader, Ordering::AcqRel),
            as_follower: self.as_follower.swap(roles.as_follower, Ordering::AcqRel),
        }
    }

    /// Sets whether the balancer is adding this replica, and returns whether it was before.
    pub fn set_paced(&self, is_paced: bool) -> bool {
        self.is_paced.swap(is_paced, Ordering::AcqRel)
    }

    /// Whether the balancer is adding this replica, and it is not in the ISR yet.
    pub fn is_copying(&self) -> bool {
        self.is_paced.load(Ordering::Acquire) && !self.is_in_sync.load(Ordering::Acquire)
    }

    /// Whether this follower is in the ISR according to the controller.
    pub fn is_in_sync(&self) -> bool {
        self.is_in_sync.load(Ordering::Acquire)
    }

    /// Records whether this follower is in the ISR according to the controller.
    pub fn set_in_sync(&self, is_in_sync: bool) {
        self.is_in_sync.store(is_in_sync, Ordering::Release);
    }

    /// Whether out-of-sync followers are limited by the leader quota.
    #[inline]
    pub fn is_leader_throttled(&self) -> bool {
        self.as_leader.load(Ordering::Acquire)
    }

    /// Whether this replica is limited by a quota while it is out of sync.
    pub fn is_follower_throttled(&self) -> bool {
        self.as_follower.load(Ordering::Acquire) || self.is_paced.load(Ordering::Acquire)
    }

    /// Counts bytes sent to a follower.
    #[inline]
    pub fn record_sent(&self, bytes: usize) {
        if bytes > 0 && self.is_leader_throttled() {
            self.context.throttles().leader.record(self.context.clock().now(), bytes);
        }
    }

    /// Counts bytes that this follower has received.
    pub fn record_received(&self, bytes: usize) {
        if bytes > 0 && self.as_follower.load(Ordering::Acquire) {
            self.context.throttles().follower.record(self.context.clock().now(), bytes);
        }
    }

    /// Counts a response with this many bytes and records against the balancer's quota. Only the
    /// partition's fetcher calls it. Returns the bytes for [`Self::end_turn`], or 0 if the copy
    /// must not yield: it has caught up, or gains nothing on the producers.
    pub fn record_copied(&self, bytes: usize, records: i64, high_watermark: Offset) -> usize {
        if records <= 0 || !self.is_paced.load(Ordering::Acquire) {
            return 0;
        }
        let before = self.high_watermark.fetch_max(high_watermark.0, Ordering::AcqRel);
        let produced = if before < 0 { 0 } else { high_watermark.0.saturating_sub(before).max(0) };
        let free = self.free_records.load(Ordering::Acquire).saturating_add(produced);
        self.free_records.store((free - records).max(0), Ordering::Release);
        let backlog = bytes as f64 * (records - free).max(0) as f64 / records as f64;
        self.context.throttles().balancer.record(self.context.clock().now(), backlog as usize);
        let yields = self.is_copying() && !self.has_caught_up.load(Ordering::Acquire);
        if yields { backlog as usize } else { 0 }
    }

    /// Notes that a response has brought this follower to the high watermark.
    pub fn note_reached_end(&self) {
        if self.is_copying() && !self.is_joining.swap(true, Ordering::AcqRel) {
            self.context.throttles().copy_turns.lock().yield_to_join(self.context.clock().now());
        }
    }

    /// Schedules the next fetch of a copy, after its disk took `write_time` for `bytes` of backlog.
    pub fn end_turn(&self, bytes: usize, write_time: Duration) {
        let now = self.context.clock().now();
        let time = now.since(MonotonicTime(self.turn_at.load(Ordering::Acquire)));
        let step = CopyStep { bytes, time, write_time };
        let wait = self.context.throttles().copy_turns.lock().take(step, Instant::now());
        self.turn_at.store(now.plus(wait).0, Ordering::Release);
    }

    /// Returns until when this follower must not fetch. `lag` is its lag behind the leader's
    /// acknowledged offsets, if known.
    pub fn withheld_until(&self, now: MonotonicTime, lag: Option<i64>) -> Option<MonotonicTime> {
        if !self.is_follower_throttled() || self.is_in_sync.load(Ordering::Acquire) {
            return None;
        }
        if lag.is_some_and(|lag| lag <= 0) {
            // From its next fetch on, the leader's acknowledgements wait for it, even if a full
            // response then leaves it behind again.
            self.has_caught_up.store(true, Ordering::Release);
            return None;
        }
        let turn_at = MonotonicTime(self.turn_at.fetch_max(now.0, Ordering::AcqRel));
        if now < turn_at && !self.has_caught_up.load(Ordering::Acquire) {
            return Some(turn_at);
        }
        let quotas = self.context.throttles();
        let paused_until = quotas.copy_turns.lock().paused_until;
        if now < paused_until && self.is_copying() && !self.is_joining.load(Ordering::Acquire) {
            return Some(paused_until);
        }
        let quota = if self.as_follower.load(Ordering::Acquire) {
            &quotas.follower
        } else if self.has_caught_up.load(Ordering::Acquire)
            || self.free_records.load(Ordering::Acquire) > 0
        {
            return None;
        } else {
            &quotas.balancer
        };
        match quota.allowance(now) {
            QuotaAllowance::NothingUntil(at) => Some(at),
            QuotaAllowance::Bytes(_) | QuotaAllowance::Unlimited => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::NodeId;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_other_copies_pause_once_for_each_that_joins_the_isr() {
        let context = Arc::new(ReplicaContext::new(NodeId(1), Default::default(), Vec::new()));
        let [joining, other] = [(); 2].map(|()| PartitionThrottle::new(Arc::clone(&context)));
        joining.set_paced(true);
        other.set_paced(true);
        let now = context.clock().now();
        assert_eq!(other.withheld_until(now, Some(1)), None);

        joining.note_reached_end();
        assert_eq!(joining.withheld_until(now, Some(1)), None, "it waits for itself");
        let until = other.withheld_until(now, Some(1)).expect("the other copy continues");
        tokio::time::advance(until.since(now)).await;
        joining.note_reached_end();
        assert_eq!(other.withheld_until(until, Some(1)), None, "the pause does not end");
    }
}
