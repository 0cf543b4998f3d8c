//! A partition's leadership, readable without the partition lock. Only the lock holder changes it,
//! except for its fence.

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU32, Ordering};

use milena_cluster::replica::follower::LeaderAndEpoch;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};

use super::fence::ReplicaFence;

/// A partition's leader, and since when it has been this broker.
#[derive(Debug)]
pub struct Leadership {
    leader: AtomicI32,
    epoch: AtomicI32,
    is_own: AtomicBool,
    /// −1 where this broker does not lead.
    own_since: AtomicI32,
    elections_won: AtomicU32,
    epoch_start: AtomicI64,
    pub(crate) fence: ReplicaFence,
}

impl Default for Leadership {
    /// Starts without a leader.
    fn default() -> Self {
        Self {
            leader: AtomicI32::new(NodeId::NONE.0),
            epoch: AtomicI32::new(LeaderEpoch::NONE.0),
            is_own: AtomicBool::new(false),
            own_since: AtomicI32::new(LeaderEpoch::NONE.0),
            elections_won: AtomicU32::new(0),
            epoch_start: AtomicI64::new(0),
            fence: ReplicaFence::default(),
        }
    }
}

impl Leadership {
    /// The leader; −1 where there is none.
    #[inline]
    pub fn leader(&self) -> NodeId {
        NodeId(self.leader.load(Ordering::Acquire))
    }

    #[inline]
    pub fn epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.epoch.load(Ordering::Acquire))
    }

    #[inline]
    pub fn is_own(&self) -> bool {
        self.is_own.load(Ordering::Acquire)
    }

    /// The first leader epoch of this broker's current, unbroken leadership; −1 if it does not
    /// lead. Offsets that it has assigned since then still hold the same records.
    #[inline]
    pub fn own_since(&self) -> LeaderEpoch {
        LeaderEpoch(self.own_since.load(Ordering::Acquire))
    }

    pub(crate) fn elections_won(&self) -> u32 {
        self.elections_won.load(Ordering::Relaxed)
    }

    /// Where the log ended when this broker's epoch as the leader began.
    #[inline]
    pub fn epoch_start(&self) -> Offset {
        Offset(self.epoch_start.load(Ordering::Acquire))
    }

    /// Compares a client's leader epoch with this one; −1 matches any.
    ///
    /// # Errors
    /// FENCED_LEADER_EPOCH for an older one, UNKNOWN_LEADER_EPOCH for a newer one (KIP-320).
    #[inline]
    pub fn check_epoch(&self, known: LeaderEpoch) -> Result<(), ErrorCode> {
        let epoch = self.epoch();
        if known == LeaderEpoch::NONE || known == epoch {
            Ok(())
        } else if known < epoch {
            Err(ErrorCode::FENCED_LEADER_EPOCH)
        } else {
            Err(ErrorCode::UNKNOWN_LEADER_EPOCH)
        }
    }

    /// Whether the published metadata has a leader epoch that this replica has yet to begin.
    #[inline]
    pub(crate) fn is_fenced(&self) -> bool {
        !self.fence.admits(self.epoch())
    }

    /// Waits until the replica is fenced, and returns the error for its requests.
    pub(crate) async fn fenced(&self) -> ErrorCode {
        let raised = self.fence.raised.notified();
        if !self.is_fenced() {
            raised.await;
        }
        ErrorCode::NOT_LEADER_OR_FOLLOWER
    }

    /// Records the start offset of this broker's next leader epoch. Must be called before
    /// [`Self::set`].
    pub(crate) fn begin_epoch(&self, start: Offset) {
        self.epoch_start.store(start.0, Ordering::Release);
    }

    /// Sets a new leader or a new epoch. Returns whether this broker is or was the leader.
    pub(crate) fn set(&self, node: NodeId, leadership: LeaderAndEpoch) -> bool {
        let LeaderAndEpoch { leader, epoch } = leadership;
        assert!(epoch >= self.epoch(), "the leader epoch falls");
        let (was_own, is_own) = (self.is_own(), leader == node);
        self.leader.store(leader.0, Ordering::Release);
        self.epoch.store(epoch.0, Ordering::Release);
        if was_own != is_own {
            let since = if is_own { epoch } else { LeaderEpoch::NONE };
            self.own_since.store(since.0, Ordering::Release);
            self.elections_won.fetch_add(u32::from(is_own), Ordering::Relaxed);
        }
        self.is_own.store(is_own, Ordering::Release);
        was_own || is_own
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records must not be acknowledged if another leader may have replaced them in between.
    #[test]
    fn leading_again_is_not_leading_still() {
        let leadership = Leadership::default();
        let since = |leader, epoch| {
            let (leader, epoch) = (NodeId(leader), LeaderEpoch(epoch));
            leadership.set(NodeId(1), LeaderAndEpoch { leader, epoch });
            leadership.own_since()
        };
        assert_eq!(since(1, 3), LeaderEpoch(3));
        assert_eq!(since(1, 4), LeaderEpoch(3));
        assert_eq!(since(2, 5), LeaderEpoch::NONE);
        assert_eq!(since(1, 6), LeaderEpoch(6));
        assert_eq!(leadership.elections_won(), 2);
    }
}
