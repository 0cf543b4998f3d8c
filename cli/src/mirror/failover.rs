//! `milena mirror failover`.

use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use milena_admin::mirror::failover::{FailoverReport, accepted_lag, fail_over};
use milena_admin::mirror::read;
use milena_admin::mirror::status::{LinkStatus, MirrorState};
use milena_admin::mirror::torn::AbortedTransaction;
use milena_client::admin::Admin;
use milena_reports::format::duration::format_duration;

use super::arguments::{LinkTarget, TopicSelection};
use super::display::{failover_loss, losses, some_names, warn, warn_of_coverage, write_section};
use crate::confirmation::Confirmation;
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, counted, write_json};
use crate::wait_notice::await_step;

/// The arguments of `milena mirror failover`.
#[derive(Args, Clone, Debug)]
pub struct Failover {
    #[command(flatten)]
    selection: TopicSelection,
    /// Fails over although a truncation or a reversal has not set the groups back. They can then
    /// skip records, unless you move them with `milena group seek`.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    link: LinkTarget,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub fn run(arguments: &Failover, out: &mut impl Write) -> CliResult {
    let Failover { selection, force, link, confirmation } = arguments;
    let report = link.connect.run(async |admin| {
        if confirmation.is_needed() {
            confirm_loss(&admin, arguments).await?;
        }
        let switch =
            await_controller(&admin, fail_over(&admin, &link.name, &selection.topics, *force));
        await_step("waiting for the leaders and their transactions", switch).await
    })?;
    Ok(if link.json { write_json(&report, out) } else { write_report(&report, out) }?)
}

/// Asks the user, and fails if the loss has outgrown the question by the time of the reply.
async fn confirm_loss(admin: &Admin, arguments: &Failover) -> CliResult {
    let Failover { selection, link, confirmation, .. } = arguments;
    let read_status = || read::link_status(admin, &link.name, &selection.topics);
    let subject = selection.describe(&link.name);
    let status = match read_status().await {
        Ok(status) => status,
        Err(error) => {
            warn(&format!("what a failover loses is unknown: {error}"));
            return confirmation.confirm(&link.connect, &format!("Fail over {subject}"));
        }
    };
    warn_of_loss(&status);
    let limit = accepted_lag(&status.lag);
    let records = counted(usize::try_from(limit).unwrap_or(0), "record");
    let question = format!("Accept a known lag of up to {records}, and fail over {subject}");
    confirmation.confirm(&link.connect, &question)?;
    let change = match read_status().await.map(|it| it.lag) {
        Ok(lag) if lag.records <= limit && lag.is_lower_bound == status.lag.is_lower_bound => {
            return Ok(());
        }
        Ok(lag) => format!("a failover now loses {}", failover_loss(&lag)),
        Err(error) => format!("what a failover loses is now unknown: {error}"),
    };
    Err(CliError::Cannot(format!(
        "nothing was changed, because {change}; run the command again, or add --yes to accept any \
         loss"
    )))
}

fn warn_of_loss(status: &LinkStatus) {
    if status.topics.iter().any(|topic| topic.switch.is_none()) {
        warn(&format!("a failover loses {}", failover_loss(&status.lag)));
    }
    warn_of_coverage(status);
    if let Some(warning) = status.truncation_warning() {
        warn(&warning);
    }
    if status.state == MirrorState::Mirroring && !status.lag.is_lower_bound {
        warn("the source responds, so `milena mirror promote` can switch without a loss");
    }
}

fn write_report(report: &FailoverReport, out: &mut impl Write) -> io::Result<()> {
    let count = if report.is_changed { report.switched_topics.len() } else { report.topics.len() };
    let (name, topics) = (&report.link, counted(count, "topic"));
    let elapsed = format_duration(Duration::from_millis(report.elapsed_ms));
    match report.is_changed {
        true => writeln!(out, "failed over {topics} of link {name} in {elapsed}")?,
        false => writeln!(out, "writable already, so there is nothing to do: {topics} of {name}")?,
    }
    write_section("Only at the source", losses(&report.topics), out)?;
    let describe = |it: &AbortedTransaction| it.describe(some_names);
    let transactions = report.aborted_transactions.iter();
    let torn = transactions.clone().filter(|it| it.is_torn()).map(describe);
    write_section("Torn transactions, which consumers see in part", torn, out)?;
    let whole = transactions.filter(|it| !it.is_torn()).map(describe);
    write_section("Aborted transactions", whole, out)?;
    write_section("Warnings", report.warnings.iter().cloned(), out)?;
    if !report.is_changed {
        return Ok(());
    }
    writeln!(
        out,
        "\nPoint the producers and consumers at this cluster. The source is not fenced."
    )?;
    writeln!(
        out,
        "If it runs Milena, `milena mirror reverse {name} --from HOST:PORT` there makes it follow \
         this\ncluster, and keeps its other records for export."
    )
}
