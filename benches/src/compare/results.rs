//! The runs of one workload, and the statistics that reports derive from them.

use hdrhistogram::Histogram;

use super::load::{Load, LoadSource, LoadUnit};
use super::stage::Outcome;

/// A broker is warm once this many consecutive runs have not lowered its cost per operation.
const STEADY_RUNS: usize = 3;
/// A run lowers the cost if it is below this fraction of the lowest earlier cost.
const IMPROVEMENT: f64 = 0.95;

/// A metric reported for a workload, and how to compute it.
pub struct Measure {
    pub name: &'static str,
    /// Whether higher values are better.
    pub is_speed: bool,
    pub of: fn(&Outcome) -> Option<f64>,
}

const BYTES: [Measure; 2] = [
    Measure {
        name: "MB/s",
        is_speed: true,
        of: |run| Some(run.traffic.bytes as f64 / run.seconds / 1e6),
    },
    Measure {
        name: "CPU s/GiB",
        is_speed: false,
        of: |run| Some(run.cpu_seconds? * f64::from(1 << 30) / run.traffic.bytes.max(1) as f64),
    },
];
const REQUESTS: [Measure; 2] = [
    Measure { name: "1/s", is_speed: true, of: |run| Some(run.traffic.count as f64 / run.seconds) },
    Measure {
        name: "CPU µs each",
        is_speed: false,
        of: |run| Some(run.cpu_seconds? * 1e6 / run.traffic.count.max(1) as f64),
    },
];
const MACHINE_PER_GIB: Measure = Measure {
    name: "machine CPU s/GiB",
    is_speed: false,
    of: |run| Some(run.machine_cpu_seconds? * f64::from(1 << 30) / run.traffic.bytes.max(1) as f64),
};
const MACHINE_EACH: Measure = Measure {
    name: "machine CPU µs each",
    is_speed: false,
    of: |run| Some(run.machine_cpu_seconds? * 1e6 / run.traffic.count.max(1) as f64),
};
const P99: Measure = Measure { name: "p99 ms", is_speed: false, of: |run| quantile_ms(run, 0.99) };
static LATENCIES: [Measure; 4] = [
    Measure { name: "p50 ms", is_speed: false, of: |run| quantile_ms(run, 0.5) },
    P99,
    Measure { name: "p99.9 ms", is_speed: false, of: |run| quantile_ms(run, 0.999) },
    Measure { name: "max ms", is_speed: false, of: |run| quantile_ms(run, 1.0) },
];
pub const END_TO_END_P99: Measure = Measure { name: "end-to-end p99 ms", ..P99 };
static PIPELINE_LATENCIES: [Measure; 6] = [
    END_TO_END_P99,
    Measure { name: "produce max ms", is_speed: false, of: |run| produce_ms(run, 1.0) },
    Measure { name: "produce p99 ms", is_speed: false, of: |run| produce_ms(run, 0.99) },
    Measure { name: "produce p99 ms with catch-up", is_speed: false, of: catch_up_p99_ms },
    Measure {
        name: "p99 with ÷ without catch-up",
        is_speed: false,
        of: |run| Some(catch_up_p99_ms(run)? / produce_ms(run, 0.99)?),
    },
    Measure {
        name: "catch-up MB/s from disk",
        is_speed: true,
        of: |run| Some(run.catch_up.as_ref()?.disk_bytes_per_second? / 1e6),
    },
];

fn quantile_ms(run: &Outcome, quantile: f64) -> Option<f64> {
    histogram_ms(&run.traffic.latencies, quantile)
}

fn produce_ms(run: &Outcome, quantile: f64) -> Option<f64> {
    histogram_ms(run.produce_latencies.as_ref()?, quantile)
}

fn catch_up_p99_ms(run: &Outcome) -> Option<f64> {
    histogram_ms(&run.catch_up.as_ref()?.produce_latencies, 0.99)
}

fn histogram_ms(latencies: &Histogram<u64>, quantile: f64) -> Option<f64> {
    (!latencies.is_empty()).then(|| latencies.value_at_quantile(quantile) as f64 / 1e3)
}

/// The runs of one workload on all brokers.
pub struct LoadResults {
    pub load: &'static Load,
    /// In the order of the command line.
    pub brokers: Vec<BrokerRuns>,
}

/// The runs of one workload on one broker.
#[derive(Default)]
pub struct BrokerRuns {
    pub warm_up: Vec<Outcome>,
    pub rounds: Vec<Outcome>,
    /// Why the runs ended early.
    pub error: Option<String>,
}

/// The values of a metric over all rounds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Summary {
    pub median: f64,
    pub min: f64,
    pub max: f64,
}

impl LoadResults {
    /// Returns the metrics of throughput and of CPU time.
    pub fn main_measures(&self) -> &'static [Measure; 2] {
        match self.load.unit {
            LoadUnit::Bytes => &BYTES,
            LoadUnit::Requests => &REQUESTS,
        }
    }

    pub fn measures(&self) -> impl Iterator<Item = &'static Measure> + use<> {
        self.measures_with(&LATENCIES)
    }

    /// Like [`Self::measures`], with fewer percentiles.
    pub fn brief_measures(&self) -> impl Iterator<Item = &'static Measure> + use<> {
        self.measures_with(&[P99])
    }

    fn measures_with(
        &self,
        latencies: &'static [Measure],
    ) -> impl Iterator<Item = &'static Measure> + use<> {
        let machine = match self.load.unit {
            LoadUnit::Bytes => &MACHINE_PER_GIB,
            LoadUnit::Requests => &MACHINE_EACH,
        };
        let latencies = match self.load.source {
            LoadSource::Pipeline => &PIPELINE_LATENCIES[..],
            _ => latencies,
        };
        self.main_measures().iter().chain([machine]).chain(latencies)
    }

    /// Summarizes a metric for each broker.
    pub fn summaries(&self, measure: &Measure) -> Vec<Option<Summary>> {
        let values = |runs: &BrokerRuns| runs.rounds.iter().filter_map(measure.of).collect();
        self.brokers.iter().map(|runs| Summary::of(values(runs))).collect()
    }

    /// Returns how many times better the first broker's median is than the last one's.
    pub fn ratio(&self, measure: &Measure) -> Option<f64> {
        ratio(&self.summaries(measure), measure.is_speed)
    }
}

impl BrokerRuns {
    /// Whether the warm-up has reached a steady cost per operation: CPU time if that is known, and
    /// elapsed time otherwise.
    pub fn is_warm(&self) -> bool {
        let cost = |run: &Outcome| {
            run.cpu_seconds.unwrap_or(run.seconds) / run.traffic.count.max(1) as f64
        };
        is_steady(&self.warm_up.iter().map(cost).collect::<Vec<_>>())
    }

    pub fn warm_up_seconds(&self) -> f64 {
        self.warm_up.iter().fold(0.0, |total, run| total + run.seconds)
    }
}

impl Summary {
    fn of(mut values: Vec<f64>) -> Option<Self> {
        values.sort_by(f64::total_cmp);
        let upper = *values.get(values.len() / 2)?;
        let lower = *values.get((values.len() - 1) / 2)?;
        let median = f64::midpoint(lower, upper);
        Some(Self { median, min: *values.first()?, max: *values.last()? })
    }
}

fn is_steady(costs: &[f64]) -> bool {
    let (earlier, latest) = costs.split_at(costs.len().saturating_sub(STEADY_RUNS));
    let lowest = earlier.iter().copied().reduce(f64::min);
    lowest.is_some_and(|lowest| latest.iter().all(|cost| *cost >= IMPROVEMENT * lowest))
}

fn ratio(summaries: &[Option<Summary>], is_speed: bool) -> Option<f64> {
    let [Some(first), .., Some(last)] = summaries else { return None };
    let (more, less) = if is_speed { (first, last) } else { (last, first) };
    (less.median > 0.0).then(|| more.median / less.median)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_says_how_many_times_better_the_first_is() {
        let of = |value| Summary::of(vec![value]);
        assert_eq!(ratio(&[of(600.0), of(300.0)], true), Some(2.0));
        assert_eq!(ratio(&[of(5.0), of(50.0)], false), Some(10.0));
        assert_eq!(ratio(&[of(5.0), None], false), None);
        assert_eq!(ratio(&[of(5.0)], false), None);
    }

    #[test]
    fn a_summary_has_the_median_and_the_range() {
        let summary = |median, min, max| Some(Summary { median, min, max });
        assert_eq!(Summary::of(vec![9.0, 1.0, 2.0]), summary(2.0, 1.0, 9.0));
        assert_eq!(Summary::of(vec![9.0, 1.0, 2.0, 4.0]), summary(3.0, 1.0, 9.0));
        assert_eq!(Summary::of(Vec::new()), None);
    }

    #[test]
    fn a_broker_is_warm_once_its_cost_stops_falling() {
        let costs = [29.0, 28.0, 21.0, 14.0, 14.2, 10.0, 10.4, 9.8, 12.0];
        let runs = (0..=costs.len()).find(|count| is_steady(&costs[..*count]));
        assert_eq!(runs, Some(9));
        assert!(!is_steady(&[5.0; 3]) && is_steady(&[5.0; 4]));
    }
}
