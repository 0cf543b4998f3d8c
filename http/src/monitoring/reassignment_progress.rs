//! The progress of reassignments: bytes copied, speed, remaining time, and what they wait for.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use milena_admin::reassignment::{PartitionWait, reassignment};
use milena_client::admin::Reassignment;
use milena_protocol::ids::NodeId;
use milena_protocol::partition::TopicPartition;

use crate::context::known_nodes::ReplicaSizes;
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::TIMEOUT;

const MAX_MEASURED: usize = 2_000;

#[derive(Debug)]
pub struct MovingPartition {
    /// The source and target replicas.
    pub moved: Reassignment,
    pub in_sync: Vec<NodeId>,
    /// The copy progress; `None` if it was not measured or a node does not respond.
    pub copied: Option<CopiedBytes>,
    /// `None` if it is about to complete, or the active controller gives no reason.
    pub wait: Option<PartitionWait>,
}

/// The progress of a copy.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CopiedBytes {
    /// The bytes copied so far.
    pub done: i64,
    /// The total bytes to copy.
    pub all: i64,
    /// Bytes per second; `None` before the second sample.
    pub speed: Option<f64>,
}

impl CopiedBytes {
    pub fn time_left(&self) -> Option<Duration> {
        let speed = self.speed.filter(|speed| *speed >= 1.0)?;
        Some(Duration::from_secs_f64((self.all - self.done) as f64 / speed))
    }

    pub fn and(self, other: Self) -> Self {
        let speed = match (self.speed, other.speed) {
            (Some(one), Some(other)) => Some(one + other),
            (one, other) => one.or(other),
        };
        Self { done: self.done + other.done, all: self.all + other.all, speed }
    }
}

impl HttpRequestContext {
    /// Returns the partitions being reassigned, with the copy progress of the first
    /// [`MAX_MEASURED`].
    pub async fn moving_partitions(&self) -> Vec<MovingPartition> {
        let image = self.broker.metadata.image_owned();
        let mut moving = Vec::new();
        let mut leaders = Vec::new();
        for topic in image.topics() {
            let partitions = topic.partitions().filter(|(_, one)| one.is_reassigning());
            for (index, one) in partitions {
                leaders.push(one.leader);
                moving.push(MovingPartition {
                    moved: reassignment(topic.name(), index, one),
                    in_sync: one.isr.clone(),
                    copied: None,
                    wait: None,
                });
            }
        }
        let verdicts = match moving.is_empty() {
            true => Arc::default(),
            false => self.controller_verdicts(TIMEOUT).await,
        };
        let measured = || moving.iter().zip(&leaders).take(MAX_MEASURED);
        let adding = measured().flat_map(|(one, _)| one.moved.adding.iter().copied());
        let asked: BTreeSet<NodeId> =
            adding.chain(leaders.iter().copied().take(MAX_MEASURED)).collect();
        let sizes = self.replica_sizes(asked, measured().map(|(one, _)| &one.moved)).await;
        let mut copied: BTreeMap<TopicPartition, CopiedBytes> = BTreeMap::new();
        let mut missing = BTreeMap::new();
        for (one, leader) in measured() {
            let moved = &one.moved;
            let key = (moved.topic.clone(), moved.partition);
            let bytes = |id: NodeId| sizes.get(&id).and_then(|own| own.get(&key)).copied();
            let is_known = |id: &NodeId| sizes.contains_key(id);
            let (Some(size), true) = (bytes(*leader), moved.adding.iter().all(is_known)) else {
                continue;
            };
            let all = size * moved.adding.len() as i64;
            let left = moved.missing_bytes(*leader, |id| bytes(id).unwrap_or(0));
            let place = TopicPartition::new(&*moved.topic, moved.partition);
            missing.insert(place.clone(), left);
            copied.insert(place, CopiedBytes { done: all - left, all, speed: None });
        }
        let speeds = self.nodes.speeds.update(&missing, Instant::now());
        for one in &mut moving {
            let place = TopicPartition::new(&*one.moved.topic, one.moved.partition);
            let speed = speeds.get(&place).copied();
            one.copied = copied.get(&place).map(|copied| CopiedBytes { speed, ..*copied });
            one.wait = verdicts.waits.get(&place).cloned();
        }
        moving
    }

    /// Fetches replica sizes from the given brokers, omitting brokers that do not respond.
    async fn replica_sizes(
        &self,
        brokers: BTreeSet<NodeId>,
        moving: impl Iterator<Item = &Reassignment>,
    ) -> HashMap<NodeId, Arc<ReplicaSizes>> {
        let partitions: Arc<[_]> = moving.map(|one| (one.topic.clone(), one.partition)).collect();
        let state = (self.unfiltered_admin(), partitions);
        let asked = brokers.into_iter().filter(|id| *id != NodeId::NONE).map(async |node| {
            let sizes = self.nodes.sizes.refresh(node, TIMEOUT, &state, |state, node| async move {
                state.0.replica_sizes(node, &state.1).await.ok()
            });
            Some((node, sizes.await.current()?))
        });
        join_all(asked).await.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_the_speed() {
        let copied = CopiedBytes { done: 600, all: 1_000, speed: Some(4.0) };
        assert_eq!(copied.time_left(), Some(Duration::from_secs(100)));
        let both = copied.and(CopiedBytes { done: 0, all: 100, speed: None });
        assert_eq!((both.all - both.done, both.speed), (500, Some(4.0)));
        assert_eq!(CopiedBytes { speed: Some(0.0), ..copied }.time_left(), None, "it stands still");
    }
}
