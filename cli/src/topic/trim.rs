//! `milena topic trim`.

use std::io::Write;

use clap::Args;
use milena_admin::offsets::trim::TrimPlan;
use milena_admin::offsets::{Position, trim};
use milena_admin::undo::undo_of;
use milena_client::admin::Admin;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp};
use milena_reports::format::timestamp;
use milena_reports::undo::Undo;
use serde_json::json;

use super::restore::print_undo;
use crate::confirmation::Confirmation;
use crate::connect::{Connect, block_on};
use crate::output::{CliError, CliResult, format_count, print_failure, write_json};
use crate::table::Table;
use crate::time::{instant, now};
use crate::wait_notice::await_replicas;

/// A response to DeleteRecords has no message that would tell the causes apart.
const POLICY_HINT: &str = "; the topic is a mirror or read-only, which `milena mirror list` shows, \
                           or its cleanup.policy lacks delete";

const UPLOAD_HINT: &str = "; records must be in the bucket first, which `milena tier flush` \
                           checks, unless the topic has milena.undo.ms=0";

/// The arguments of `milena topic trim`.
#[derive(Args, Clone, Debug)]
#[command(group(clap::ArgGroup::new("what").required(true)))]
pub struct Trim {
    /// The topic to delete records from.
    name: String,
    /// Trims only this partition.
    #[arg(short, long)]
    partition: Option<i32>,
    /// Deletes the records before this offset. Fails if a partition with records ends before it.
    #[arg(long, value_name = "OFFSET", group = "what",
        value_parser = clap::value_parser!(i64).range(0..))]
    before: Option<i64>,
    /// Deletes the records before the first one with this timestamp or a later one:
    /// 2026-02-05T19:14:42Z, 2026-02-05, a duration before now such as 7d, or milliseconds.
    #[arg(long, value_name = "TIME", group = "what", value_parser = cutoff)]
    before_time: Option<Timestamp>,
    /// Deletes all records that exist now.
    #[arg(long, group = "what")]
    all: bool,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// Like [`instant`], but accepts negative milliseconds too: no record is older than those.
fn cutoff(text: &str) -> Result<Timestamp, String> {
    let negative = text.parse::<i64>().ok().filter(|millis| *millis < 0);
    let time = negative.map_or_else(|| instant(text), |millis| Ok(Timestamp(millis)))?;
    trim::check_time(time, now()).map_err(|why| format!("{why}; use --all for that"))?;
    Ok(time)
}

impl Trim {
    fn position(&self) -> Position {
        match (self.before, self.before_time) {
            (Some(offset), _) => Position::Offset(Offset(offset)),
            (None, Some(time)) => Position::Timestamp(time),
            (None, None) => Position::Latest,
        }
    }

    fn question(&self) -> String {
        let records = match (self.before, self.before_time) {
            (Some(offset), _) => format!("the records before offset {offset}"),
            (None, Some(time)) => {
                let time = timestamp::write(time).unwrap_or_else(|| time.to_string());
                format!("the records before {time}")
            }
            (None, None) => "all records".to_owned(),
        };
        let partition = self.partition.map(|index| format!("partition {index} of "));
        format!("Delete {records} from {}topic {}", partition.unwrap_or_default(), self.name)
    }
}

/// A partition and its new log start offset.
type TrimmedPartition = (PartitionIndex, Offset);

pub fn run(arguments: &Trim, out: &mut impl Write) -> CliResult {
    let (undo, (trimmed, ended)) = block_on(async {
        let admin = arguments.connect.admin().await?;
        // Before the question, so that the records that arrive while it is open stay.
        let partition = arguments.partition.map(PartitionIndex);
        let plan = trim::plan(&admin, &arguments.name, partition, arguments.position()).await?;
        let undo = undo_of(&admin, &arguments.name).await.map(|report| report.removal);
        let notice = undo.as_ref().map(|undo| format!("The trim {}.\n", undo.predicate()));
        let question = notice.unwrap_or_default() + &arguments.question();
        arguments.confirmation.confirm(&arguments.connect, &question)?;
        let is_kept = undo.as_ref().and_then(Undo::within_ms).is_some();
        Ok((undo, trim(&admin, &arguments.name, plan, is_kept).await?))
    })?;
    if arguments.json {
        let told: Vec<_> = trimmed
            .iter()
            .map(
                |(partition, offset)| json!({ "partition": partition.0, "first_offset": offset.0 }),
            )
            .collect();
        let mut result = json!({ "name": arguments.name, "partitions": told });
        if let Some(undo_ms) = undo.as_ref().and_then(Undo::within_ms) {
            result["undo_ms"] = undo_ms.into();
        }
        write_json(&result, out)?;
        return ended;
    }
    if !trimmed.is_empty() {
        let mut table = Table::new(&[">PARTITION", ">FIRST OFFSET NOW"]);
        for (partition, offset) in trimmed {
            table.row([partition.to_string(), format_count(offset.0)]);
        }
        table.write("", out)?;
        if let Some(undo) = undo {
            print_undo(&undo, &format!("milena topic restore {0} --as {0}-old", arguments.name));
        }
    }
    ended
}

/// Trims each partition. A failure is reported and does not stop the others.
async fn trim(
    admin: &Admin,
    name: &str,
    plan: TrimPlan,
    is_kept: bool,
) -> CliResult<(Vec<TrimmedPartition>, CliResult)> {
    let trimming = trim::apply(admin, name, plan);
    let trimming = await_replicas(admin, "the replicas to remove records", trimming).await;
    let outcomes = trimming.map_err(|error| {
        error.with_left_behind(format!(
            "some records may have been removed: `milena topic describe {name}` shows the first \
             offsets"
        ))
    })??;
    let mut trimmed = Vec::new();
    let mut ended = Ok(());
    for (partition, outcome) in outcomes {
        match outcome {
            Ok(first) => trimmed.push((partition, first)),
            Err(error) => {
                let hint = match error.code() {
                    Some(ErrorCode::POLICY_VIOLATION) => POLICY_HINT,
                    Some(ErrorCode::REQUEST_TIMED_OUT) if is_kept => UPLOAD_HINT,
                    _ => "",
                };
                let error = CliError::from(error);
                print_failure(format_args!("partition {partition} was not trimmed: {error}{hint}"));
                ended = Err(CliError::PartialFailure);
            }
        }
    }
    Ok((trimmed, ended))
}
