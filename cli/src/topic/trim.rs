//! `milena topic trim`.

use std::collections::BTreeMap;
use std::io::Write;

use clap::Args;
use milena_client::ClientError;
use milena_client::admin::{Admin, OffsetSpec, PartitionOffsets};
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp};
use serde_json::json;

use crate::connect::{Connect, block_on};
use crate::offsets::{find_offsets, take_offset};
use crate::output::{CliError, format_count, print_failure, write_json};
use crate::table::Table;
use crate::wait_notice::await_replicas;

/// The arguments of `milena topic trim`.
#[derive(Args, Clone, Debug)]
#[command(group(clap::ArgGroup::new("what").required(true)))]
pub struct Trim {
    /// The topic to delete records from.
    name: String,
    /// Trims only this partition.
    #[arg(short, long)]
    partition: Option<i32>,
    /// Deletes the records before this offset.
    #[arg(long, value_name = "OFFSET", group = "what",
        value_parser = clap::value_parser!(i64).range(0..))]
    before: Option<i64>,
    /// Deletes the records before the first one with this timestamp or a later one, in milliseconds
    /// since 1970.
    #[arg(long, value_name = "TIMESTAMP", group = "what")]
    before_time: Option<i64>,
    /// Deletes all records that exist now.
    #[arg(long, group = "what")]
    all: bool,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

/// A partition and its new log start offset.
type TrimmedPartition = (PartitionIndex, Offset);

pub fn run(arguments: &Trim, out: &mut impl Write) -> Result<(), CliError> {
    let (trimmed, ended) = block_on(trim(arguments))?;
    if arguments.json {
        let told: Vec<_> = trimmed
            .iter()
            .map(
                |(partition, offset)| json!({ "partition": partition.0, "first_offset": offset.0 }),
            )
            .collect();
        write_json(&json!({ "name": arguments.name, "partitions": told }), out)?;
        return ended;
    }
    if !trimmed.is_empty() {
        let mut table = Table::new(&[">PARTITION", ">FIRST OFFSET NOW"]);
        for (partition, offset) in trimmed {
            table.row([partition.to_string(), format_count(offset.0)]);
        }
        table.write("", out)?;
    }
    ended
}

/// Trims each partition. A failure is reported and does not stop the others.
async fn trim(arguments: &Trim) -> Result<(Vec<TrimmedPartition>, Result<(), CliError>), CliError> {
    let admin = Admin::new(arguments.connect.client().await?);
    let name = arguments.name.as_str();
    let topic = admin.describe_topic(name).await?;
    let mut partitions: Vec<PartitionIndex> =
        topic.partitions.iter().map(|partition| partition.index).collect();
    if let Some(partition) = arguments.partition.map(PartitionIndex) {
        partitions.retain(|index| *index == partition);
        if partitions.is_empty() {
            let (topic, count) = (name.to_owned(), topic.partitions.len());
            return Err(ClientError::NoSuchPartition { topic, partition, count }.into());
        }
    }
    // The end offsets are looked up first, so that records written later are kept.
    let mut ends = find_offsets(&admin, &topic, &partitions, OffsetSpec::Latest).await?;
    let mut found = match arguments.before_time {
        Some(time) => {
            find_offsets(&admin, &topic, &partitions, OffsetSpec::Time(Timestamp(time))).await?
        }
        None => PartitionOffsets::new(),
    };
    let mut before = BTreeMap::new();
    let mut outcomes = BTreeMap::new();
    for partition in partitions {
        match arguments.before_in(&mut ends, &mut found, partition) {
            Ok(offset) => {
                before.insert(partition, offset);
            }
            Err(error) => {
                outcomes.insert(partition, Err(error));
            }
        }
    }
    let trimming = admin.delete_records_at_leaders(&topic, &before);
    let trimming = await_replicas(&admin, "the replicas to remove records", trimming).await;
    outcomes.extend(trimming.map_err(|error| {
        error.with_left_behind(format!(
            "some records may have been removed: `milena topic describe {name}` shows the first \
             offsets"
        ))
    })?);
    let mut trimmed = Vec::new();
    let mut ended = Ok(());
    for (partition, outcome) in outcomes {
        match outcome {
            Ok(first) => trimmed.push((partition, first)),
            Err(error) => {
                let error = CliError::from(error);
                print_failure(format_args!("partition {partition} was not trimmed: {error}"));
                ended = Err(CliError::PartialFailure);
            }
        }
    }
    Ok((trimmed, ended))
}

impl Trim {
    /// Returns the offset before which to trim a partition, or `None` for all its records. `ends`
    /// holds the end offsets, and `found` the offsets of the first records that are recent enough
    /// to keep.
    fn before_in(
        &self,
        ends: &mut PartitionOffsets,
        found: &mut PartitionOffsets,
        partition: PartitionIndex,
    ) -> Result<Option<Offset>, ClientError> {
        let end = take_offset(ends, partition)?;
        match (self.before, self.before_time) {
            // For a single partition, an offset after its end is an error. For several, each is
            // trimmed up to its own end at most.
            (Some(before), _) if self.partition.is_some() => Ok(Some(Offset(before))),
            (Some(before), _) => Ok(Some(end.min(Offset(before)))),
            (None, Some(_)) => Ok(Some(offset_after_older(take_offset(found, partition)?, end))),
            (None, None) => Ok(None),
        }
    }
}

/// Returns the offset that follows all records older than a time: that of the first newer record,
/// or else the end offset looked up earlier.
fn offset_after_older(found: Offset, end: Offset) -> Offset {
    if found == Offset::NONE { end } else { found }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Even if all records are old, one that is written during the command must survive.
    #[test]
    fn nothing_is_removed_that_was_not_looked_at() {
        assert_eq!(offset_after_older(Offset(3), Offset(9)), Offset(3));
        assert_eq!(offset_after_older(Offset::NONE, Offset(7)), Offset(7));
    }
}
