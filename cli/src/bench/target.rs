//! The broker and the topic to benchmark.

use std::time::Duration;

use clap::Args;

use super::usage::ProcessUsage;
use crate::connect::Connect;
use crate::output::{CliError, CliResult};
use crate::setting::log_setting;
use crate::time::span;

/// The default topic. A benchmark may delete it.
pub const OWN_TOPIC: &str = "milena-bench";

/// The target and the duration of a benchmark.
#[derive(Args, Clone, Debug)]
pub struct Target {
    /// The topic. It is created if it does not exist. If it differs from --partitions and --config,
    /// the default topic is recreated, and another is an error.
    #[arg(short, long, default_value = OWN_TOPIC)]
    pub topic: String,
    /// The number of partitions; 1 for a new topic by default.
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(1..=100_000))]
    pub partitions: Option<i32>,
    /// A setting of the topic, such as flush.messages=1.
    #[arg(short = 'c', long = "config", value_name = "KEY=VALUE", value_parser = log_setting)]
    pub configs: Vec<(String, String)>,
    /// The duration, in seconds or as a value such as 2m.
    #[arg(short, long, default_value_t = 10.0, value_parser = seconds)]
    pub seconds: f64,
    /// The process id of the broker, to measure its CPU time and memory.
    #[arg(long)]
    pub pid: Option<u32>,
    /// Prints JSON, without progress output.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub connect: Connect,
}

/// Parses a number of seconds, or a duration such as `2m`.
pub fn seconds(text: &str) -> Result<f64, String> {
    let seconds = text.parse().ok().or_else(|| Some(span(text).ok()?.as_secs_f64()));
    let seconds = seconds.filter(|seconds| (0.001..=1_000_000.0).contains(seconds));
    let expected = "write a number from 0.001 to 1000000, or a duration such as 500ms or 2m";
    seconds.ok_or_else(|| expected.to_owned())
}

/// Parses a rate in records per second.
pub fn rate(text: &str) -> Result<f64, String> {
    within(text, 0.001, 1_000_000_000.0)
}

/// Parses an integer from `LEAST` to `MOST`.
pub fn count<const LEAST: usize, const MOST: usize>(text: &str) -> Result<usize, String> {
    let number = text.parse::<usize>().ok().filter(|number| (LEAST..=MOST).contains(number));
    number.ok_or_else(|| format!("write a whole number from {LEAST} to {MOST}"))
}

fn within(text: &str, least: f64, most: f64) -> Result<f64, String> {
    let number = text.parse::<f64>().ok().filter(|number| (least..=most).contains(number));
    number.ok_or_else(|| format!("write a number from {least} to {most}"))
}

impl Target {
    pub fn span(&self) -> Duration {
        Duration::from_secs_f64(self.seconds)
    }

    /// Returns whether an option requests partitions or settings.
    pub fn describes_topic(&self) -> bool {
        self.partitions.is_some() || !self.configs.is_empty()
    }

    /// Returns the number of partitions of a topic that is created.
    pub fn new_partitions(&self) -> i32 {
        self.partitions.unwrap_or(1)
    }

    /// Reads what the process of `--pid` has used so far.
    ///
    /// # Errors
    /// If there is no such process on this machine.
    pub fn broker_usage(&self) -> CliResult<Option<ProcessUsage>> {
        let missing =
            |pid| CliError::Usage(format!("--pid {pid} is no process that can be measured here"));
        self.pid.map(|pid| ProcessUsage::read(pid).ok_or_else(|| missing(pid))).transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Out-of-range numbers are rejected, since they would cause a panic or an endless benchmark.
    #[test]
    fn numbers_have_their_bounds() {
        for bad in ["0", "-5", "1e-300", "inf", "-inf", "nan", "1e10", "", "fast"] {
            let said = rate(bad).unwrap_err();
            assert_eq!(said, "write a number from 0.001 to 1000000000", "{bad}");
        }
        assert_eq!(rate("0.5"), Ok(0.5));
        assert_eq!(rate("1e9"), Ok(1e9));
        assert!(seconds("0").is_err() && seconds("nan").is_err());
        assert_eq!((seconds("1m30s"), seconds("500ms")), (Ok(90.0), Ok(0.5)));
        assert!(seconds("0s").is_err() && seconds("2w").is_err());
        assert_eq!(count::<1, 10>("10"), Ok(10));
        for bad in ["0", "11", "-1", "99999999999999999999"] {
            assert_eq!(count::<1, 10>(bad).unwrap_err(), "write a whole number from 1 to 10");
        }
    }
}
