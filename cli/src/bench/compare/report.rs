//! The results of a comparison: a table of medians, and latency over time.

use std::io::Write;

use serde_json::{Value, json};

use super::load::{Load, LoadUnit};
use super::stage::Outcome;
use super::timeline::LEGEND;
use crate::output::{CliError, write_json};
use crate::table::Table;

/// A metric reported for a workload, and how to compute it.
struct Measure {
    name: &'static str,
    /// Whether higher values are better.
    is_speed: bool,
    of: fn(&Outcome) -> Option<f64>,
}

const BYTES: [Measure; 2] = [
    Measure { name: "MB/s", is_speed: true, of: |run| Some(run.bytes as f64 / run.seconds / 1e6) },
    Measure {
        name: "CPU s/GiB",
        is_speed: false,
        of: |run| Some(run.cpu_seconds? * f64::from(1 << 30) / run.bytes.max(1) as f64),
    },
];
const REQUESTS: [Measure; 2] = [
    Measure { name: "1/s", is_speed: true, of: |run| Some(run.count as f64 / run.seconds) },
    Measure {
        name: "CPU µs each",
        is_speed: false,
        of: |run| Some(run.cpu_seconds? * 1e6 / run.count.max(1) as f64),
    },
];
const LATENCIES: [Measure; 4] = [
    Measure { name: "p50 ms", is_speed: false, of: |run| quantile_ms(run, 0.5) },
    Measure { name: "p99 ms", is_speed: false, of: |run| quantile_ms(run, 0.99) },
    Measure { name: "p99.9 ms", is_speed: false, of: |run| quantile_ms(run, 0.999) },
    Measure { name: "max ms", is_speed: false, of: |run| quantile_ms(run, 1.0) },
];

fn quantile_ms(run: &Outcome, quantile: f64) -> Option<f64> {
    let is_known = !run.latencies.is_empty();
    is_known.then(|| run.latencies.value_at_quantile(quantile) as f64 / 1e3)
}

fn measures(unit: LoadUnit) -> impl Iterator<Item = &'static Measure> {
    let first = match unit {
        LoadUnit::Bytes => &BYTES,
        LoadUnit::Requests => &REQUESTS,
    };
    first.iter().chain(&LATENCIES)
}

/// The outcomes of all rounds.
pub struct Comparison<'a> {
    brokers: &'a [String],
    loads: &'a [&'static Load],
    /// Indexed by workload, then by broker.
    runs: Vec<Vec<Vec<Outcome>>>,
}

impl<'a> Comparison<'a> {
    pub fn new(brokers: &'a [String], loads: &'a [&'static Load]) -> Self {
        Self { brokers, loads, runs: vec![vec![Vec::new(); brokers.len()]; loads.len()] }
    }

    /// Adds the outcome of one round.
    pub fn add(&mut self, load: usize, broker: usize, outcome: Outcome) {
        if let Some(runs) = self.runs.get_mut(load).and_then(|runs| runs.get_mut(broker)) {
            runs.push(outcome);
        }
    }

    fn rows(&self) -> impl Iterator<Item = (&'static Load, &[Vec<Outcome>])> {
        self.loads.iter().copied().zip(self.runs.iter().map(Vec::as_slice))
    }

    /// Prints the table and the latency charts.
    pub fn write(&self, out: &mut impl Write) -> Result<(), CliError> {
        let mut titles = vec!["LOAD".to_owned(), String::new()];
        titles.extend(self.brokers.iter().map(|address| format!(">{address}")));
        if self.brokers.len() > 1 {
            titles.push(">BETTER".to_owned());
        }
        let titles: Vec<&str> = titles.iter().map(String::as_str).collect();
        let mut table = Table::new(&titles);
        for (load, brokers) in self.rows() {
            for (line, measure) in measures(load.unit).enumerate() {
                let medians: Vec<Option<f64>> =
                    brokers.iter().map(|runs| median(runs, measure.of)).collect();
                let title = if line == 0 { load.title } else { "" };
                let mut row = vec![title.to_owned(), measure.name.to_owned()];
                row.extend(medians.iter().map(|value| value.map_or_else(String::new, shown)));
                row.extend(better(&medians, measure.is_speed).map(|times| format!("{times:.1}×")));
                table.row(row);
            }
        }
        table.write("", out)?;
        writeln!(out, "\nThe longest latencies over time, in the round with the longest of all")?;
        writeln!(out, "{LEGEND}\n")?;
        let mut pictures = Table::new(&["LOAD", "BROKER", ""]);
        for (load, brokers) in self.rows() {
            for (broker, (address, runs)) in self.brokers.iter().zip(brokers).enumerate() {
                let Some(worst) = runs.iter().max_by_key(|run| run.latencies.max()) else {
                    continue;
                };
                let title = if broker == 0 { load.title } else { "" };
                pictures.row([title.to_owned(), address.clone(), worst.timeline.picture()]);
            }
        }
        pictures.write("", out)?;
        Ok(())
    }

    /// Prints every round as JSON.
    pub fn write_json(&self, out: &mut impl Write) -> Result<(), CliError> {
        let run = |load: &Load, run: &Outcome| {
            let values = measures(load.unit).map(|one| (one.name.to_owned(), json!((one.of)(run))));
            let mut told: serde_json::Map<String, Value> = values.collect();
            told.insert("longest_us_over_time".to_owned(), json!(run.timeline.longest_us()));
            Value::Object(told)
        };
        let loads = self.rows().map(|(load, brokers)| {
            let each = self.brokers.iter().zip(brokers).map(|(address, runs)| {
                json!({ "broker": address,
                    "rounds": runs.iter().map(|one| run(load, one)).collect::<Vec<_>>() })
            });
            json!({ "load": load.name, "title": load.title, "brokers": each.collect::<Vec<_>>() })
        });
        Ok(write_json(&loads.collect::<Vec<_>>(), out)?)
    }
}

/// Returns how many times better the first broker is than the last one.
fn better(medians: &[Option<f64>], is_speed: bool) -> Option<f64> {
    let [first, .., last] = medians else { return None };
    let (first, last) = ((*first)?, (*last)?);
    let (more, less) = if is_speed { (first, last) } else { (last, first) };
    (less > 0.0).then(|| more / less)
}

fn median(runs: &[Outcome], of: fn(&Outcome) -> Option<f64>) -> Option<f64> {
    middle(runs.iter().filter_map(of).collect())
}

/// Returns the median: the middle value, or the mean of the two middle values.
fn middle(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let upper = *values.get(values.len() / 2)?;
    let lower = *values.get((values.len() - 1) / 2)?;
    Some(f64::midpoint(lower, upper))
}

/// Formats a value with about three significant digits, which is enough for a comparison.
fn shown(value: f64) -> String {
    match value {
        value if value >= 100.0 => crate::output::format_count(value.round() as i64),
        value if value >= 10.0 => format!("{value:.1}"),
        value => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_says_how_many_times_better_the_first_is() {
        assert_eq!(better(&[Some(600.0), Some(300.0)], true), Some(2.0));
        assert_eq!(better(&[Some(5.0), Some(50.0)], false), Some(10.0));
        assert_eq!(better(&[Some(5.0), None], false), None);
        assert_eq!(better(&[Some(5.0)], false), None);
        assert_eq!([1234.6, 12.34, 1.234].map(shown), ["1,235", "12.3", "1.23"]);
        assert_eq!(middle(vec![9.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(middle(vec![9.0, 1.0, 2.0, 4.0]), Some(3.0));
        assert_eq!(middle(Vec::new()), None);
    }
}
