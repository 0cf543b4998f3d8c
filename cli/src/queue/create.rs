//! `milena queue create`.

use std::io::Write;

use clap::Args;
use milena_admin::queues::{self, NewQueue, QueueSetup};
use milena_reports::format::controls::escape_controls;

use crate::connect::Connect;
use crate::outage::await_controller;
use crate::output::{CliResult, write_json};
use crate::setting::log_setting;
use crate::time;

/// The arguments of `milena queue create`.
#[derive(Args, Clone, Debug)]
pub struct Create {
    /// The name of the queue's topic. Dead letters go to dlq.NAME.
    name: String,
    /// The share group of the workers; the queue's name if not set.
    #[arg(long)]
    group: Option<String>,
    /// The number of partitions; the broker's default if not set.
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// The replication factor of new topics; the broker's default if not set.
    #[arg(short, long, value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// With key, delivers the jobs of each key one at a time and in order.
    #[arg(long, value_parser = ["none", "key"])]
    ordering: Option<String>,
    /// Allows delivery times up to this far ahead, such as 1d.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    max_delay: Option<String>,
    /// The deliveries after which a job becomes a dead letter; the broker's default if not set.
    #[arg(long, value_name = "COUNT")]
    attempts: Option<i32>,
    /// How long a worker may hold a job without renewing its lock; the broker's default if not set.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    lock: Option<String>,
    /// The wait after the first failure, which doubles with each further one; 10s if not set.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    backoff: Option<String>,
    /// A setting of the topic, such as retention.ms=30d.
    #[arg(short = 'c', long = "config", value_name = "KEY=VALUE", value_parser = log_setting)]
    configs: Vec<(String, String)>,
    /// Validates and prints the changes without making them.
    #[arg(long)]
    dry_run: bool,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

fn duration(text: &str) -> Result<String, String> {
    time::span(text).map(|span| format!("{}ms", span.as_millis()))
}

pub fn run(arguments: Create, out: &mut impl Write) -> CliResult {
    let queue = NewQueue {
        name: arguments.name,
        group: arguments.group,
        partitions: arguments.partitions,
        replication_factor: arguments.replication_factor,
        ordering: arguments.ordering,
        max_delay: arguments.max_delay,
        attempts: arguments.attempts,
        lock: arguments.lock,
        backoff: arguments.backoff,
        config: arguments.configs.into_iter().collect(),
        validate_only: arguments.dry_run,
    };
    let setup = arguments
        .connect
        .run(async |admin| await_controller(&admin, queues::create(&admin, &queue)).await)?;
    if arguments.json {
        return Ok(write_json(&setup, out)?);
    }
    let QueueSetup { topic, group, dead_letter_topic, changes } = &setup;
    for change in changes {
        writeln!(out, "{:<6}  {}", change.action, escape_controls(&change.description, ""))?;
    }
    let state = match (changes.is_empty(), queue.validate_only) {
        (true, _) => "already exists",
        (false, true) => return Ok(writeln!(out, "nothing was changed")?),
        (false, false) => "is ready",
    };
    let group = escape_controls(group, "");
    writeln!(
        out,
        "queue {topic} {state}: share group {group}, dead letters in {dead_letter_topic}"
    )?;
    Ok(())
}
