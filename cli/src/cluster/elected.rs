//! Leader elections: selected partitions and results.

use std::io::Write;
use std::sync::Arc;

use milena_client::Refused;
use milena_client::admin::{ElectedPartitions, TopicPartition};
use milena_client::metadata::{Partition, Topic};
use milena_protocol::error_code::ErrorCode;
use serde_json::{Value, json};

use crate::output::{CliError, CliResult, counted, print_failure, write_json};

/// A topic and its selected partitions.
pub type SelectedTopic = (Arc<Topic>, Vec<Partition>);

/// Formats the number of partitions and the names of the first few. Returns `None` if there are
/// none.
pub fn summarize_partitions(places: &[TopicPartition]) -> Option<String> {
    const NAMED: usize = 5;
    let names = places.iter().take(NAMED).map(|(topic, index)| format!("{topic}-{index}"));
    let more = if places.len() > NAMED { ", …" } else { "" };
    let names = names.collect::<Vec<_>>().join(", ");
    (!places.is_empty()).then(|| format!("{}, {names}{more}", counted(places.len(), "partition")))
}

/// Converts a partition to JSON.
pub fn topic_partition_json((topic, partition): &TopicPartition) -> Value {
    json!({ "topic": topic, "partition": partition.0 })
}

/// Prints the results of elections, and fails if one of them failed.
pub fn report_elections(
    elected: &ElectedPartitions,
    what: &str,
    json: bool,
    out: &mut dyn Write,
) -> CliResult {
    let (mut changed, mut failed) = (Vec::new(), Vec::new());
    for (place, outcome) in elected {
        match outcome {
            Ok(()) => changed.push(place.clone()),
            Err(refused) if refused.code == ErrorCode::ELECTION_NOT_NEEDED => {}
            Err(refused) => failed.push((place.clone(), refused)),
        }
    }
    if json {
        let failure = |(place, refused): &(TopicPartition, &Refused)| {
            json!({ "topic": place.0, "partition": place.1.0, "error": refused.code.to_string(),
                "message": refused.message })
        };
        let told = json!({
            "elected": changed.iter().map(topic_partition_json).collect::<Vec<_>>(),
            "failed": failed.iter().map(failure).collect::<Vec<_>>(),
        });
        write_json(&told, &mut &mut *out)?;
    } else if let Some(shown) = summarize_partitions(&changed) {
        writeln!(out, "{shown}: each now has {what}")?;
    } else if failed.is_empty() {
        writeln!(out, "nothing to do: each partition already has {what}")?;
    }
    let Some((_, refused)) = failed.first() else { return Ok(()) };
    if !json {
        let places: Vec<TopicPartition> = failed.iter().map(|(place, _)| place.clone()).collect();
        let shown = summarize_partitions(&places).unwrap_or_default();
        print_failure(format_args!("no election in {shown}: {refused}"));
    }
    Err(CliError::PartialFailure)
}
