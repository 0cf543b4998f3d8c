//! `milena txn list`.

use std::collections::BTreeSet;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use milena_admin::brokers::query_all_brokers;
use milena_client::admin::{
    HangingTransaction, ListedTransaction, TopicPartition, TransactionFilter,
};
use milena_client::metadata::Topic;
use milena_reports::format::duration::format_age;
use serde_json::json;

use crate::connect::Connect;
use crate::output::{CliError, CliResult, counted, ensure_complete, print_failure, write_json};
use crate::table::Table;
use crate::time::{now, seconds};

/// The arguments of `milena txn list`.
#[derive(Args, Clone, Debug)]
pub struct List {
    /// Lists only transactions in this state, such as Ongoing.
    #[arg(long, conflicts_with = "hanging")]
    state: Vec<String>,
    /// Lists only transactions that have been open for more than this many seconds. With --hanging,
    /// only those whose producer has not written for that long; the default is then 900, the
    /// brokers' default maximum transaction timeout. A duration such as 15m works too.
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    open_for: Option<u64>,
    /// Lists hanging transactions: open in a partition, but unknown to any coordinator that could
    /// end them.
    #[arg(long)]
    hanging: bool,
    /// With --hanging: only in these topics.
    #[arg(long, requires = "hanging")]
    topic: Vec<String>,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

/// The brokers' default maximum transaction timeout, in seconds.
const LONGEST: u64 = 900;

pub fn run(arguments: &List, out: &mut impl Write) -> CliResult {
    if arguments.hanging { list_hanging(arguments, out) } else { list_ids(arguments, out) }
}

fn list_ids(arguments: &List, out: &mut impl Write) -> CliResult {
    let filter = TransactionFilter {
        states: arguments.state.clone(),
        open_for: arguments.open_for.map(Duration::from_secs),
        ..Default::default()
    };
    let parts = arguments.connect.run(async |admin| {
        let query = async |node_id| admin.transactions_of(node_id, &filter).await;
        Ok(query_all_brokers(&admin, query).await?)
    })?;
    let listed: BTreeSet<&ListedTransaction> =
        parts.responses.iter().flat_map(|(_, listed)| listed).collect();
    let whole =
        ensure_complete(&parts.failures, "the transactions that it coordinates are missing");
    if arguments.json {
        let told: Vec<_> = listed
            .iter()
            .map(|one| {
                json!({
                    "transactional_id": one.transactional_id,
                    "producer_id": one.producer_id.0,
                    "state": one.state,
                })
            })
            .collect();
        write_json(&told, out)?;
        return whole;
    }
    if listed.is_empty() && whole.is_ok() && filter == TransactionFilter::default() {
        writeln!(
            out,
            "there are no transactions; a producer with a `transactional.id` creates one"
        )?;
        return Ok(());
    }
    let mut table = Table::new(&["TRANSACTIONAL ID", ">PRODUCER", "STATE"]);
    for one in &listed {
        let (id, state) = (one.transactional_id.clone(), one.state.clone());
        table.row([id, one.producer_id.to_string(), state]);
    }
    if !listed.is_empty() || whole.is_ok() {
        table.write("", out)?;
    }
    whole
}

fn list_hanging(arguments: &List, out: &mut impl Write) -> CliResult {
    let open_for = Duration::from_secs(arguments.open_for.unwrap_or(LONGEST));
    let now = now();
    let (hanging, whole) = arguments.connect.run(async |admin| {
        let mut topics = Vec::new();
        for name in &arguments.topic {
            topics.push(admin.describe_topic(name).await?);
        }
        if arguments.topic.is_empty() {
            topics = admin.list_topics().await?;
        }
        let (led, leaderless) = by_leader(&topics);
        let hanging = admin.hanging_transactions_in(&led, open_for, now).await?;
        Ok((hanging, check_all_led(&leaderless)))
    })?;
    if arguments.json {
        write_json(&hanging.iter().map(hanging_json).collect::<Vec<_>>(), out)?;
        return whole;
    }
    if hanging.is_empty() {
        if whole.is_ok() {
            writeln!(out, "there are no hanging transactions")?;
        }
        return whole;
    }
    let columns = ["TOPIC", ">PARTITION", ">START OFFSET", ">PRODUCER", ">EPOCH", ">LAST WRITTEN"];
    let mut table = Table::new(&columns);
    for one in &hanging {
        table.row([
            one.place.0.clone(),
            one.place.1.to_string(),
            one.producer.open_from.map_or("–".to_owned(), |offset| offset.to_string()),
            one.producer.producer_id.to_string(),
            one.producer.producer_epoch.to_string(),
            format!("{} ago", format_age(one.producer.last_timestamp, now)),
        ]);
    }
    table.write("", out)?;
    if let Some(HangingTransaction { place: (topic, partition), producer }) = hanging.first() {
        let offset = producer.open_from.unwrap_or_default();
        writeln!(
            out,
            "\n`milena txn abort --topic {topic} --partition {partition} --start-offset {offset}` \
             aborts the first of them"
        )?;
    }
    whole
}

/// Separates partitions with a leader from those without.
fn by_leader(topics: &[Arc<Topic>]) -> (Vec<TopicPartition>, Vec<TopicPartition>) {
    let (mut led, mut leaderless) = (Vec::new(), Vec::new());
    for topic in topics {
        for partition in &topic.partitions {
            let side = if partition.leader.is_some() { &mut led } else { &mut leaderless };
            side.push((topic.name.to_string(), partition.index));
        }
    }
    (led, leaderless)
}

/// Reports partitions that could not be checked, and fails if there are any.
fn check_all_led(leaderless: &[TopicPartition]) -> CliResult {
    let Some((topic, partition)) = leaderless.first() else { return Ok(()) };
    let count = counted(leaderless.len(), "partition");
    print_failure(format_args!(
        "{count} could not be checked without a leader, such as {topic}-{partition}\n        \
         `milena cluster health` shows what is wrong"
    ));
    Err(CliError::PartialFailure)
}

fn hanging_json(hanging: &HangingTransaction) -> serde_json::Value {
    json!({
        "topic": hanging.place.0,
        "partition": hanging.place.1.0,
        "start_offset": hanging.producer.open_from.map(|offset| offset.0),
        "producer_id": hanging.producer.producer_id.0,
        "producer_epoch": hanging.producer.producer_epoch.0,
        "coordinator_epoch": hanging.producer.coordinator_epoch,
        "last_timestamp": hanging.producer.last_timestamp.0,
    })
}
