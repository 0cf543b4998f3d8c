//! Leaders that this broker knows to be unresponsive before the controller has reacted.
//!
//! When a leader's process exits, its clients immediately query another broker for the new leader,
//! which may not know it yet. If librdkafka gets the old leader again, it does not retry until its
//! next scan of all topics, up to a second later. If it learns that the leader is not available, it
//! retries within `topic.metadata.refresh.fast.interval.ms`, then backs off. So a broker whose own
//! connection to the leader has broken waits for the next leader before it responds, and reports
//! the leader as not available if that takes too long.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_protocol::ids::NodeId;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;
use tokio::time::Instant;

/// How long a loss counts as recent. The controller detects a process exit in a tenth of this time.
const MOMENT: Duration = Duration::from_secs(2);

/// The leaders that this broker cannot reach.
#[derive(Debug, Default)]
pub struct UnreachableLeaders {
    lost: RwLock<BTreeMap<NodeId, LeaderOutage>>,
    found: Notify,
    /// Leaders whose loss has been logged.
    reported: Mutex<BTreeSet<NodeId>>,
}

/// When a leader was first and last unreachable.
#[derive(Clone, Copy, Debug)]
struct LeaderOutage {
    first_at: Instant,
    last_at: Instant,
}

impl UnreachableLeaders {
    /// Records that the connection to a leader broke or cannot be opened.
    pub fn mark_lost(&self, leader: NodeId) {
        let now = Instant::now();
        let mut lost = self.lost.write();
        lost.entry(leader).or_insert(LeaderOutage { first_at: now, last_at: now }).last_at = now;
    }

    /// Whether a leader's loss has not been logged yet. Many lanes lose it at the same time.
    pub fn is_news(&self, leader: NodeId) -> bool {
        self.reported.lock().insert(leader)
    }

    /// Records that a leader responds again or is no longer fetched from. Returns whether its loss
    /// was logged.
    pub fn settle(&self, leader: NodeId) -> bool {
        self.reported.lock().remove(&leader)
    }

    /// Records that a leader is reachable or is no longer fetched from.
    pub fn mark_found(&self, leader: NodeId) {
        // Almost always there is nothing to be removed.
        if self.lost.read().contains_key(&leader) {
            self.lost.write().remove(&leader);
            self.found.notify_waiters();
        }
    }

    /// Waits until the next leader becomes reachable. Counts from the call, not from the first
    /// poll.
    pub fn next_found(&self) -> impl Future<Output = ()> {
        self.found.notified()
    }

    /// Whether this broker considers a leader gone. After a while it defers to the controller, if
    /// there is one: a broker that cannot reach a leader must not hide it while others can.
    pub fn contains(&self, leader: NodeId, has_controller: impl FnOnce() -> bool) -> bool {
        let loss = self.lost.read().get(&leader).copied();
        loss.is_some_and(|loss| {
            is_fresh(loss.first_at) || is_fresh(loss.last_at) && !has_controller()
        })
    }

    /// Whether any of these was lost a moment ago.
    pub fn any(&self, is_meant: impl Fn(NodeId) -> bool) -> bool {
        self.lost.read().iter().any(|(leader, loss)| is_fresh(loss.first_at) && is_meant(*leader))
    }
}

fn is_fresh(at: Instant) -> bool {
    at.elapsed() < MOMENT
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A lost leader is hidden only briefly, unless there is no controller to name a new one.
    #[tokio::test(start_paused = true)]
    async fn a_lost_leader_is_hidden_until_the_controller_has_to_know() {
        let absent = UnreachableLeaders::default();
        let is_hidden = |has_controller| absent.contains(NodeId(2), || has_controller);
        absent.mark_lost(NodeId(2));
        assert!(is_hidden(true) && !absent.contains(NodeId(1), || false));
        tokio::time::advance(MOMENT / 2).await;
        absent.mark_lost(NodeId(2));
        tokio::time::advance(MOMENT / 2).await;
        assert!(!is_hidden(true) && is_hidden(false));
        tokio::time::advance(MOMENT / 2).await;
        assert!(!is_hidden(false), "it has not been asked for a while");
        absent.mark_lost(NodeId(2));
        absent.mark_found(NodeId(2));
        assert!(!is_hidden(false));
    }
}
