//! `milena topic skip-damaged`: skips damaged records that no replica has intact, so that consumers
//! and followers can continue.

use std::collections::BTreeSet;
use std::io::Write;
use std::ops::Range;
use std::time::Duration;

use clap::Args;
use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_reports::command::{self, Command};
use milena_reports::health::{DamageReport, UndecidedTransaction, observations};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::confirmation;
use crate::connect::{Connect, block_on};
use crate::output::{CliError, CliResult, write_json};
use crate::table::Table;

/// The flag that replaces the confirmation prompt.
const CONFIRMATION_ARGUMENT: &str = "--i-accept-that-records-are-lost";
/// The timeout for skipping one range, for which each broker copies a segment.
const SKIP_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The arguments of `milena topic skip-damaged`.
#[derive(Args, Clone, Debug)]
pub struct SkipDamaged {
    /// The topic with the damaged records.
    name: String,
    /// The partition with the damaged records.
    #[arg(short, long)]
    partition: i32,
    /// Confirms without prompting.
    #[arg(long)]
    i_accept_that_records_are_lost: bool,
    /// Only shows what would be lost.
    #[arg(long, conflicts_with = "i_accept_that_records_are_lost")]
    dry_run: bool,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

/// The damaged ranges of the partition's replicas.
type Reports = Vec<(NodeId, DamageReport)>;
/// The transactions that at least one replica would abort.
type Undecided = BTreeSet<UndecidedTransaction>;

pub fn run(arguments: &SkipDamaged, out: &mut impl Write) -> CliResult {
    block_on(skip_damaged(arguments, out))
}

async fn skip_damaged(arguments: &SkipDamaged, out: &mut impl Write) -> CliResult {
    let SkipDamaged { name, partition, json, dry_run, .. } = arguments;
    if *json && !dry_run && !arguments.i_accept_that_records_are_lost {
        return Err(CliError::Usage(format!(
            "--json cannot prompt for confirmation: add {CONFIRMATION_ARGUMENT}"
        )));
    }
    let admin = arguments.connect.admin().await?;
    admin.describe_topic(name).await?;
    let found = reports(&admin, arguments).await?;
    let lost = lost_ranges(&found);
    if lost.is_empty() {
        return Err(CliError::Cannot(match found.is_empty() {
            true => format!(
                "no broker reports damage in {name}-{partition}; `milena cluster health` lists \
                 damaged partitions"
            ),
            false => format!("{name}-{partition} is being repaired; see `milena cluster health`"),
        }));
    }
    if *dry_run {
        request_skip(&admin, found[0].0, arguments, &lost[0]).await?;
    }
    let mut unavailable: Vec<i32> =
        found.iter().flat_map(|(_, report)| report.unavailable_replicas.clone()).collect();
    unavailable.sort();
    unavailable.dedup();
    let undecided: Undecided =
        found.iter().flat_map(|(_, it)| &it.undecided_transactions).copied().collect();
    let unconfirmed = unconfirmed_ranges(&found, &lost);
    if !json {
        show(&lost, &unavailable, out)?;
        show_undecided(&undecided, out)?;
        show_unconfirmed(&unconfirmed, out)?;
    }
    if !dry_run {
        if !arguments.i_accept_that_records_are_lost {
            let phrase = format!("lose records of {name}-{partition}");
            confirmation::confirm(&phrase, CONFIRMATION_ARGUMENT, out)?;
        }
        for offsets in &lost {
            skip(&admin, arguments, offsets, &undecided).await?;
        }
    }
    if *json {
        let range =
            |it: &Range<i64>| json!({ "first_offset": it.start, "last_offset": it.end - 1 });
        let result = json!({
            "name": name,
            "partition": partition,
            "lost": lost.iter().map(range).collect::<Vec<_>>(),
            "unavailable_replicas": unavailable,
            "undecided_transactions": undecided,
            "unconfirmed": unconfirmed.iter().map(range).collect::<Vec<_>>(),
            "skipped": !dry_run,
        });
        write_json(&result, out)?;
    } else if !dry_run {
        writeln!(out, "\nConsumers of {name}-{partition} now skip these offsets.")?;
    }
    Ok(())
}

async fn reports(admin: &Admin, arguments: &SkipDamaged) -> CliResult<Reports> {
    let cluster = admin.describe_cluster().await?;
    let observed = observations(admin, &cluster).await;
    if observed.is_empty() {
        return Err(CliError::Cannot(
            "no broker reports its damage; this requires the Describe permission on the cluster"
                .to_owned(),
        ));
    }
    let all = observed.into_iter().flat_map(|(node, observed)| {
        observed.damaged_ranges.into_iter().map(move |report| (node, report))
    });
    Ok(all
        .filter(|(_, it)| it.topic == arguments.name && it.partition == arguments.partition)
        .collect())
}

fn overlaps(report: &DamageReport, offsets: &Range<i64>) -> bool {
    report.start_offset < offsets.end && offsets.start < report.end_offset
}

/// Returns the offset ranges to skip, in order. Of overlapping ranges only the smallest is lost,
/// since the replica that reports it has the remainder of the others.
fn lost_ranges(reports: &Reports) -> Vec<Range<i64>> {
    let mut candidates: Vec<&DamageReport> =
        reports.iter().map(|(_, report)| report).filter(|report| report.has_no_copy).collect();
    candidates.sort_by_key(|report| report.end_offset - report.start_offset);
    let mut lost: Vec<Range<i64>> = Vec::new();
    for report in candidates {
        if !lost.iter().any(|offsets| overlaps(report, offsets)) {
            lost.push(report.start_offset..report.end_offset);
        }
    }
    lost.sort_by_key(|offsets| offsets.start);
    lost
}

/// Returns the offsets that a replica withholds until a lost range is skipped.
fn unconfirmed_ranges(reports: &Reports, lost: &[Range<i64>]) -> Vec<Range<i64>> {
    let skipped = reports.iter().filter(|(_, report)| lost.iter().any(|it| overlaps(report, it)));
    let ranges: BTreeSet<_> = skipped.filter_map(|(_, report)| report.unconfirmed).collect();
    ranges.into_iter().map(|(start, end)| start..end).collect()
}

fn show_unconfirmed(unconfirmed: &[Range<i64>], out: &mut impl Write) -> CliResult {
    for offsets in unconfirmed {
        let (first, last) = (offsets.start, offsets.end - 1);
        writeln!(
            out,
            "\nOffsets {first} to {last} are unconfirmed: their batches are valid, but a producer \
             could have\nforged them inside a lost record. Skipping keeps them, and consumers \
             then get them."
        )?;
    }
    Ok(())
}

fn show(lost: &[Range<i64>], unavailable: &[i32], out: &mut impl Write) -> CliResult {
    let mut table = Table::new(&[">FIRST OFFSET", ">LAST OFFSET"]);
    for offsets in lost {
        table.row([offsets.start.to_string(), (offsets.end - 1).to_string()]);
    }
    table.write("", out)?;
    writeln!(out, "\nNo available replica has these records. Skipping discards them permanently.")?;
    for broker in unavailable {
        writeln!(out, "Broker {broker} is unavailable and may have them: start it if you can.")?;
    }
    Ok(())
}

fn show_undecided(undecided: &Undecided, out: &mut impl Write) -> CliResult {
    if undecided.is_empty() {
        return Ok(());
    }
    let mut table = Table::new(&[">PRODUCER", ">FIRST OFFSET", ">LAST OFFSET"]);
    for it in undecided {
        table.row([it.producer_id, it.first_offset, it.last_offset].map(|it| it.to_string()));
    }
    writeln!(out)?;
    table.write("", out)?;
    writeln!(
        out,
        "\nThe outcome of these transactions is lost too. Skipping aborts them, even if they were \
         committed:\nread_committed consumers will not get these producers' records at these \
         offsets."
    )?;
    Ok(())
}

/// Fails if skipping a range would cost more than the operator has confirmed.
fn check_transactions(report: &DamageReport, confirmed: &Undecided) -> CliResult {
    if report.lacks_marker_offsets {
        return Err(CliError::Cannot(format!(
            "skipping {report} could join two transactions. Abort those that are still open with \
             `milena txn abort`, or delete the records before offset {} with `milena topic trim`",
            report.end_offset
        )));
    }
    if !report.undecided_transactions.iter().all(|it| confirmed.contains(it)) {
        return Err(CliError::Cannot(format!(
            "skipping {report} now aborts further transactions; run the command again to see them"
        )));
    }
    Ok(())
}

/// Makes every replica that lacks the offsets skip them, and waits until all have done so.
async fn skip(
    admin: &Admin,
    arguments: &SkipDamaged,
    lost: &Range<i64>,
    confirmed: &Undecided,
) -> CliResult {
    let deadline = Instant::now() + SKIP_TIMEOUT;
    let mut asked = Vec::new();
    loop {
        let mut left = reports(admin, arguments).await?;
        left.retain(|(_, report)| overlaps(report, lost));
        // The replica that knows the most goes first, so that the others can copy its markers.
        let first = left.iter().min_by_key(|(node, it)| {
            (it.end_offset - it.start_offset, it.undecided_transactions.len(), *node)
        });
        let Some((node, report)) = first else { return Ok(()) };
        if Instant::now() >= deadline {
            return Err(CliError::Cannot(format!(
                "broker {node} has not skipped {report} yet: {}. See `milena cluster health`",
                report.obstacle
            )));
        }
        let range =
            (*node, report.start_offset..report.end_offset, report.undecided_transactions.clone());
        if report.has_no_copy && !asked.contains(&range) {
            check_transactions(report, confirmed)?;
            request_skip(admin, *node, arguments, lost).await?;
            asked.push(range);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// In a dry run, the broker only authorizes the request.
async fn request_skip(
    admin: &Admin,
    node: NodeId,
    SkipDamaged { name, partition, dry_run, .. }: &SkipDamaged,
    lost: &Range<i64>,
) -> CliResult {
    let (topic, offsets) = (name.clone(), lost.clone());
    let skip = command::SkipDamaged { broker: node.0, topic, partition: *partition, offsets };
    let sent = match dry_run {
        true => command::validate(admin, Command::SkipDamaged(skip)).await,
        false => command::execute(admin, &Command::SkipDamaged(skip)).await.map(drop),
    };
    let code = match sent {
        Err(ClientError::Refused { refused, .. }) => refused.code,
        sent => sent.map(|()| ErrorCode::NONE)?,
    };
    match code {
        // The range was repaired since it was reported.
        ErrorCode::NONE | ErrorCode::INVALID_REQUEST => Ok(()),
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => Err(CliError::Cannot(format!(
            "you are not authorized to delete records of {name}; an administrator can allow it \
             with `milena acl add USER delete --topic {name}`"
        ))),
        code => Err(CliError::Cannot(format!("broker {node} rejects the request: {code}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_smallest_of_overlapping_ranges_is_lost() {
        let report = |node, start_offset, end_offset, has_no_copy| {
            let report =
                DamageReport { start_offset, end_offset, has_no_copy, ..Default::default() };
            (NodeId(node), report)
        };
        let reports = vec![
            report(1, 50, 900, true),
            report(2, 50, 60, true),
            report(2, 5, 6, true),
            report(3, 950, 960, false),
        ];
        assert_eq!(lost_ranges(&reports), [5..6, 50..60]);
    }
}
