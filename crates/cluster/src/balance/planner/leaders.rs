//! Evens out the preferred leaders by reordering replicas.
//!
//! A broker may share no partition with one that leads too few. Leadership then passes along a
//! chain of brokers, each of which gains one partition and loses another.

use std::collections::BTreeMap;

use super::layout::{Layout, Tolerance};
use crate::balance::model::{BalanceRule, MoveReason};

/// The number of partitions from which each handover is chosen.
const SAMPLE: usize = 8;

pub(super) fn even_out(layout: &mut Layout<'_>, tolerance: Tolerance) {
    let mut graph = LeaderGraph::new(layout);
    let mean = layout.mean(|broker| graph.counts[broker] as f64);
    let mut sources = layout.open.clone();
    while let Some(from) = sources.iter().copied().max_by_key(|broker| graph.counts[*broker]) {
        let Some(chain) = graph.shortest_chain(from, tolerance.count_gap(mean)) else {
            sources.retain(|broker| *broker != from);
            continue;
        };
        for link in chain {
            graph.hand_over(layout, link);
        }
    }
    let count = |broker: &usize| graph.counts[*broker];
    let open = || layout.open.iter().copied();
    if let Some((most, fewest)) = open().max_by_key(count).zip(open().min_by_key(count))
        && count(&most) - count(&fewest) > Tolerance::Loose.count_gap(mean)
    {
        let hosted = layout.brokers[most].hosted.iter().copied();
        let led = hosted.filter(|partition| layout.replicas[*partition].first() == Some(&most));
        let goal = MoveReason::Leaders;
        let rule = led.clone().filter_map(|it| layout.may_change(it, goal).err()).max();
        // A broker leads nothing if a rule keeps replicas from it.
        let moves = led.filter_map(|it| layout.may_move(it, (most, fewest), goal).err());
        let rule = rule.or_else(|| moves.max());
        layout.block(goal, most, rule.unwrap_or(BalanceRule::TooFewBrokers));
    }
}

struct LeaderGraph {
    /// The partitions of which each broker is the preferred leader.
    counts: Vec<usize>,
    /// The same by topic and broker.
    topic_counts: BTreeMap<(usize, usize), i32>,
    /// For each broker, the partitions that it could hand over to each other one. Never empty.
    edges: Vec<BTreeMap<usize, Vec<usize>>>,
}

impl LeaderGraph {
    fn new(layout: &Layout<'_>) -> Self {
        let brokers = layout.brokers.len();
        let mut graph = Self {
            counts: vec![0; brokers],
            topic_counts: BTreeMap::new(),
            edges: vec![BTreeMap::new(); brokers],
        };
        for (broker, tally) in layout.brokers.iter().enumerate() {
            for partition in tally.hosted.iter().filter(|it| layout.replicas[**it][0] == broker) {
                graph.add(layout, *partition);
            }
        }
        graph
    }

    fn add(&mut self, layout: &Layout<'_>, partition: usize) {
        let Some((leader, followers)) = layout.replicas[partition].split_first() else { return };
        self.counts[*leader] += 1;
        *self.topic_counts.entry((layout.topic_of[partition], *leader)).or_default() += 1;
        if layout.may_change(partition, MoveReason::Leaders).is_ok() {
            for follower in followers.iter().filter(|it| layout.open.binary_search(it).is_ok()) {
                self.edges[*leader].entry(*follower).or_default().push(partition);
            }
        }
    }

    fn remove(&mut self, layout: &Layout<'_>, partition: usize) {
        let Some((leader, followers)) = layout.replicas[partition].split_first() else { return };
        self.counts[*leader] -= 1;
        *self.topic_counts.entry((layout.topic_of[partition], *leader)).or_default() -= 1;
        for follower in followers {
            let Some(partitions) = self.edges[*leader].get_mut(follower) else { continue };
            partitions.retain(|it| *it != partition);
            if partitions.is_empty() {
                self.edges[*leader].remove(follower);
            }
        }
    }

    /// Finds the nearest broker that leads more than `gap` fewer partitions. Returns the handovers
    /// from the end of the chain to its start, so that none changes a later one's choices.
    fn shortest_chain(&self, from: usize, gap: usize) -> Option<Vec<(usize, usize)>> {
        let mut previous = vec![None; self.counts.len()];
        previous[from] = Some(from);
        let mut level = vec![from];
        loop {
            for broker in std::mem::take(&mut level) {
                for next in self.edges[broker].keys() {
                    if previous[*next].is_none() {
                        previous[*next] = Some(broker);
                        level.push(*next);
                    }
                }
            }
            let mut end = level.iter().copied().min_by_key(|broker| self.counts[*broker])?;
            if self.counts[end] + gap < self.counts[from] {
                let mut chain = Vec::new();
                while end != from {
                    chain.push((previous[end]?, end));
                    end = previous[end]?;
                }
                return Some(chain);
            }
        }
    }

    /// Hands over a partition, preferably of a topic of which `from` leads more than `to`.
    fn hand_over(&mut self, layout: &mut Layout<'_>, (from, to): (usize, usize)) {
        let led = |partition: usize, broker| {
            self.topic_counts.get(&(layout.topic_of[partition], broker)).copied().unwrap_or(0)
        };
        let sample = self.edges[from].get(&to).into_iter().flatten().rev().take(SAMPLE).copied();
        let partition = sample.max_by_key(|it| led(*it, from) - led(*it, to));
        let partition = partition.expect("a chain follows edges, which are never empty");
        self.remove(layout, partition);
        layout.prefer(partition, to);
        self.add(layout, partition);
    }
}
