//! Evens out the number of replicas, from the broker with the most to the one with the fewest.
//!
//! It picks partitions whose sizes even out the disks at the same time, so that few swaps have to
//! follow, and prefers topics of which the source has more than the target.

use super::layout::{Layout, Metric, Tolerance};
use crate::balance::model::MoveReason;

const GOAL: MoveReason = MoveReason::ReplicaCount;
/// The number of partitions from which each move is chosen.
const SAMPLE: usize = 64;
/// Below this mean size, in bytes, sizes hardly influence the choice.
const NEGLIGIBLE_BYTES: f64 = 1e6;

/// Returns whether it has moved any replica.
pub(super) fn even_out(layout: &mut Layout<'_>, tolerance: Tolerance) -> bool {
    let means = Means::of(layout);
    let gap = tolerance.count_gap(means.count);
    let mut brokers = layout.open.clone();
    // A broker that could not give may be able to after others have moved.
    let (mut has_moved, mut has_changed) = (true, false);
    while std::mem::take(&mut has_moved) {
        let mut is_stuck = vec![false; layout.brokers.len()];
        let mut has_failed = vec![is_stuck.clone(); layout.brokers.len()];
        loop {
            brokers.sort_by_key(|broker| layout.replica_count(*broker));
            let Some(from) = brokers.iter().copied().rfind(|it| !is_stuck[*it]) else { break };
            let fewer = layout.replica_count(from).saturating_sub(gap);
            let targets = brokers.partition_point(|it| layout.replica_count(*it) < fewer);
            let mut targets = brokers[..targets].to_vec();
            // Few partitions may change racks, so that choice is poor and unbalances the racks.
            targets.sort_by_key(|to| {
                let has_room = (layout.replica_count(*to) + 1) as f64 <= means.count;
                !(has_room && layout.is_same_rack(from, *to))
            });
            is_stuck[from] = targets.iter().all(|to| {
                let has_failed = &mut has_failed[from][*to];
                *has_failed = *has_failed || !means.give(layout, (from, *to));
                *has_failed
            });
            has_moved |= !is_stuck[from];
        }
        has_moved |= tolerance == Tolerance::Tight && means.give_via_another(layout, &brokers);
        has_changed |= has_moved;
    }
    has_changed
}

/// Records why the counts are uneven, if they are.
pub(super) fn explain(layout: &mut Layout<'_>) {
    let gap = Tolerance::Loose.count_gap(Means::of(layout).count);
    let mut brokers = layout.open.clone();
    brokers.sort_by_key(|broker| layout.replica_count(*broker));
    if let [fewest, .., most] = brokers[..]
        && layout.replica_count(most) - layout.replica_count(fewest) > gap
    {
        layout.block_pair(GOAL, (most, fewest));
    }
}

/// What the open brokers hold on average.
struct Means {
    count: f64,
    bytes: f64,
}

impl Means {
    fn of(layout: &Layout<'_>) -> Self {
        Self {
            count: layout.mean(|broker| layout.replica_count(broker) as f64),
            bytes: layout.mean(|broker| layout.load(broker, Metric::Bytes)),
        }
    }

    /// Closes a gap of two through a broker in between, where racks forbid the direct move.
    fn give_via_another(&self, layout: &mut Layout<'_>, brokers: &[usize]) -> bool {
        let may_give = |layout: &mut Layout<'_>, pair| !layout.sample(pair, GOAL, 1).is_empty();
        for &via in brokers {
            let others = |difference: isize| -> Vec<usize> {
                let count = layout.replica_count(via).checked_add_signed(difference);
                brokers
                    .iter()
                    .copied()
                    .filter(|it| Some(layout.replica_count(*it)) == count)
                    .collect()
            };
            let (sources, targets) = (others(1), others(-1));
            if !sources.is_empty()
                && let Some(to) = targets.into_iter().find(|to| may_give(layout, (via, *to)))
                && let Some(from) = sources.into_iter().find(|from| may_give(layout, (*from, via)))
            {
                return self.give(layout, (via, to)) && self.give(layout, (from, via));
            }
        }
        false
    }

    /// Moves one replica, if any may move.
    fn give(&self, layout: &mut Layout<'_>, (from, to): (usize, usize)) -> bool {
        let sample = layout.sample((from, to), GOAL, SAMPLE);
        let surplus_per_replica = |broker: usize, sign: f64| {
            let fair = self.bytes * layout.weight(broker, Metric::Bytes);
            let count = sign * (layout.replica_count(broker) as f64 - self.count);
            sign * (layout.load(broker, Metric::Bytes) - fair) / count.max(1.0)
        };
        let ideal = f64::midpoint(surplus_per_replica(from, 1.0), surplus_per_replica(to, -1.0));
        let typical = (self.bytes / self.count).max(NEGLIGIBLE_BYTES);
        let cost = |partition: usize| {
            let misfit = (layout.value(partition, Metric::Bytes) - ideal).abs() / typical;
            let skew = layout.topic_count(partition, from) - layout.topic_count(partition, to);
            // A replica that is copied anyway can go elsewhere for free.
            let is_copied = !layout.is_new(partition, from);
            misfit - f64::from(skew.clamp(-4, 4)) / 2.0 + 4.0 * f64::from(u8::from(is_copied))
        };
        let costs = sample.into_iter().map(|partition| (cost(partition), partition));
        let Some((_, best)) = costs.min_by(|a, b| a.0.total_cmp(&b.0)) else { return false };
        layout.shift(best, (from, Some(to)), GOAL);
        true
    }
}
