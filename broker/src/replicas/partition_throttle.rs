//! The replication throttle of a partition (KIP-73).
//!
//! In-sync replicas are never throttled, because acknowledgements wait for them, but their bytes
//! count against the quota.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use milena_cluster::replica::quota::QuotaAllowance;
use milena_cluster::time::MonotonicTime;

use super::context::ReplicaContext;

/// The roles in which a broker's replica of a partition is throttled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ThrottledRoles {
    /// Whether it is throttled as the leader.
    pub as_leader: bool,
    /// Whether it is throttled as a follower.
    pub as_follower: bool,
}

/// The throttle of one partition on this broker. It needs no lock.
#[derive(Debug)]
pub struct PartitionThrottle {
    context: Arc<ReplicaContext>,
    as_leader: AtomicBool,
    as_follower: AtomicBool,
    is_in_sync: AtomicBool,
}

impl PartitionThrottle {
    /// Creates an unthrottled state.
    #[must_use]
    pub fn new(context: Arc<ReplicaContext>) -> Self {
        Self {
            context,
            as_leader: AtomicBool::default(),
            as_follower: AtomicBool::default(),
            is_in_sync: AtomicBool::default(),
        }
    }

    /// Sets the roles in which the partition is throttled, and returns the previous ones.
    pub fn set_roles(&self, roles: ThrottledRoles) -> ThrottledRoles {
        ThrottledRoles {
            as_leader: self.as_leader.swap(roles.as_leader, Ordering::AcqRel),
            as_follower: self.as_follower.swap(roles.as_follower, Ordering::AcqRel),
        }
    }

    /// Records whether this follower is in the ISR according to the controller.
    pub fn set_in_sync(&self, is_in_sync: bool) {
        self.is_in_sync.store(is_in_sync, Ordering::Release);
    }

    /// Whether out-of-sync followers are limited by the leader quota.
    #[must_use]
    pub fn is_leader_throttled(&self) -> bool {
        self.as_leader.load(Ordering::Acquire)
    }

    /// Whether this replica is limited by the follower quota while it is out of sync.
    #[must_use]
    pub fn is_follower_throttled(&self) -> bool {
        self.as_follower.load(Ordering::Acquire)
    }

    /// Counts bytes sent to a follower.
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

    /// Returns until when this follower must not fetch. `lag` is its lag behind the leader's
    /// acknowledged offsets, if known.
    #[must_use]
    pub fn withheld_until(&self, now: MonotonicTime, lag: Option<i64>) -> Option<MonotonicTime> {
        if !self.as_follower.load(Ordering::Acquire)
            || self.is_in_sync.load(Ordering::Acquire)
            || lag.is_some_and(|lag| lag <= 0)
        {
            return None;
        }
        match self.context.throttles().follower.allowance(now) {
            QuotaAllowance::NothingUntil(at) => Some(at),
            QuotaAllowance::Bytes(_) | QuotaAllowance::Unlimited => None,
        }
    }
}
