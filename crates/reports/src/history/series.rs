//! Combines the samples of several brokers into cluster-wide series.

use milena_protocol::ids::{NodeId, Timestamp};
use serde::Serialize;
use utoipa::ToSchema;

use super::metric::{Metric, Unit};
use super::samples::{Samples, round};

/// The values of several metrics over time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, ToSchema)]
pub struct TimeSeries {
    /// The time of each sample in milliseconds since the Unix epoch, oldest first.
    pub timestamps_ms: Vec<i64>,
    /// The metrics, each with one value per timestamp.
    pub series: Vec<Series>,
    /// The brokers whose values are not included, because they are down, did not respond in time,
    /// or run Apache Kafka.
    pub missing_broker_ids: Vec<i32>,
}

/// The values of one metric.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub struct Series {
    /// The metric's name.
    #[schema(example = "bytes_in")]
    pub name: &'static str,
    /// The unit of the values.
    pub unit: Unit,
    /// The values, oldest first; null where there is none, such as a latency without requests.
    pub values: Vec<Option<f64>>,
}

impl TimeSeries {
    /// Combines the samples of brokers; `None` stands for a broker whose samples are missing.
    /// Brokers sample at different moments, so their latest samples count as simultaneous.
    pub fn combine(
        metrics: &[Metric],
        brokers: &[(NodeId, Option<&Samples>)],
        now: Timestamp,
    ) -> Self {
        let known: Vec<&Samples> = brokers.iter().filter_map(|(_, samples)| *samples).collect();
        let lengths = known.iter().flat_map(|it| metrics.iter().map(|m| it.values(*m).len()));
        let steps_back = (0..lengths.max().unwrap_or(0)).rev();
        let interval_ms = known.iter().map(|it| it.interval_ms).max().unwrap_or(0) as i64;
        let latest_ms = now.0 - known.iter().map(|it| it.age_ms).min().unwrap_or(0) as i64;
        let series = metrics.iter().map(|metric| Series {
            name: metric.name(),
            unit: metric.unit(),
            values: steps_back.clone().map(|back| combine_at(*metric, &known, back)).collect(),
        });
        let series = series.collect();
        let missing = brokers.iter().filter(|(_, samples)| samples.is_none());
        Self {
            timestamps_ms: steps_back.map(|back| latest_ms - back as i64 * interval_ms).collect(),
            series,
            missing_broker_ids: missing.map(|(broker, _)| broker.0).collect(),
        }
    }

    /// Returns the timestamps and values of a metric for a chart, with NaN for unknown values.
    pub fn points(&self, metric: Metric) -> Vec<(i64, f64)> {
        let series = self.series.iter().find(|series| series.name == metric.name());
        let values = series.into_iter().flat_map(|series| &series.values);
        self.timestamps_ms
            .iter()
            .zip(values)
            .map(|(at, it)| (*at, it.unwrap_or(f64::NAN)))
            .collect()
    }
}

fn combine_at(metric: Metric, brokers: &[&Samples], back: usize) -> Option<f64> {
    let values = brokers.iter().filter_map(|samples| samples.before_latest(metric, back));
    let combined = match metric {
        Metric::ProduceLatencyP99 => values.reduce(f64::max),
        Metric::ProduceLatency => {
            let weighted = brokers.iter().filter_map(|samples| {
                let requests = samples.before_latest(Metric::ProduceRequests, back)?;
                Some((samples.before_latest(metric, back)? * requests, requests))
            });
            let (total, requests) = weighted.reduce(|a, b| (a.0 + b.0, a.1 + b.1))?;
            (requests > 0.0).then(|| total / requests)
        }
        _ => values.reduce(|sum, value| sum + value),
    };
    combined.map(round)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn samples(columns: &[(Metric, &[f64])]) -> Samples {
        let mut samples = Samples::new(Duration::from_secs(10), Duration::from_secs(2));
        columns.iter().for_each(|(metric, values)| samples.insert(*metric, values.iter().copied()));
        samples
    }

    #[test]
    fn brokers_are_aligned_at_their_latest_samples() {
        let old = samples(&[(Metric::BytesIn, &[1.0, 2.0, 3.0])]);
        let restarted = samples(&[(Metric::BytesIn, &[10.0])]);
        let brokers = [(NodeId(1), Some(&old)), (NodeId(2), Some(&restarted)), (NodeId(3), None)];
        let combined = TimeSeries::combine(&[Metric::BytesIn], &brokers, Timestamp(100_000));
        assert_eq!(
            combined.points(Metric::BytesIn),
            [(78_000, 1.0), (88_000, 2.0), (98_000, 13.0)]
        );
        assert_eq!(combined.missing_broker_ids, [3]);
    }

    #[test]
    fn latencies_are_weighted_by_requests_and_not_added() {
        let broker = |requests, mean, p99| {
            samples(&[
                (Metric::ProduceRequests, &[0.0, requests]),
                (Metric::ProduceLatency, &[f64::NAN, mean]),
                (Metric::ProduceLatencyP99, &[f64::NAN, p99]),
            ])
        };
        let (busy, slow) = (broker(90.0, 1.0, 5.0), broker(10.0, 11.0, 50.0));
        let brokers = [(NodeId(1), Some(&busy)), (NodeId(2), Some(&slow))];
        let metrics = [Metric::ProduceLatency, Metric::ProduceLatencyP99];
        let combined = TimeSeries::combine(&metrics, &brokers, Timestamp(100_000));
        assert_eq!(combined.series[0].values, [None, Some(2.0)]);
        assert_eq!(combined.series[1].values, [None, Some(50.0)]);
    }
}
