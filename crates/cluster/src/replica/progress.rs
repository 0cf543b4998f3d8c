//! A follower's progress as its leader sees it.

use std::time::Duration;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset};

use crate::time::MonotonicTime;

/// A follower's fetch. Its log is a prefix of the leader's up to the fetch offset; fetches of a
/// diverging log are not counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerFetch {
    pub follower: NodeId,
    /// Its broker epoch; brokers before KIP-903 send none.
    pub broker_epoch: Option<BrokerEpoch>,
    pub leader_epoch: LeaderEpoch,
    /// The newest epoch in which it has recorded that its log is a prefix of the leader's. Earlier
    /// releases and Apache Kafka send none.
    pub followed_epoch: Option<LeaderEpoch>,
    /// The first offset wanted: the follower's log end offset.
    pub fetch_offset: Offset,
    pub log_start_offset: Offset,
    /// The leader's log end offset when it responded.
    pub leader_end_offset: Offset,
    /// Whether its disk is full, so that it could not store the last response. Apache Kafka does
    /// not report that.
    pub is_full: bool,
}

/// The error that rejects a fetch, which is then not counted.
pub type FetchRejection = ErrorCode;

/// A follower's progress in one leader epoch and one broker epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FollowerProgress {
    /// The broker epoch that it fetched with, if it named one.
    pub broker_epoch: Option<BrokerEpoch>,
    /// Its log end offset; none before its first fetch.
    pub end_offset: Option<Offset>,
    pub log_start_offset: Offset,
    pub fetched_at: Option<MonotonicTime>,
    /// When it last had all records that its leader had at that time.
    pub caught_up_at: Option<MonotonicTime>,
    /// Whether it has fetched since it last left the ISR, or ran out of space.
    pub has_fetched_since: bool,
    /// The leader's log end offset at its last fetch.
    leader_end_offset: Offset,
}

impl FollowerProgress {
    /// A follower that has not fetched yet. One in the ISR counts as caught up at that time.
    pub fn unknown(in_sync_at: Option<MonotonicTime>) -> Self {
        Self { caught_up_at: in_sync_at, ..Self::default() }
    }

    /// Records a fetch. The follower is caught up now if it has everything the leader has. If it
    /// has everything that the leader had at the previous fetch, it was caught up at that time.
    #[inline]
    pub fn note(&mut self, fetch: &FollowerFetch, now: MonotonicTime) {
        if fetch.broker_epoch > self.broker_epoch && self.broker_epoch.is_some() {
            *self = Self::default();
        }
        let caught_up_at = if fetch.fetch_offset >= fetch.leader_end_offset {
            Some(now)
        } else if self.fetched_at.is_some() && fetch.fetch_offset >= self.leader_end_offset {
            self.fetched_at
        } else {
            None
        };
        self.caught_up_at = self.caught_up_at.max(caught_up_at);
        self.broker_epoch = fetch.broker_epoch;
        self.end_offset = Some(fetch.fetch_offset.min(fetch.leader_end_offset));
        self.log_start_offset = fetch.log_start_offset;
        self.leader_end_offset = self.leader_end_offset.max(fetch.leader_end_offset);
        self.fetched_at = Some(now);
        self.has_fetched_since = true;
        // Waiting for `replica.lag.time.max.ms` would only hold up writes.
        if fetch.is_full && fetch.fetch_offset < fetch.leader_end_offset {
            (self.caught_up_at, self.has_fetched_since) = (None, false);
        }
    }

    /// Requires another fetch, as proof that it is still running, before it can rejoin the ISR.
    pub fn leave_isr(&mut self) {
        self.has_fetched_since = false;
    }

    /// Resets the progress if its broker has registered again.
    pub fn registered(&mut self, epoch: BrokerEpoch) {
        if self.broker_epoch.is_some_and(|known| known < epoch) {
            *self = Self { broker_epoch: Some(epoch), ..Self::default() };
        }
    }

    /// Whether it reaches the leader's log end, or did so within `lag` (`replica.lag.time.max.ms`).
    #[inline]
    pub fn is_caught_up(&self, leader_end: Offset, now: MonotonicTime, lag: Duration) -> bool {
        self.end_offset.is_some_and(|end| end >= leader_end)
            || self.caught_up_at.is_some_and(|at| now.since(at) <= lag)
    }

    pub fn is_fetching(&self, now: MonotonicTime, within: Duration) -> bool {
        self.fetched_at.is_some_and(|at| now.since(at) <= within)
    }
}
