//! The heartbeats that the stable groups of one node may send together.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The members together send one heartbeat in this time, which costs about a percent of a core.
const INTERVAL_PER_MEMBER: Duration = Duration::from_millis(5);

/// Counts the members of a node's consumer, share and streams groups. Clones share the count.
#[derive(Clone, Debug, Default)]
pub struct HeartbeatBudget {
    member_count: Arc<AtomicUsize>,
}

impl HeartbeatBudget {
    /// Notes that a group, which may be new or gone, has changed its number of members.
    pub(in crate::group) fn recount(&self, before: usize, after: usize) {
        if after > before {
            self.member_count.fetch_add(after - before, Ordering::Relaxed);
        } else if after < before {
            let count = self.member_count.fetch_sub(before - after, Ordering::Relaxed);
            assert!(count >= before, "a group had members that were not counted");
        }
    }

    /// The heartbeat interval at which all of the node's members use up the budget.
    pub fn interval(&self) -> Duration {
        interval_of(self.member_count.load(Ordering::Relaxed))
    }
}

/// The heartbeat interval at which this many members use up the budget.
pub(super) fn interval_of(member_count: usize) -> Duration {
    INTERVAL_PER_MEMBER.saturating_mul(u32::try_from(member_count).unwrap_or(u32::MAX))
}
