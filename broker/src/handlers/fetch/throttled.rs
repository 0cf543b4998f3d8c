//! The replication quota of a leader, for followers that are not in sync (KIP-73).

use milena_cluster::replica::quota::QuotaAllowance;
use milena_storage::ReadLimit;

use super::*;

/// The remaining budget of a response, after the preceding partitions.
#[derive(Clone, Copy)]
pub(super) struct ResponseBudget {
    pub(super) bytes: usize,
    /// The response has no records yet, so a batch is read even if it exceeds the limits.
    pub(super) is_first: bool,
    /// The replication quota's allowance for throttled partitions.
    quota: QuotaAllowance,
    /// The bytes of throttled partitions in the response.
    throttled_bytes: u64,
}

/// How the replication quota limits a read.
pub(super) enum ThrottleDecision {
    /// It does not apply.
    Unlimited,
    /// These limits; the bytes count against the quota.
    Within(ReadLimit),
    /// Nothing may be read now. The time to resume is known unless this response itself exhausted
    /// the quota.
    Withheld(Option<Instant>),
}

impl ResponseBudget {
    pub(super) fn new(bytes: usize, quota: QuotaAllowance) -> Self {
        Self { bytes, is_first: true, quota, throttled_bytes: 0 }
    }

    /// Deducts a partition's result.
    #[inline]
    pub(super) fn spend(&mut self, found: &PartitionReadResult) {
        let bytes = found.records.len();
        let aborted_bytes = found.aborted.as_ref().map_or(0, |it| size_of_val(it.as_slice()));
        self.bytes = self.bytes.saturating_sub(bytes + aborted_bytes);
        self.is_first &= bytes == 0;
        if found.is_throttled {
            self.throttled_bytes += bytes as u64;
        }
    }

    /// Bytes that the quota leaves for throttled partitions; none if it is used up.
    fn throttled(&self) -> Option<usize> {
        match self.quota {
            QuotaAllowance::Unlimited => Some(usize::MAX),
            QuotaAllowance::Bytes(bytes) => {
                let left = bytes.checked_sub(self.throttled_bytes)?;
                Some(usize::try_from(left).unwrap_or(usize::MAX))
            }
            QuotaAllowance::NothingUntil(_) => None,
        }
    }
}

impl FetchOperation<'_> {
    /// Returns the replication quota's allowance for a follower. All partitions of this broker
    /// share the quota; it is read once per response, and only if a partition is throttled.
    pub(super) fn throttle_allowance(&self, session: &FetchSession) -> QuotaAllowance {
        let is_throttled = |id: &SlotId| {
            session.slot(*id).partition.as_ref().is_ok_and(|it| it.throttle().is_leader_throttled())
        };
        match self.fetcher {
            FetcherKind::Follower(..) if session.active().iter().any(is_throttled) => {
                let shared = self.broker.replicas.shared();
                shared.throttles().leader.allowance(shared.clock().now())
            }
            FetcherKind::Follower(..) | FetcherKind::Consumer | FetcherKind::Tool => {
                QuotaAllowance::Unlimited
            }
        }
    }

    /// Applies the replication quota to a read. A batch that exceeds the allowance is read whole,
    /// because it would never fit.
    #[inline]
    pub(super) fn throttle(
        &self,
        partition: &Partition,
        limit: ReadLimit,
        left: &ResponseBudget,
    ) -> ThrottleDecision {
        match self.fetcher {
            _ if matches!(left.quota, QuotaAllowance::Unlimited) => ThrottleDecision::Unlimited,
            FetcherKind::Follower(follower, _) if partition.throttle().is_leader_throttled() => {
                self.throttle_follower(partition, follower, limit, left)
            }
            _ => ThrottleDecision::Unlimited,
        }
    }

    #[cold]
    fn throttle_follower(
        &self,
        partition: &Partition,
        follower: NodeId,
        limit: ReadLimit,
        left: &ResponseBudget,
    ) -> ThrottleDecision {
        let room = left.throttled();
        if room.is_some_and(|room| limit.max_bytes <= room) {
            return ThrottleDecision::Within(limit);
        }
        if partition.gates_high_watermark(follower) {
            return ThrottleDecision::Unlimited;
        }
        match (room, left.quota) {
            (Some(max_bytes), _) => {
                ThrottleDecision::Within(ReadLimit { max_bytes, at_least_one_batch: true, ..limit })
            }
            (None, QuotaAllowance::NothingUntil(at)) => {
                ThrottleDecision::Withheld(Some(self.broker.replicas.shared().clock().at(at)))
            }
            // Other partitions in this response used it up.
            (None, QuotaAllowance::Unlimited | QuotaAllowance::Bytes(_)) => {
                ThrottleDecision::Withheld(None)
            }
        }
    }
}
