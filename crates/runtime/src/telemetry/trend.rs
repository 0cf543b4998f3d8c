//! Anomaly detection on a series of samples. Medians are compared, so that isolated peaks have no
//! effect, and recurring events are not anomalies.

use std::collections::VecDeque;

/// The number of samples kept: one hour at one sample every ten seconds.
const SAMPLES: usize = 360;
/// The number of recent samples that are compared with the earlier ones.
const RECENT: usize = 4;
/// The minimum number of earlier samples for a meaningful comparison.
const MIN_EARLIER: usize = 30;
/// The multiple of the usual deviation that counts as an anomaly.
const DEVIATIONS: f64 = 8.0;
/// A drop by this fraction of the usual value counts as an anomaly.
const FALL_SHARE: f64 = 0.7;
/// An earlier event counts as the same kind if it deviated by at least this fraction of the current
/// deviation.
const SAME_SHARE: f64 = 0.5;
/// An earlier event counts as a different kind if it deviated by this multiple of the current
/// deviation.
const SAME_TIMES: f64 = 6.0;
/// The number of earlier events of the same kind that make an event normal.
const USUAL_EVENTS: usize = 2;
/// The fraction of earlier samples that may be equally large peaks without making the event normal.
const RARE_SHARE: f64 = 0.01;
/// The number of hours whose extremes are kept: a little over a week, so that nightly jobs are
/// recognised.
const HOURS: usize = 8 * 24;

/// A series of samples.
#[derive(Clone, Debug, Default)]
pub struct Trend {
    samples: VecDeque<f32>,
    /// The highest and lowest sustained level of each earlier hour.
    hours: VecDeque<(f32, f32)>,
    /// The number of samples in the current hour, and its extremes so far.
    begun: usize,
    extremes: Option<(f32, f32)>,
}

/// An anomaly: a metric that is far from its earlier values.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Unusual {
    /// The current value.
    pub now: f64,
    /// The usual value.
    pub usual: f64,
}

fn median(values: &mut [f64]) -> f64 {
    let middle = values.len() / 2;
    if values.is_empty() {
        return 0.0;
    }
    *values.select_nth_unstable_by(middle, f64::total_cmp).1
}

impl Trend {
    /// Adds a sample, and drops the oldest if there are too many.
    pub fn push(&mut self, value: f64) {
        if self.samples.len() == SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back(value as f32);
        self.begun += 1;
        if self.samples.len() >= RECENT {
            let last = || self.samples.iter().rev().take(RECENT).copied();
            let (high, low) = (last().fold(f32::MAX, f32::min), last().fold(f32::MIN, f32::max));
            let (highest, lowest) = self.extremes.unwrap_or((high, low));
            self.extremes = Some((highest.max(high), lowest.min(low)));
        }
        if self.begun == SAMPLES {
            if self.hours.len() == HOURS {
                self.hours.pop_front();
            }
            self.hours.extend(self.extremes.take());
            self.begun = 0;
        }
    }

    /// Returns the samples, oldest first.
    pub fn samples(&self) -> Vec<f64> {
        self.samples.iter().map(|value| f64::from(*value)).collect()
    }

    /// Returns an anomaly if all recent samples are far from the earlier ones, on the same side.
    /// Differences up to `tolerance` are ignored. A sustained change becomes normal once it makes
    /// up half of the samples, and a recurring event from its third occurrence.
    pub fn unusual(&self, tolerance: f64) -> Option<Unusual> {
        let samples = self.samples();
        let (earlier, recent) = samples.split_at(samples.len().saturating_sub(RECENT));
        if earlier.len() < MIN_EARLIER {
            return None;
        }
        let usual = median(&mut earlier.to_vec());
        let mut deviations: Vec<f64> = earlier.iter().map(|value| (value - usual).abs()).collect();
        let far = (median(&mut deviations) * DEVIATIONS).max(usual.abs() / 2.0).max(tolerance);
        // A drop to zero is an anomaly, however noisy the series is.
        let far_below = far.min(usual * FALL_SHARE).max(tolerance);
        let now = median(&mut recent.to_vec());
        let is_above = recent.iter().all(|value| *value > usual + far);
        if !is_above && !recent.iter().all(|value| *value < usual - far_below) {
            return None;
        }
        // A value's deviation as a fraction of the current deviation, positive on the same side.
        let reach = |value: f64| (value - usual) / (now - usual);
        let far = if is_above { far } else { far_below } / (now - usual).abs();
        (!self.is_known(&samples, far, &reach)).then_some(Unusual { now, usual })
    }

    /// Returns whether a similar event has happened before. `far` is the reach above which a value
    /// is anomalous.
    fn is_known(&self, samples: &[f64], far: f64, reach: &dyn Fn(f64) -> f64) -> bool {
        // The ongoing deviation is a single event, however long it has lasted.
        let lasting = samples.iter().rev().take_while(|value| reach(**value) > far).count();
        let before = &samples[..samples.len() - lasting];
        let least = far.max(SAME_SHARE);
        let (mut events, mut peaks) = (0, 0);
        for run in before.split(|value| reach(*value) <= least) {
            if run.len() < RECENT {
                peaks += run.len();
            } else if reach(median(&mut run.to_vec())) < SAME_TIMES {
                events += 1;
            }
        }
        let is_like = |level: f32| (least..SAME_TIMES).contains(&reach(level.into()));
        let hours = self.hours.iter().rev().skip(1);
        let hours = hours.filter(|(high, low)| is_like(*high) || is_like(*low)).count();
        events + hours >= USUAL_EVENTS || peaks as f64 > before.len() as f64 * RARE_SHARE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A seeded PRNG that yields numbers between 0 and 1.
    struct Noise(u64);

    impl Noise {
        fn next(&mut self) -> f64 {
            self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (self.0 >> 33) as f64 / f64::from(1 << 31)
        }
    }

    /// Generates load samples with noise, peaks and a slow wave.
    fn load(seed: u64, samples: usize) -> Vec<f64> {
        let mut noise = Noise(seed);
        let value = |at: usize| {
            let wave = 1.0 + 0.3 * (at as f64 / 2_000.0).sin();
            let peak = if noise.next() < 0.01 { 4.0 } else { 1.0 };
            1_000.0 * wave * peak * (0.8 + 0.4 * noise.next())
        };
        (0..samples).map(value).collect()
    }

    /// False alarms would teach operators to ignore the page.
    #[test]
    fn a_day_of_noise_raises_no_alarm() {
        for seed in 0..2 {
            let mut trend = Trend::default();
            let alarms = load(seed, 8_640).into_iter().filter(|value| {
                trend.push(*value);
                trend.unusual(10.0).is_some()
            });
            assert_eq!(alarms.count(), 0, "seed {seed}");
        }
    }

    /// A second occurrence is still reported, but a job that runs every half hour stops raising
    /// alarms.
    #[test]
    fn what_happens_again_and_again_is_usual() {
        let mut trend = Trend::default();
        let found: Vec<bool> = (0..10)
            .map(|_| {
                load(1, 170).into_iter().for_each(|value| trend.push(value));
                (0..8).any(|_| {
                    trend.push(8_000.0);
                    trend.unusual(10.0).is_some()
                })
            })
            .collect();
        assert_eq!(found[..2], [true, true]);
        assert_eq!(found[3..], [false; 7]);
    }

    /// A nightly job stops raising alarms, although the last hour has no sample of it.
    #[test]
    fn the_hours_of_days_before_are_known() {
        let mut trend = Trend::default();
        let mut night = || {
            load(1, 8_600).into_iter().for_each(|value| trend.push(value));
            (0..40).any(|_| {
                trend.push(8_000.0);
                trend.unusual(10.0).is_some()
            })
        };
        let nights: Vec<bool> = (0..5).map(|_| night()).collect();
        assert_eq!(nights, [true, true, false, false, false]);
    }

    /// The anomaly does not disappear after a minute while nothing is being written.
    #[test]
    fn a_lasting_anomaly_stays_reported() {
        let mut trend = Trend::default();
        load(1, 100).into_iter().for_each(|value| trend.push(value));
        (0..60).for_each(|_| trend.push(0.0));
        assert!(trend.unusual(10.0).is_some());
        (0..200).for_each(|_| trend.push(0.0));
        assert_eq!(trend.unusual(10.0), None, "this has become usual");
    }

    /// Covers producers that stop and a latency that grows about tenfold.
    #[test]
    fn a_fault_is_found_within_a_minute() {
        for (seed, factor) in (0..20).flat_map(|seed| [(seed, 0.0), (seed, 0.1), (seed, 8.0)]) {
            let mut trend = Trend::default();
            load(seed, 400).into_iter().for_each(|value| trend.push(value));
            let found = load(seed + 100, 6).into_iter().any(|value| {
                trend.push(value * factor);
                trend.unusual(10.0).is_some()
            });
            assert!(found, "seed {seed}, factor {factor}");
        }
    }
}
