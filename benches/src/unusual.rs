//! Evaluates the console's anomaly detection on recorded series with labelled events: how many
//! events it finds, and how many false alarms it raises. It feeds each sample to the same code that
//! a node runs.
//!
//! `unusual DIRECTORY WINDOWS.json` takes the format of the Numenta Anomaly Benchmark:
//! `{"PATH.csv": [["FROM", "TO"], …]}`, and in each file one line per sample, with the time and one
//! or more values. A column's name may end with a tolerance: `write time ~2`, or `behind >100` if
//! only values above normal count.

#[path = "../../crates/runtime/src/telemetry/trend.rs"]
mod trend;

use std::collections::BTreeMap;
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Parser;

use trend::Trend;

/// Alarms in one column that are fewer samples apart than this count as one.
const APART: usize = 30;

#[derive(Parser)]
#[command(about = "Replays recorded series through the detector of unusual figures")]
struct Arguments {
    /// The directory of the recorded series.
    directory: PathBuf,
    /// A JSON file with the labelled events of each series.
    windows: PathBuf,
    /// The fraction at the start of each file that is not scored, from 0 to 1.
    #[arg(long, default_value_t = 0.0)]
    probation: f64,
    /// Use only every second file: `odd` or `even`.
    #[arg(long)]
    half: Option<String>,
}

/// The detector's results on some series.
#[derive(Debug, Default, PartialEq)]
struct Outcome {
    events: usize,
    found: usize,
    false_alarms: usize,
    samples: usize,
}

/// A column of a file.
struct Column {
    tolerance: f64,
    counts_below: bool,
    trend: Trend,
    last_false_at: Option<usize>,
}

impl Column {
    fn read(name: &str) -> Self {
        let (tolerance, counts_below) = match (name.rsplit_once('~'), name.rsplit_once('>')) {
            (Some((_, tolerance)), _) => (tolerance.trim().parse(), true),
            (None, Some((_, tolerance))) => (tolerance.trim().parse(), false),
            (None, None) => (Ok(0.0), true),
        };
        let tolerance = tolerance.unwrap_or(0.0);
        Self { tolerance, counts_below, trend: Trend::default(), last_false_at: None }
    }

    fn is_unusual(&mut self, value: f64) -> bool {
        self.trend.push(value);
        let found = self.trend.unusual(self.tolerance);
        found.is_some_and(|found| self.counts_below || found.now > found.usual)
    }
}

/// Replays a file. Times are compared as strings.
fn replay(text: &str, windows: &[Vec<String>], probation: f64) -> Outcome {
    let mut lines = text.lines();
    let names = lines.next().unwrap_or_default();
    let mut columns: Vec<Column> = names.split(',').skip(1).map(Column::read).collect();
    let rows: Vec<&str> = lines.collect();
    let first = (rows.len() as f64 * probation) as usize;
    let mut found = vec![false; windows.len()];
    let mut outcome = Outcome { events: windows.len(), ..Outcome::default() };
    for (row, line) in rows.into_iter().enumerate() {
        let mut cells = line.split(',');
        let at = cells.next().unwrap_or_default();
        for (column, cell) in columns.iter_mut().zip(cells) {
            let Ok(value) = cell.parse() else { continue };
            outcome.samples += 1;
            if !column.is_unusual(value) || row < first {
                continue;
            }
            let is_in = |window: &Vec<String>| match window.as_slice() {
                [from, to, ..] => (from.as_str()..=to.as_str()).contains(&at),
                _ => false,
            };
            if let Some(event) = windows.iter().position(is_in) {
                found[event] = true;
            } else if column.last_false_at.replace(row).is_none_or(|last| row - last > APART) {
                outcome.false_alarms += 1;
            }
        }
    }
    outcome.found = found.into_iter().filter(|found| *found).count();
    outcome
}

fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Arguments::parse();
    let windows: BTreeMap<String, Vec<Vec<String>>> =
        serde_json::from_str(&read(&arguments.windows)?)?;
    let is_there = |(name, _): &(&String, _)| {
        let exists = arguments.directory.join(name).exists();
        if !exists {
            println!("{name}: left out, there is no such file");
        }
        exists
    };
    let (first, step) = match arguments.half.as_deref() {
        None => (0, 1),
        Some("odd") => (0, 2),
        Some("even") => (1, 2),
        Some(_) => return Err("--half is odd or even".into()),
    };
    let mut all = Outcome::default();
    for (name, windows) in windows.iter().filter(is_there).skip(first).step_by(step) {
        let path = arguments.directory.join(name);
        let outcome = replay(&read(&path)?, windows, arguments.probation);
        let Outcome { events, found, false_alarms, samples } = outcome;
        println!("{name}: {found} of {events} events, {false_alarms} false alarms");
        all.events += events;
        all.found += found;
        all.false_alarms += false_alarms;
        all.samples += samples;
    }
    let Outcome { events, found, false_alarms, samples } = all;
    println!("all: {found} of {events} events, {false_alarms} false alarms in {samples} samples");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A slow disk and a stalled group must be detected. Client restarts, bursts and the daily
    /// cycle must not raise alarms.
    #[test]
    fn the_faults_of_a_recorded_load_are_found() {
        let windows: BTreeMap<String, Vec<Vec<String>>> =
            serde_json::from_str(include_str!("../recordings/windows.json")).unwrap();
        let text = include_str!("../recordings/mixed.csv");
        let outcome = replay(text, &windows["mixed.csv"], 0.0);
        assert_eq!((outcome.found, outcome.false_alarms), (outcome.events, 0));
        assert!(outcome.events >= 7, "{outcome:?}");
    }
}
