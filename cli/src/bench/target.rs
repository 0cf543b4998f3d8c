//! The broker and the topic to benchmark.

use std::time::Duration;

use clap::Args;
use milena_client::admin::{Admin, NewTopic};
use milena_client::client::Client;
use milena_protocol::error_code::ErrorCode;

use crate::connect::Connect;
use crate::outage::await_controller;
use crate::output::CliResult;
use crate::setting::setting;
use crate::time::span;

/// The target and the duration of a benchmark.
#[derive(Args, Clone, Debug)]
pub struct Target {
    /// The topic. It is created if it does not exist.
    #[arg(short, long, default_value = "milena-bench")]
    pub topic: String,
    /// The number of partitions, if the topic is created.
    #[arg(short, long, default_value_t = 1,
        value_parser = clap::value_parser!(i32).range(1..=100_000))]
    pub partitions: i32,
    /// A setting to apply if the topic is created, such as flush.messages=1.
    #[arg(short = 'c', long = "config", value_name = "KEY=VALUE", value_parser = setting)]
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

    /// Connects, and creates the topic if it does not exist.
    pub async fn prepare(&self) -> CliResult<Client> {
        let client = self.connect.client().await?;
        let topic = NewTopic {
            partitions: self.partitions,
            configs: self.configs.clone(),
            ..NewTopic::new(&self.topic)
        };
        let admin = Admin::new(client.clone());
        for (_, result) in await_controller(&admin, admin.create_topics(&[topic], false)).await? {
            match result {
                Err(refused) if refused.code != ErrorCode::TOPIC_ALREADY_EXISTS => {
                    return Err(refused.of(format!("topic {}", self.topic)).into());
                }
                _ => {}
            }
        }
        client.topic(&self.topic, true).await?;
        Ok(client)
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
