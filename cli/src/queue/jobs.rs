//! `milena queue retry`, `skip` and `purge`.

use std::io::Write;

use clap::Args;
use milena_admin::queues::{JobSelection, alter_jobs, held_back, preview_purge, purge_before};
use milena_client::admin::Admin;
use milena_reports::command::JobAction;
use serde_json::json;

use crate::confirmation::Confirmation;
use crate::connect::Connect;
use crate::output::{CliError, CliResult, counted, print_stderr, write_json};

/// The arguments of `milena queue retry` and `milena queue skip`.
#[derive(Args, Clone, Debug)]
pub struct OneJob {
    /// The job's offset, as `milena group describe` shows it for a blocked key.
    #[arg(short, long, value_parser = clap::value_parser!(i64).range(0..))]
    pub offset: i64,
    #[command(flatten)]
    pub jobs: Jobs,
}

/// The arguments of `milena queue purge`.
#[derive(Args, Clone, Debug)]
pub struct Jobs {
    /// The name of the queue's topic.
    name: String,
    /// The share group of the workers; the queue's name if not set.
    #[arg(long)]
    group: Option<String>,
    /// Only this partition. One job needs it if the topic has several.
    #[arg(short, long)]
    partition: Option<i32>,
    /// Checks and counts the jobs without changing them.
    #[arg(long)]
    dry_run: bool,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    confirmation: Confirmation,
}

async fn warn_of_transactions(admin: &Admin, selection: JobSelection<'_>) -> CliResult {
    let topic = admin.describe_topic(selection.topic).await?;
    let indexes = topic.partitions.iter().map(|it| it.index);
    let indexes = indexes.filter(|index| selection.partition.is_none_or(|it| it == index.0));
    let partitions: Vec<_> = indexes.map(|index| (selection.topic.to_owned(), index)).collect();
    for (topic, index) in held_back(admin, &partitions).await? {
        print_stderr(format_args!(
            "{topic}-{index} has an open transaction: its jobs and all later ones may stay in the \
             queue; purge again once it has ended"
        ));
    }
    Ok(())
}

pub fn run(arguments: &Jobs, action: JobAction, out: &mut impl Write) -> CliResult {
    let (topic, group) = (&arguments.name, arguments.group.as_ref().unwrap_or(&arguments.name));
    let Jobs { partition, dry_run, .. } = *arguments;
    let asks = !dry_run && arguments.confirmation.is_needed();
    let identify = async |admin: Admin| Ok(admin.describe_topic(topic).await?.id);
    let topic_id = if asks { Some(arguments.connect.run(identify)?) } else { None };
    let selection = JobSelection { group, topic, topic_id, partition, action };
    let format_jobs = |jobs: i64| counted(usize::try_from(jobs).unwrap_or(0), "job");
    let mut ends = None;
    let (done, dropped) = match action {
        JobAction::Retry(_) => ("retried", None),
        JobAction::Skip(offset) => ("skipped", Some(format!("the job at offset {offset}"))),
        _ if asks => {
            let (offsets, jobs) = arguments.connect.run(async |admin| {
                let (ends, _) = preview_purge(&admin, selection).await?;
                // This also fails for a leader that would reject the purge after others.
                let jobs = purge_before(&admin, selection, &ends, true).await?;
                Ok((ends, jobs))
            })?;
            ends = Some((offsets, jobs));
            ("purged", Some(format!("up to {}", format_jobs(jobs))))
        }
        _ => ("purged", None),
    };
    if action == JobAction::Purge {
        arguments.connect.run(async |admin| warn_of_transactions(&admin, selection).await)?;
    }
    if let Some(dropped) = dropped.filter(|_| asks) {
        let place = partition.map_or(topic.clone(), |index| format!("{topic}-{index}"));
        let question = format!("Drop {dropped} of group {group} in {place}");
        arguments.confirmation.confirm(&arguments.connect, &question)?;
    }
    let jobs = arguments.connect.run(async |admin| match &ends {
        // The jobs that have arrived since the question stay.
        Some((ends, stated)) => {
            // A reset makes finished jobs unfinished again.
            if purge_before(&admin, selection, ends, true).await? > *stated {
                let message = "nothing was changed, because there are more jobs than in the \
                               question; run the command again";
                return Err(CliError::Cannot(message.to_owned()));
            }
            Ok(purge_before(&admin, selection, ends, false).await?)
        }
        None => Ok(alter_jobs(&admin, selection, dry_run).await?),
    })?;
    if arguments.json {
        let result = json!({ "topic": topic, "group": group, "jobs": jobs, "dry_run": dry_run });
        return Ok(write_json(&result, out)?);
    }
    let jobs = format_jobs(jobs);
    match dry_run {
        true => writeln!(out, "{jobs} would be {done}; nothing was changed")?,
        false => writeln!(out, "{jobs} {done}")?,
    }
    Ok(())
}
