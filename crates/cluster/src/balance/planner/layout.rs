//! The placement that a plan has reached so far, and the rules that every move obeys.
//!
//! Brokers and partitions are indexes into the model.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::balance::model::{
    BalanceMove, BalancePlan, BalanceRule, BrokerRole, BrokerTotals, ClusterModel, Mobility,
    MoveReason, Obstacle,
};
use crate::eligibility::{Duty, Verdict, judge};

/// A drain is an operator's decision, so it may fill disks beyond the usual limit.
const DRAIN_DISK_LIMIT: f64 = 0.95;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Metric {
    Bytes,
    Rate,
}

/// How even the brokers must be. Balancing starts beyond `Loose` and goes on until `Tight`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tolerance {
    Loose,
    Tight,
}

impl Tolerance {
    /// The largest acceptable difference between two brokers' counts.
    pub(super) fn count_gap(self, mean: f64) -> usize {
        match self {
            Self::Loose => ((mean / 10.0) as usize).max(1),
            Self::Tight => 1,
        }
    }
}

#[derive(Default)]
pub(super) struct BrokerTally {
    /// Brokers without a rack each have their own.
    rack: usize,
    /// Its partitions, shuffled so that any run of them is a fair sample.
    pub(super) hosted: Vec<usize>,
    /// Where the next sample of `hosted` starts.
    cursor: usize,
    /// By [`Metric`].
    load: [f64; 2],
    /// Its disk's size relative to the mean.
    weight: f64,
    /// The disk's size; infinite if unknown.
    pub(super) capacity: f64,
    /// The used bytes after all moves.
    pub(super) used: f64,
    /// The used bytes if all new replicas arrive before any old one is deleted.
    peak: f64,
}

pub(super) struct Layout<'a> {
    pub(super) model: &'a ClusterModel,
    pub(super) brokers: Vec<BrokerTally>,
    /// The brokers that give and receive replicas.
    pub(super) open: Vec<usize>,
    pub(super) replicas: Vec<Vec<usize>>,
    original: Vec<Vec<usize>>,
    reasons: Vec<Option<MoveReason>>,
    pub(super) topic_of: Vec<usize>,
    /// The replicas of each topic on each broker; empty for a topic with one partition.
    topic_counts: Vec<Vec<i32>>,
    obstacles: BTreeSet<Obstacle>,
}

impl<'a> Layout<'a> {
    pub(super) fn new(model: &'a ClusterModel) -> Self {
        let is_open = |index: &usize| model.brokers[*index].role == BrokerRole::Open;
        let open: Vec<usize> = (0..model.brokers.len()).filter(is_open).collect();
        let index_of = |id: &_| model.brokers.binary_search_by_key(id, |broker| broker.id).ok();
        let partitions = model.partitions.iter();
        let replicas: Vec<Vec<usize>> =
            partitions.map(|it| it.replicas.iter().filter_map(index_of).collect()).collect();
        let (mut topic_of, mut topic_counts) = (Vec::new(), Vec::new());
        for topic in model.partitions.chunk_by(|one, next| one.topic_id == next.topic_id) {
            topic_of.resize(topic_of.len() + topic.len(), topic_counts.len());
            topic_counts.push(vec![0; if topic.len() > 1 { model.brokers.len() } else { 0 }]);
        }
        let mut layout = Self {
            model,
            brokers: empty_tallies(model, &open),
            open,
            original: replicas.clone(),
            reasons: vec![None; replicas.len()],
            replicas,
            topic_of,
            topic_counts,
            obstacles: BTreeSet::new(),
        };
        for partition in 0..model.partitions.len() {
            for slot in 0..layout.replicas[partition].len() {
                let broker = layout.replicas[partition][slot];
                layout.brokers[broker].hosted.push(partition);
                layout.count(partition, broker, 1);
            }
        }
        for BrokerTally { hosted, .. } in &mut layout.brokers {
            hosted.sort_unstable_by_key(|it| (*it as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        }
        layout
    }

    pub(super) fn value(&self, partition: usize, metric: Metric) -> f64 {
        let partition = &self.model.partitions[partition];
        (if metric == Metric::Bytes { partition.bytes } else { partition.rate }) as f64
    }

    pub(super) fn load(&self, broker: usize, metric: Metric) -> f64 {
        self.brokers[broker].load[metric as usize]
    }

    /// A broker's fair share of a metric, relative to the mean.
    pub(super) fn weight(&self, broker: usize, metric: Metric) -> f64 {
        if metric == Metric::Bytes { self.brokers[broker].weight } else { 1.0 }
    }

    pub(super) fn replica_count(&self, broker: usize) -> usize {
        self.brokers[broker].hosted.len()
    }

    /// The mean of a quantity over the open brokers.
    pub(super) fn mean(&self, of: impl Fn(usize) -> f64) -> f64 {
        self.open.iter().map(|broker| of(*broker)).sum::<f64>() / self.open.len().max(1) as f64
    }

    /// The replicas that a broker has of a partition's topic.
    pub(super) fn topic_count(&self, partition: usize, broker: usize) -> i32 {
        self.topic_counts[self.topic_of[partition]].get(broker).copied().unwrap_or(0)
    }

    /// Whether a replica on this broker has to be copied there.
    pub(super) fn is_new(&self, partition: usize, broker: usize) -> bool {
        !self.original[partition].contains(&broker)
    }

    /// Whether a broker has its replica in a directory that is low on space or full.
    pub(super) fn is_short(&self, partition: usize, broker: usize) -> bool {
        self.model.partitions[partition].short_replicas.contains(&self.model.brokers[broker].id)
    }

    pub(super) fn verdict(&self, broker: usize, duty: Duty) -> Verdict {
        judge(self.model.brokers[broker].conditions, duty)
    }

    pub(super) fn is_same_rack(&self, one: usize, other: usize) -> bool {
        self.brokers[one].rack == self.brokers[other].rack
    }

    /// The replicas of a partition in the rack of `broker`, without the one on `except`.
    pub(super) fn in_rack(&self, partition: usize, broker: usize, except: usize) -> usize {
        let rack = self.brokers[broker].rack;
        let others = self.replicas[partition].iter().filter(|other| **other != except);
        others.filter(|other| self.brokers[**other].rack == rack).count()
    }

    /// Checks that a goal may change a partition.
    pub(super) fn may_change(&self, partition: usize, goal: MoveReason) -> Result<(), BalanceRule> {
        use MoveReason::{DeadBroker, DiskUsage, Drain, FullDisk, Traffic};
        match (self.model.partitions[partition].mobility, goal) {
            (Mobility::Moving, _) => Err(BalanceRule::Moving),
            (Mobility::Leaderless, _) => Err(BalanceRule::Leaderless),
            (_, Drain) => Ok(()),
            (Mobility::Pinned, _) => Err(BalanceRule::Pinned),
            (_, DeadBroker) => Ok(()),
            (Mobility::OutOfSpace, FullDisk) => Ok(()),
            (Mobility::Degraded | Mobility::OutOfSpace, _) => Err(BalanceRule::OutOfSync),
            (Mobility::Cancelled, _) | (Mobility::Resting, FullDisk | DiskUsage | Traffic) => {
                Err(BalanceRule::Resting)
            }
            (Mobility::Free | Mobility::Resting, _) => Ok(()),
        }
    }

    /// Checks that a replica may move to an open broker.
    pub(super) fn may_move(
        &self,
        partition: usize,
        (from, to): (usize, usize),
        goal: MoveReason,
    ) -> Result<(), BalanceRule> {
        if self.replicas[partition].contains(&to) {
            return Err(BalanceRule::TooFewBrokers);
        }
        self.may_change(partition, goal)?;
        if goal == MoveReason::FullDisk
            && self.model.partitions[partition].mobility == Mobility::OutOfSpace
            && !self.is_short(partition, from)
        {
            return Err(BalanceRule::OutOfSync);
        }
        // A replica that has to go is better in a crowded rack than missing.
        if goal > MoveReason::DeadBroker
            && self.in_rack(partition, to, from) > self.in_rack(partition, from, from)
        {
            return Err(BalanceRule::Racks);
        }
        let limit = match goal {
            MoveReason::Drain => self.model.disk_limit.max(DRAIN_DISK_LIMIT),
            _ => self.model.disk_limit,
        };
        let target = &self.brokers[to];
        if target.peak + self.value(partition, Metric::Bytes) > limit * target.capacity
            || !self.verdict(to, Duty::CatchUp).is_eligible()
            || goal > MoveReason::DeadBroker && self.verdict(to, Duty::ReceiveMove) != Verdict::Fit
        {
            return Err(BalanceRule::DiskLimit);
        }
        Ok(())
    }

    /// Returns up to `limit` partitions that may move between two brokers; others in the next call.
    pub(super) fn sample(
        &mut self,
        (from, to): (usize, usize),
        goal: MoveReason,
        limit: usize,
    ) -> Vec<usize> {
        let source = &self.brokers[from];
        let (earlier, later) = source.hosted.split_at(source.cursor % source.hosted.len().max(1));
        let mut seen = 0;
        let hosted = later.iter().chain(earlier).copied().inspect(|_| seen += 1);
        let movable = hosted.filter(|it| self.may_move(*it, (from, to), goal).is_ok());
        let sample = movable.take(limit).collect();
        self.brokers[from].cursor += seen;
        sample
    }

    /// Moves a replica, which keeps its position among the replicas; without a target, drops it.
    pub(super) fn shift(
        &mut self,
        partition: usize,
        (from, to): (usize, Option<usize>),
        goal: MoveReason,
    ) {
        let bytes = self.value(partition, Metric::Bytes);
        let copied =
            |layout: &Self, broker| if layout.is_new(partition, broker) { bytes } else { 0.0 };
        self.brokers[from].peak -= copied(self, from);
        self.brokers[from].used -= bytes;
        let hosted = &mut self.brokers[from].hosted;
        let position = hosted.iter().position(|it| *it == partition);
        hosted.swap_remove(position.expect("the source has the replica"));
        self.count(partition, from, -1);
        self.replicas[partition].retain_mut(|replica| match to {
            _ if *replica != from => true,
            Some(to) => {
                *replica = to;
                true
            }
            None => false,
        });
        if let Some(to) = to {
            self.brokers[to].peak += copied(self, to);
            self.brokers[to].used += bytes;
            self.brokers[to].hosted.push(partition);
            self.count(partition, to, 1);
        }
        self.reasons[partition].get_or_insert(goal);
    }

    pub(super) fn prefer(&mut self, partition: usize, leader: usize) {
        self.replicas[partition].sort_by_key(|replica| *replica != leader);
        self.reasons[partition].get_or_insert(MoveReason::Leaders);
    }

    fn count(&mut self, partition: usize, broker: usize, change: i32) {
        for metric in [Metric::Bytes, Metric::Rate] {
            let added = f64::from(change) * self.value(partition, metric);
            self.brokers[broker].load[metric as usize] += added;
        }
        if let Some(count) = self.topic_counts[self.topic_of[partition]].get_mut(broker) {
            *count += change;
        }
    }

    pub(super) fn block(&mut self, goal: MoveReason, broker: usize, rule: BalanceRule) {
        // That obstacle goes away by itself.
        if rule != BalanceRule::Moving {
            self.obstacles.insert(Obstacle { goal, broker: self.model.brokers[broker].id, rule });
        }
    }

    /// Records the rule that forbids most moves between two brokers.
    pub(super) fn block_pair(&mut self, goal: MoveReason, (from, to): (usize, usize)) {
        let mut rules: BTreeMap<BalanceRule, usize> = BTreeMap::new();
        for partition in &self.brokers[from].hosted {
            let rule = self.may_move(*partition, (from, to), goal).err();
            *rules.entry(rule.unwrap_or(BalanceRule::PartitionSizes)).or_default() += 1;
        }
        let commonest = rules.into_iter().max_by_key(|(rule, count)| {
            // Replicas that both brokers have say little, unless there are no others.
            (*rule != BalanceRule::TooFewBrokers, *count)
        });
        if let Some((rule, _)) = commonest {
            self.block(goal, from, rule);
        }
    }

    pub(super) fn has_moves(&self) -> bool {
        self.replicas != self.original
    }

    pub(super) fn into_plan(self) -> BalancePlan {
        let totals = self.brokers.iter().map(|broker| BrokerTotals {
            replicas: broker.hosted.len(),
            leaders: 0,
            bytes: broker.load[Metric::Bytes as usize] as u64,
            rate: broker.load[Metric::Rate as usize] as u64,
        });
        let (mut after, mut moves): (Vec<_>, _) = (totals.collect(), Vec::new());
        for (index, partition) in self.model.partitions.iter().enumerate() {
            let replicas = &self.replicas[index];
            if let Some(leader) = replicas.first() {
                after[*leader].leaders += 1;
            }
            if let Some(reason) = self.reasons[index].filter(|_| *replicas != self.original[index])
            {
                moves.push(BalanceMove {
                    id: partition.id.clone(),
                    topic_id: partition.topic_id,
                    before: partition.replicas.clone(),
                    after: replicas.iter().map(|broker| self.model.brokers[*broker].id).collect(),
                    bytes: partition.bytes,
                    reason,
                });
            }
        }
        // Large moves first, so that later plans can fine-tune with the small ones.
        moves.sort_by_key(|step| (step.reason, Reverse(step.bytes)));
        BalancePlan { moves, obstacles: self.obstacles.into_iter().collect(), after }
    }
}

fn empty_tallies(model: &ClusterModel, open: &[usize]) -> Vec<BrokerTally> {
    let capacities = open.iter().map(|broker| Some(model.brokers[*broker].disk?.total as f64));
    let mean = capacities.sum::<Option<f64>>().map(|total| total / open.len() as f64);
    let mut racks = BTreeMap::new();
    let tallies = model.brokers.iter().enumerate().map(|(index, broker)| BrokerTally {
        rack: broker.rack.as_deref().map_or(index, |rack| *racks.entry(rack).or_insert(index)),
        weight: broker.disk.zip(mean).map_or(1.0, |(disk, mean)| disk.total as f64 / mean),
        capacity: broker.disk.map_or(f64::INFINITY, |disk| disk.total as f64),
        used: broker.disk.map_or(0.0, |disk| disk.used.saturating_sub(disk.leaving) as f64),
        peak: broker.disk.map_or(0.0, |disk| disk.used as f64),
        ..BrokerTally::default()
    });
    tallies.collect()
}
