//! Evens out disk usage or traffic: a loaded broker exchanges a large replica for a small one.
//!
//! Sizes and rates fluctuate, so an exchange must be worth it: the difference between the brokers
//! must matter, and the exchange must even out a good part of what it copies. The thresholds that
//! start a run are stricter than those that end it.

use super::layout::{Layout, Metric, Tolerance};
use crate::balance::model::MoveReason;

/// The number of partitions on each side from which an exchange is chosen.
const SAMPLE: usize = 64;
/// Bounds the time for a plan. The next plan continues from there.
const MAX_ATTEMPTS: usize = 3000;

pub(super) fn even_out(layout: &mut Layout<'_>, metric: Metric, tolerance: Tolerance) {
    let rules = ExchangeRules::new(layout, metric, tolerance);
    let disks = ExchangeRules::new(layout, Metric::Bytes, Tolerance::Tight);
    let mut brokers = layout.open.clone();
    let mut has_failed = vec![vec![false; layout.brokers.len()]; layout.brokers.len()];
    for _ in 0..MAX_ATTEMPTS {
        brokers.sort_by(|a, b| rules.level(layout, *a).total_cmp(&rules.level(layout, *b)));
        let pair = brokers.iter().rev().find_map(|from| {
            let pairs = brokers.iter().map(|to| (*from, *to));
            pairs.take_while(|it| rules.is_uneven(layout, *it)).find(|it| !has_failed[it.0][it.1])
        });
        let Some((from, to)) = pair else { break };
        if rules.exchange(layout, (from, to), &disks) {
            for changed in [from, to] {
                has_failed[changed].fill(false);
                has_failed.iter_mut().for_each(|targets| targets[changed] = false);
            }
        } else {
            has_failed[from][to] = true;
        }
    }
    if let [lightest, .., heaviest] = brokers[..]
        && has_failed[heaviest][lightest]
        && ExchangeRules::new(layout, metric, Tolerance::Loose)
            .is_uneven(layout, (heaviest, lightest))
    {
        layout.block_pair(rules.goal, (heaviest, lightest));
    }
}

struct ExchangeRules {
    metric: Metric,
    goal: MoveReason,
    /// The mean level of the open brokers.
    mean: f64,
    /// The difference between two brokers' levels from which they are uneven.
    band: f64,
    /// The least that an exchange must transfer: in all, and as a fraction of what it copies.
    least_transfer: f64,
    least_efficiency: f64,
    /// The most that it may transfer, relative to what would make the two brokers equal.
    most_overshoot: f64,
    /// The fixed cost of an exchange, in bytes.
    overhead: f64,
}

/// One half of an exchange. The default is no replica at all.
#[derive(Clone, Copy, Default)]
struct Offer {
    partition: Option<usize>,
    value: f64,
    bytes: f64,
    /// The copies that it adds to the plan: 1, 0 if it redirects one, or −1 if it undoes one.
    copies: f64,
}

impl ExchangeRules {
    fn new(layout: &Layout<'_>, metric: Metric, tolerance: Tolerance) -> Self {
        let (goal, negligible) = match metric {
            Metric::Bytes => (MoveReason::DiskUsage, f64::from(1 << 30)),
            Metric::Rate => (MoveReason::Traffic, 1e6),
        };
        let (band, least_transfer, least_efficiency, most_overshoot) = match tolerance {
            Tolerance::Loose => (0.2, 0.5, 0.5, 1.2),
            Tolerance::Tight => (0.05, 0.1, 0.15, 1.8),
        };
        let mean = layout.mean(|broker| layout.load(broker, metric));
        let count = layout.mean(|broker| layout.replica_count(broker) as f64).max(1.0);
        let margin = if tolerance == Tolerance::Loose { 2.0 } else { 1.0 };
        Self {
            metric,
            goal,
            mean,
            band: (band * mean).max(margin * negligible),
            least_transfer: least_transfer * mean / count,
            least_efficiency,
            most_overshoot,
            overhead: layout.mean(|broker| layout.load(broker, Metric::Bytes)) / count / 4.0 + 1.0,
        }
    }

    /// A broker's load, scaled to a disk of the mean size.
    fn level(&self, layout: &Layout<'_>, broker: usize) -> f64 {
        layout.load(broker, self.metric) / layout.weight(broker, self.metric)
    }

    fn is_uneven(&self, layout: &Layout<'_>, (from, to): (usize, usize)) -> bool {
        self.level(layout, from) - self.level(layout, to) > self.band
    }

    /// Whether a broker stays within the band, or at least gets no further from the mean.
    fn tolerates(&self, layout: &Layout<'_>, broker: usize, added: f64) -> bool {
        let before = self.level(layout, broker) - self.mean;
        let after = before + added / layout.weight(broker, self.metric);
        after.abs() <= before.abs().max(self.band / 2.0)
    }

    fn offers(&self, layout: &mut Layout<'_>, (from, to): (usize, usize)) -> Vec<Offer> {
        let sample = layout.sample((from, to), self.goal, SAMPLE);
        let copy = |partition, broker| f64::from(u8::from(layout.is_new(partition, broker)));
        let offer = |partition: usize| Offer {
            partition: Some(partition),
            value: layout.value(partition, self.metric),
            bytes: layout.value(partition, Metric::Bytes),
            copies: copy(partition, to) - copy(partition, from),
        };
        sample.into_iter().map(offer).collect()
    }

    /// Makes the exchange with the best gain per copied byte, if any is worth it.
    fn exchange(&self, layout: &mut Layout<'_>, (from, to): (usize, usize), disks: &Self) -> bool {
        let (out, mut back) = (self.offers(layout, (from, to)), self.offers(layout, (to, from)));
        if layout.replica_count(from) > layout.replica_count(to) {
            back.push(Offer::default());
        }
        let [a, b] = [from, to].map(|broker| layout.weight(broker, self.metric));
        let equalizing = (self.level(layout, from) - self.level(layout, to)) * a * b / (a + b);
        let mut best = (0.0, None);
        for large in &out {
            for small in &back {
                let (transfer, bytes) = (large.value - small.value, large.bytes - small.bytes);
                let spent = large.copies * large.value + small.copies * small.value;
                if transfer < self.least_transfer.max(self.least_efficiency * spent)
                    || transfer > self.most_overshoot * equalizing
                {
                    continue;
                }
                let copied = large.copies * large.bytes + small.copies * small.bytes;
                // The reduction of the squared distances from the mean.
                let gain = transfer * (2.0 * equalizing - transfer);
                let score = gain / (copied.max(0.0) + self.overhead);
                if score > best.0
                    && (self.metric == Metric::Bytes
                        || disks.tolerates(layout, from, -bytes)
                            && disks.tolerates(layout, to, bytes))
                {
                    best = (score, large.partition.map(|large| (large, small.partition)));
                }
            }
        }
        let (_, Some((large, small))) = best else { return false };
        layout.shift(large, (from, Some(to)), self.goal);
        if let Some(small) = small {
            layout.shift(small, (to, Some(from)), self.goal);
        }
        true
    }
}
