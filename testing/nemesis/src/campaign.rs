//! A campaign: a topology, workloads, faults and a duration. The keys of a row of `campaigns.toml`
//! are the options of `nemesis run`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{Parser, ValueEnum};
use toml::{Table, Value};

use crate::error::RunResult;
use crate::fault::schedule::DurationRange;
use crate::spec::Spec;

const ROWS: &str = include_str!("../campaigns.toml");

#[derive(Clone, Debug, Parser)]
#[command(args_override_self = true)]
pub struct Campaign {
    /// A row of campaigns.toml. Options replace its values.
    pub row: Option<String>,
    /// `production`, `combined`, `plain` or `manual`, with options such as `plain:nodes=5`.
    #[arg(long, default_value = "production")]
    pub topology: Spec,
    /// The workloads, such as `records:rate=200,queues`, or `none`.
    #[arg(long, action = clap::ArgAction::Set, value_delimiter = ',', default_value = "records")]
    pub workloads: Vec<Spec>,
    /// The faults, or `none`. One that is listed twice occurs twice as often.
    #[arg(long, action = clap::ArgAction::Set, value_delimiter = ',', default_value = "kill")]
    pub faults: Vec<Spec>,
    /// How long to inject faults. Each occurs at least once, however long that takes.
    #[arg(long, default_value_t = 60)]
    pub seconds: u64,
    /// Stop after this many faults instead.
    #[arg(long)]
    pub rounds: Option<usize>,
    /// Inject each fault once, in the listed order.
    #[arg(long, conflicts_with = "overlap")]
    pub in_order: bool,
    /// With `--in-order`, inject two faults at a time, even if they never overlap at random.
    #[arg(long, requires = "in_order")]
    pub in_pairs: bool,
    /// The percentage of rounds with two simultaneous faults.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=100))]
    pub overlap: u64,
    /// How long a fault lasts.
    #[arg(long, default_value = "1..5")]
    pub fault_seconds: DurationRange,
    /// The pause before each fault.
    #[arg(long, default_value = "1..3")]
    pub rest_seconds: DurationRange,
    /// The most seconds for which a partition may be unavailable. If the faults of a round may stop
    /// it, they count from the healing.
    /// With 0, no probes are written, and outages are not checked.
    #[arg(long, default_value_t = 15)]
    pub max_outage: u64,
    /// From this many seconds into a fault until it is healed, no outage may reach 2 s.
    #[arg(long)]
    pub settle_seconds: Option<u64>,
    /// Determines the sequence of faults.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Run this many clusters at once, with consecutive seeds.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=64))]
    pub clusters: u64,
    /// Make the pauses, polls and backoffs of clients this many times as long. That saves CPU time,
    /// and makes the measured recovery times less precise.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=10))]
    pub slowdown: u32,
    /// Make brokers sync each record before they acknowledge it.
    #[arg(long)]
    pub durable: bool,
    /// Soak: let data expire after this time, and fail if the use of a resource grows. The run must
    /// last four times as long.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub retention_seconds: Option<u64>,
    /// Do not wait for `milena cluster health` after a fault.
    #[arg(long)]
    pub skip_health: bool,
    /// Before each fault, wait until this metric is above 0 on every broker.
    #[arg(long)]
    pub await_metric: Option<String>,
    /// A setting of the nodes, as KEY=VALUE.
    #[arg(long)]
    pub set: Vec<String>,
    /// The broker under test.
    #[arg(long, value_enum, default_value = "milena")]
    pub broker: BrokerName,
    /// The `milena` binary. Defaults to `MILENA_BIN`, or else to the local build.
    #[arg(long)]
    pub binary: Option<PathBuf>,
    /// The release on which the cluster starts: its commit, or its binary.
    #[arg(long)]
    pub previous: Option<String>,
    /// The directory for the nodes' files. Defaults to a temporary one, which a failure keeps.
    #[arg(long)]
    pub directory: Option<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    /// The script of `.ci` that runs the row.
    #[arg(long, hide = true, value_parser = ["gate", "search", "changed"])]
    pub stage: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum BrokerName {
    Milena,
    Kafka,
}

impl Campaign {
    /// Returns a row, with the options of a command line on top of it.
    pub fn of_row(name: &str, options: impl IntoIterator<Item = String>) -> RunResult<Self> {
        let mut arguments = vec![name.to_owned()];
        add_row(&toml::from_str(ROWS)?, name, &mut arguments)?;
        Ok(Self::try_parse_from(arguments.into_iter().chain(options))?)
    }

    /// Returns all rows by name.
    pub fn rows() -> RunResult<BTreeMap<String, Self>> {
        let rows: Table = toml::from_str(ROWS)?;
        rows.keys().map(|name| Ok((name.clone(), Self::of_row(name, [])?))).collect()
    }
}

/// Adds the options of a row, after those of the row that its key `like` names.
fn add_row(rows: &Table, name: &str, arguments: &mut Vec<String>) -> RunResult {
    let row = rows.get(name).and_then(Value::as_table);
    let row = row.ok_or_else(|| format!("there is no row {name}; see `nemesis list`"))?;
    if let Some(base) = row.get("like").and_then(Value::as_str) {
        add_row(rows, base, arguments)?;
    }
    for (key, value) in row.iter().filter(|(key, _)| *key != "like") {
        let items = value.as_array().into_iter().flatten().filter_map(Value::as_str);
        match value {
            Value::Boolean(true) => arguments.push(format!("--{key}")),
            Value::Integer(number) => arguments.push(format!("--{key}={number}")),
            Value::String(text) => arguments.push(format!("--{key}={text}")),
            Value::Array(_) if key == "set" => {
                arguments.extend(items.map(|it| format!("--set={it}")))
            }
            Value::Array(_) => {
                arguments.push(format!("--{key}={}", Vec::from_iter(items).join(",")))
            }
            _ => return Err(format!("row {name}: {key} has an invalid value").into()),
        }
    }
    Ok(())
}
