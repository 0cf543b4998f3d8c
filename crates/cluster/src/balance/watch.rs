//! What the balancer can only see over time: how long brokers have been absent, when one last
//! restarted, and whether moves make progress.
//!
//! Every node watches, so a new active controller knows the same as the old one. A node that has
//! just started counts from its own start, which can only delay a move.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_protocol::ids::{BrokerEpoch, NodeId};
use milena_protocol::partition::TopicIdPartition;

use crate::metadata::image::MetadataImage;
use crate::time::MonotonicTime;

/// The history of a cluster, as one node has seen it.
#[derive(Clone, Debug, Default)]
pub struct BalanceWatch {
    /// The epoch with which each broker was last active.
    epochs: BTreeMap<NodeId, BrokerEpoch>,
    absent_since: BTreeMap<NodeId, MonotonicTime>,
    joined_at: Option<MonotonicTime>,
    restarted_at: Option<MonotonicTime>,
    /// The bytes that each move had copied when that last changed.
    progress: BTreeMap<TopicIdPartition, (u64, MonotonicTime)>,
}

impl BalanceWatch {
    /// Creates the watch of a node that has restarted, perhaps as part of a rolling restart.
    pub fn after_restart(now: MonotonicTime) -> Self {
        Self { restarted_at: Some(now), ..Self::default() }
    }

    /// Takes over the progress of moves from an earlier copy of this watch.
    #[must_use]
    pub fn with_progress_of(self, earlier: Self) -> Self {
        Self { progress: earlier.progress, ..self }
    }

    /// Records the state of the brokers. Call it whenever that changes.
    pub fn observe(&mut self, image: &MetadataImage, now: MonotonicTime) {
        self.epochs.retain(|id, _| image.broker(*id).is_some());
        self.absent_since.retain(|id, _| image.broker(*id).is_some());
        for broker in image.brokers() {
            if !broker.is_active() {
                self.absent_since.entry(broker.id).or_insert(now);
                continue;
            }
            let was_absent = self.absent_since.remove(&broker.id).is_some();
            match self.epochs.insert(broker.id, broker.epoch) {
                None => self.joined_at = Some(now),
                Some(epoch) if was_absent || epoch != broker.epoch => self.restarted_at = Some(now),
                Some(_) => {}
            }
        }
    }

    /// Records the bytes that each move in progress has copied.
    pub(super) fn observe_progress(
        &mut self,
        moves: impl Iterator<Item = (TopicIdPartition, u64)>,
        now: MonotonicTime,
    ) {
        let known = std::mem::take(&mut self.progress);
        self.progress.extend(moves.map(|(key, copied)| {
            let unchanged = known.get(&key).filter(|(before, _)| *before == copied);
            (key, unchanged.copied().unwrap_or((copied, now)))
        }));
    }

    /// How long a broker has been fenced or shutting down; zero if it is active.
    pub(super) fn absent_for(&self, broker: NodeId, now: MonotonicTime) -> Duration {
        self.absent_since.get(&broker).map_or(Duration::ZERO, |since| now.since(*since))
    }

    pub(super) fn stalled_for(&self, key: TopicIdPartition, now: MonotonicTime) -> Duration {
        self.progress.get(&key).map_or(Duration::ZERO, |(_, since)| now.since(*since))
    }

    pub(super) fn since_join(&self, now: MonotonicTime) -> Duration {
        self.joined_at.map_or(Duration::MAX, |at| now.since(at))
    }

    pub(super) fn since_restart(&self, now: MonotonicTime) -> Duration {
        self.restarted_at.map_or(Duration::MAX, |at| now.since(at))
    }
}
