//! `milena topic consume`.

use std::collections::BTreeMap;
use std::io::{IsTerminal as _, Write};
use std::time::Duration;

use clap::Args;
use milena_client::ClientError;
use milena_client::consumer::{Consumer, ConsumerOptions, Isolation, Key, Reset, Start};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp};
use milena_reports::format::timestamp;

use super::filter::RecordFilter;
use super::format::RecordFormat;
use super::group_reader::{self, GroupReadOptions};
use super::last_records;
use super::position::ConsumePosition;
use super::record_style::RecordStyle;
use super::schema_source::SchemaSource;
use super::schemas::RecordDecoder;
use super::share_reader::{self, ShareReadOptions};
use super::transaction_marks::{TransactionMarks, warn_of_open_transaction};
use crate::connect::{Connect, block_on};
use crate::output::{CliError, CliResult, print_failure, print_stderr};
use crate::schema::transport::RegistryOption;

/// How long one poll waits for records.
const POLL: Duration = Duration::from_millis(500);

/// The arguments of `milena topic consume`.
#[derive(Args, Clone, Debug)]
pub struct Consume {
    /// The topics to consume.
    #[arg(required = true)]
    names: Vec<String>,
    /// Consumes only these partitions.
    #[arg(short, long)]
    partition: Vec<i32>,
    /// Where to start: beginning, end, OFFSET, -COUNT before the end, s@TIME. Where to stop:
    /// e@TIME. A time is 2026-02-05T19:14:42Z, 2026-02-05, a duration before now such as 2h, or
    /// milliseconds since 1970.
    #[arg(
        short,
        long,
        value_name = "POSITION",
        default_value = "beginning",
        allow_hyphen_values = true
    )]
    offset: Vec<ConsumePosition>,
    /// Consumes as a member of this consumer group: shares the partitions with other members,
    /// starts at the committed offsets and commits the records that were printed, or that the next
    /// program in a pipe has taken. --offset beginning or end applies to partitions without a
    /// committed offset.
    #[arg(short, long, conflicts_with = "partition")]
    group: Option<String>,
    /// Consumes from this share group, which delivers each record to one member, and accepts each
    /// record that was printed, or that the next program in a pipe has taken. The group's
    /// settings determine where it starts.
    #[arg(
        long,
        value_name = "GROUP",
        conflicts_with_all = ["partition", "group", "offset", "committed", "uncommitted"]
    )]
    share: Option<String>,
    #[command(flatten)]
    filter: RecordFilter,
    /// Exits at the end of the log instead of waiting for more records.
    #[arg(short, long)]
    exit: bool,
    /// Exits after this many records.
    #[arg(short, long)]
    count: Option<u64>,
    /// The output format of a record: %s value, %k key, %t topic, %p partition, %o offset, %T
    /// timestamp, %h headers, %S and %K lengths; \n, \t, \xHH.
    #[arg(short, long, default_value = "%s\\n")]
    format: RecordFormat,
    /// Prints NULL for keys and values that are null.
    #[arg(short = 'Z', long)]
    null: bool,
    /// Prints this text for keys and values that are null.
    #[arg(long, value_name = "TEXT", conflicts_with = "null")]
    null_text: Option<String>,
    /// Skips aborted records and waits for open transactions (read_committed). This is the default.
    #[arg(long)]
    committed: bool,
    /// Also prints the records of aborted and open transactions (read_uncommitted). With --json,
    /// the field "transaction" marks them.
    #[arg(long, conflicts_with = "committed")]
    uncommitted: bool,
    /// Prints one line of JSON for each record, which `topic produce --input json` reads.
    #[arg(long)]
    json: bool,
    /// Decodes keys and values that reference a schema, and prints them as JSON.
    /// Without a schema registry, the schemas are read from the topic _schemas.
    #[arg(long)]
    decode: bool,
    /// The registry context of the schema ids, such as .eu, or . for the default context. It is
    /// needed only if several contexts use an id.
    #[arg(long, value_name = "CONTEXT", requires = "decode")]
    schema_context: Option<String>,
    #[command(flatten)]
    registry: RegistryOption,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &Consume, out: &mut impl Write) -> CliResult {
    // Buffered, because records arrive in large batches.
    let mut out = std::io::BufWriter::new(out);
    block_on(consume(arguments, &mut out))?;
    Ok(out.flush()?)
}

async fn consume(arguments: &Consume, out: &mut impl Write) -> CliResult {
    let client = arguments.connect.client().await?;
    let (start, until) = positions(&arguments.offset);
    let mut manner = RecordStyle {
        format: arguments.format.clone(),
        null: arguments.null_text.clone().or(arguments.null.then(|| "NULL".to_owned())),
        json: arguments.json,
        is_terminal: std::io::stdout().is_terminal(),
        decoder: match arguments.decode {
            true => {
                let source = SchemaSource::new(&client, &arguments.registry, &arguments.connect)?;
                Some(RecordDecoder::new(source).in_context(arguments.schema_context.as_deref()))
            }
            false => None,
        },
        reported_marks: Vec::new(),
    };
    let isolation =
        if arguments.uncommitted { Isolation::ReadUncommitted } else { Isolation::ReadCommitted };
    // Whoever has chosen a level expects where it ends.
    let warns = !arguments.committed && !arguments.uncommitted;
    if let Some(group) = &arguments.share {
        let reading = ShareReadOptions {
            group: group.clone(),
            topics: arguments.names.clone(),
            exits: arguments.exit,
            count: arguments.count,
        };
        return share_reader::read(&client, reading, &mut manner, out).await;
    }
    if let Some(group) = &arguments.group {
        let membership = GroupReadOptions {
            group: group.clone(),
            topics: arguments.names.clone(),
            isolation,
            reset: reset(start, until)?,
            exits: arguments.exit,
            has_timeout: arguments.connect.limit().is_some(),
            warns,
            count: arguments.count.unwrap_or(u64::MAX),
        };
        return group_reader::read(&client, membership, &mut manner, out).await;
    }
    let options =
        ConsumerOptions { isolation, reset: Reset::Fail, max_wait: POLL, ..Default::default() };
    let mut consumer = Consumer::new(&client, options);
    let mut keys: Vec<Key> = Vec::new();
    for name in &arguments.names {
        let topic = client.topic(name, false).await?;
        for partition in &topic.partitions {
            let is_wanted =
                arguments.partition.is_empty() || arguments.partition.contains(&partition.index.0);
            if is_wanted {
                keys.push((topic.name.clone(), partition.index));
            }
        }
        missing_partition(arguments, name, topic.partitions.len())?;
    }
    let starts = match start {
        Start::BeforeEnd(count @ 1..) => {
            last_records::find(&client, &keys, count, isolation).await?
        }
        _ => BTreeMap::new(),
    };
    let mut stops: BTreeMap<Key, Offset> = BTreeMap::new();
    for (topic, partition) in &keys {
        if let Some(until) = until
            && let Some(stop) = consumer.offset_at(topic, *partition, until).await?
        {
            stops.insert((topic.clone(), *partition), stop);
        }
        let found = starts.get(&(topic.clone(), *partition));
        consumer.assign(topic.clone(), *partition, found.copied().unwrap_or(start));
    }
    let ends = arguments.exit || until.is_some();
    let mut left = arguments.count.unwrap_or(u64::MAX);
    let mut may_advise_decoding = !arguments.decode;
    let transactions = TransactionMarks::new(&client, isolation);
    while left > 0 {
        let records = match consumer.poll(POLL).await {
            // The other partitions continue, and this one resumes when it has a leader again.
            Err(error @ ClientError::GaveUp { .. }) if !ends => {
                print_failure(format_args!("{error}; still waiting"));
                continue;
            }
            polled => polled.map_err(|error| explain_start(error, start))?,
        };
        let marks = transactions.of(&records, |record| consumer.is_transactional(record)).await;
        for (record, mark) in records.iter().zip(marks) {
            let key = (record.topic.clone(), record.partition);
            if stops.get(&key).is_some_and(|stop| record.offset >= *stop) {
                consumer.unassign(&key.0, key.1);
                continue;
            }
            if !arguments.filter.matches(record) {
                continue;
            }
            let decoded = manner.decode(record).await?;
            let value = decoded.value.as_deref().map(str::as_bytes).or(record.value.as_deref());
            if !arguments.filter.matches_value(value) {
                // The id of a schema follows a zero byte.
                let has_schema = value.is_some_and(|value| matches!(value, [0, _, _, _, _, ..]));
                if has_schema && std::mem::take(&mut may_advise_decoding) {
                    print_stderr("warning: --where skips values with a schema; add --decode");
                }
                continue;
            }
            manner.write_decoded(record, decoded, mark, out)?;
            left -= 1;
            if left == 0 {
                break;
            }
        }
        out.flush()?;
        // Partitions that have reached their end time are dropped.
        for ((topic, partition), stop) in &stops {
            if consumer.position(topic, *partition).is_some_and(|position| position >= *stop) {
                consumer.unassign(topic, *partition);
            }
        }
        if ends && consumer.confirm_end().await? {
            for (topic, partition) in keys.iter().filter(|_| warns) {
                warn_of_open_transaction(topic, *partition, consumer.ends(topic, *partition));
            }
            break;
        }
        match consumer.take_stall() {
            Some(error) if ends && arguments.connect.limit().is_some() => return Err(error.into()),
            Some(error) => print_failure(format_args!("{error}; still waiting")),
            None => {}
        }
    }
    Ok(())
}

/// Adds a hint to the error for a start offset that is probably a time.
fn explain_start(error: ClientError, start: Start) -> CliError {
    if let (Some(ErrorCode::OFFSET_OUT_OF_RANGE), Start::Offset(offset)) = (error.code(), start)
        && let Some(time) = timestamp::resembled_by(offset.0)
    {
        return CliError::Cannot(format!(
            "{error}; offset {offset} looks like a time, so use --offset s@{time} to start there"
        ));
    }
    error.into()
}

/// Returns the start position and the end time from the `-o` arguments.
fn positions(given: &[ConsumePosition]) -> (Start, Option<Timestamp>) {
    let from = given.iter().rev().find_map(|position| match position {
        ConsumePosition::From(start) => Some(*start),
        ConsumePosition::Until(_) => None,
    });
    let until = given.iter().rev().find_map(|position| match position {
        ConsumePosition::Until(time) => Some(*time),
        ConsumePosition::From(_) => None,
    });
    (from.unwrap_or(Start::Beginning), until)
}

/// Returns a group member's reset policy for partitions without a committed offset.
fn reset(start: Start, until: Option<Timestamp>) -> CliResult<Reset> {
    match (start, until) {
        (Start::Beginning, None) => Ok(Reset::Beginning),
        (Start::End, None) => Ok(Reset::End),
        _ => Err(CliError::Usage(
            "a group member starts at the committed offset, or else at --offset beginning or end; \
             reset the group's offsets with `milena group seek`"
                .to_owned(),
        )),
    }
}

fn missing_partition(arguments: &Consume, name: &str, count: usize) -> CliResult {
    let is_missing =
        |partition: &&i32| usize::try_from(**partition).map_or(true, |index| index >= count);
    match arguments.partition.iter().find(is_missing) {
        Some(partition) => Err(CliError::Client(ClientError::NoSuchPartition {
            topic: name.to_owned(),
            partition: PartitionIndex(*partition),
            count,
        })),
        None => Ok(()),
    }
}
