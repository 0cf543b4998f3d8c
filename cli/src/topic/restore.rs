//! `milena topic restore`.

use std::io::Write;
use std::time::{Duration, Instant};

use clap::Args;
use milena_admin::undo::{self, GroupChoice, GroupOutcome, RestorePlan};
use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_cluster::tier::RestoreRequest;
use milena_protocol::ids::Timestamp;
use milena_reports::format::size::format_bytes;
use milena_reports::undo::{RestorePreview, RestoreProgress, RestoreSubject, Undo};
use serde_json::{Value, json};

use super::failure::print_topic_failure;
use crate::connect::Connect;
use crate::outage::await_controller;
use crate::output::{
    CliError, CliResult, counted, format_count, print_failure, print_stderr, write_json,
};
use crate::table::Table;
use crate::time::instant;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);
/// How long a copy may fail without progress before the command stops waiting.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(30);

/// The arguments of `milena topic restore`.
#[derive(Args, Clone, Debug)]
pub struct Restore {
    /// The topic that was deleted, or from which records were removed.
    name: String,
    /// Restores a copy with this name, and leaves the topic as it is.
    #[arg(long = "as", value_name = "NAME")]
    target: Option<String>,
    /// Restores only the records before this time, with the offsets that groups had then:
    /// 2026-02-05T19:14:42Z, a duration before now such as 2h, or milliseconds.
    #[arg(long, value_name = "TIME", value_parser = instant)]
    until: Option<Timestamp>,
    /// Its id, if several topics have had this name; `milena tier status` lists the deleted ones.
    #[arg(long)]
    id: Option<String>,
    /// Sets the offsets of only this group, and overwrites those that it has in the restored topic.
    #[arg(long = "group", value_name = "GROUP")]
    groups: Vec<String>,
    /// Sets the offsets of no group.
    #[arg(long, conflicts_with = "groups")]
    no_groups: bool,
    /// Shows the offsets that would be restored, and changes nothing.
    #[arg(long)]
    dry_run: bool,
    /// Continues a restore: waits for its copy, and sets the offsets of groups that have none.
    #[arg(long)]
    resume: bool,
    /// Stops a running restore, and deletes what it has copied.
    #[arg(long, conflicts_with_all = ["resume", "dry_run"])]
    cancel: bool,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

impl Restore {
    fn target(&self) -> &str {
        self.target.as_deref().unwrap_or(&self.name)
    }

    fn subject(&self) -> RestoreSubject {
        if self.resume {
            return RestoreSubject::Begun(self.target().to_owned());
        }
        RestoreSubject::New(RestoreRequest {
            name: self.name.clone(),
            id: self.id.clone().unwrap_or_default(),
            target: self.target().to_owned(),
            until_ms: self.until.map(|until| until.0),
        })
    }

    fn choice(&self) -> GroupChoice {
        match self.no_groups || !self.groups.is_empty() {
            true => GroupChoice::Only(self.groups.clone()),
            false => GroupChoice::All,
        }
    }
}

/// The restored topic, as far as the caller may know it.
#[derive(Default)]
struct RestoredTopic {
    id: Option<String>,
    partitions: Option<usize>,
}

pub fn run(arguments: &Restore, out: &mut impl Write) -> CliResult {
    let target = arguments.target();
    if arguments.cancel {
        arguments
            .connect
            .run(async |admin| await_controller(&admin, undo::cancel(&admin, target)).await)?;
        return Ok(match arguments.json {
            true => write_json(&json!({ "name": target, "cancelled": true }), out),
            false => writeln!(out, "restore to {target} cancelled"),
        }?);
    }
    let (plan, topic) = arguments.connect.run(async |admin| {
        let mut plan = RestorePlan::new(&admin, arguments.subject(), &arguments.choice()).await?;
        if arguments.dry_run && plan.preview.is_none() {
            let needs =
                "a dry run needs the bucket, Alter on the cluster and Describe on the topic";
            return Err(CliError::Cannot(needs.to_owned()));
        }
        for warning in plan.warnings() {
            print_stderr(format_args!("warning: {warning}"));
        }
        let partitions = plan.preview.as_ref().map(|preview| preview.partitions.len());
        let mut topic = RestoredTopic { id: None, partitions };
        if arguments.dry_run {
            await_controller(&admin, plan.validate(&admin)).await?;
        } else {
            restore(&admin, &plan, &mut topic).await?;
            plan.restore_groups(&admin).await;
        }
        Ok((plan, topic))
    })?;
    if arguments.json {
        write_json(&to_json(&plan, &topic, arguments.dry_run), out)?;
    } else {
        write_text(&plan, &topic, arguments.dry_run, out)?;
    }
    if arguments.no_groups { Ok(()) } else { report_groups(&plan) }
}

async fn restore(admin: &Admin, plan: &RestorePlan, topic: &mut RestoredTopic) -> CliResult {
    let target = &plan.target;
    match await_controller(admin, plan.begin(admin)).await {
        Err(CliError::Client(ClientError::Refused { refused, .. })) => {
            print_topic_failure(target, &refused);
            return Err(CliError::PartialFailure);
        }
        Err(error) => return Err(error),
        Ok(None) => {}
        Ok(Some(response)) => {
            topic.id = Some(response.topic_id.to_string());
            // The count needs the DescribeConfigs permission.
            topic.partitions = topic.partitions.or(usize::try_from(response.num_partitions).ok());
        }
    }
    let Some(preview) = plan.preview.as_ref().filter(|it| it.is_copy) else { return Ok(()) };
    let next_steps =
        format!("`milena topic restore {target} --resume` continues, --cancel stops it");
    let (mut shown_at, mut is_announced) = (Instant::now(), false);
    let mut report = |progress: &RestoreProgress| {
        if shown_at.elapsed() >= PROGRESS_INTERVAL {
            shown_at = Instant::now();
            if !std::mem::replace(&mut is_announced, true) {
                print_stderr(format_args!(
                    "the cluster copies the records; if you quit, {next_steps}"
                ));
            }
            let [copied, total] = [progress.copied_bytes, preview.bytes()].map(size);
            match &progress.failure {
                None => print_stderr(format_args!("copied {copied} of at most {total}")),
                Some(failure) => print_stderr(format_args!("retrying: {failure}")),
            }
        }
    };
    let mut earlier: Option<RestoreProgress> = None;
    loop {
        let progress = plan.wait(admin, topic.id.clone(), FAILURE_TIMEOUT, &mut report).await?;
        if !progress.is_pending {
            topic.id = Some(progress.id);
            return Ok(());
        }
        if let Some(failure) =
            progress.failure.as_ref().filter(|_| earlier.as_ref() == Some(&progress))
        {
            return Err(CliError::Cannot(format!(
                "the restore to {target} fails: {failure}\n        the cluster retries; \
                 {next_steps}"
            )));
        }
        earlier = Some(progress);
    }
}

fn size(bytes: u64) -> String {
    format_bytes(bytes.try_into().unwrap_or(i64::MAX))
}

fn to_json(plan: &RestorePlan, topic: &RestoredTopic, is_dry_run: bool) -> Value {
    let preview = plan.preview.as_ref();
    let groups = plan.groups.iter().map(|(group, outcome)| {
        let offsets = preview.and_then(|it| it.groups.get(group)).map(|it| &it.offsets);
        json!({ "group": group, "outcome": outcome.name(), "offsets": offsets })
    });
    json!({
        "name": plan.target,
        "id": topic.id,
        "partitions": topic.partitions.map_or(-1, |count| count as i64),
        "dry_run": is_dry_run,
        "source_id": preview.map(|it| &it.source_id),
        "offsets": preview.map(|it| &it.partitions),
        "groups": Vec::from_iter(groups),
        "warnings": plan.warnings(),
    })
}

fn write_text(
    plan: &RestorePlan,
    topic: &RestoredTopic,
    is_dry_run: bool,
    out: &mut impl Write,
) -> CliResult {
    let verb = if is_dry_run { "would be restored" } else { "restored" };
    let count = topic.partitions.map(|count| format!(": {}", counted(count, "partition")));
    writeln!(out, "{} {verb}{}", plan.target, count.unwrap_or_default())?;
    let Some(preview) = &plan.preview else { return Ok(()) };
    if is_dry_run || preview.is_copy {
        write_partitions(preview, out)?;
    }
    if !plan.groups.is_empty() {
        let mut table = Table::new(&["GROUP", "OFFSETS", ">LAG"]);
        for (group, outcome) in &plan.groups {
            let state = match outcome {
                GroupOutcome::Planned => "would be set",
                GroupOutcome::Restored => "set",
                GroupOutcome::Kept => "unchanged: it has offsets here",
                GroupOutcome::Running => "not set: it has members",
                GroupOutcome::Failed(_) => "not set",
            };
            table.row([group.clone(), state.to_owned(), format_count(preview.lag(group))]);
        }
        writeln!(out)?;
        table.write("", out)?;
    }
    Ok(())
}

fn write_partitions(preview: &RestorePreview, out: &mut impl Write) -> CliResult {
    let state = if preview.is_source_deleted { "deleted" } else { "existing" };
    writeln!(
        out,
        "from the {state} topic {} with id {}\n",
        preview.source_name, preview.source_id
    )?;
    let mut table = Table::new(&[">PARTITION", ">FIRST OFFSET", ">END OFFSET", "MISSING"]);
    for (index, partition) in preview.partitions.iter().enumerate() {
        let gaps = partition.gaps.iter().map(|[start, end]| format!("{start} to {}", end - 1));
        let [start, end] = [partition.start_offset, partition.end_offset].map(format_count);
        table.row([index.to_string(), start, end, Vec::from_iter(gaps).join(", ")]);
    }
    Ok(table.write("", out)?)
}

/// Says how to set the offsets that are not set. Fails if the cluster has rejected some.
fn report_groups(plan: &RestorePlan) -> CliResult {
    let resume = format!("`milena topic restore {} --resume`", plan.target);
    if plan.preview.is_none() {
        print_stderr(format_args!(
            "no offsets of groups were set; a user who may describe the topic can run {resume}"
        ));
    }
    if plan.groups.values().any(|outcome| *outcome == GroupOutcome::Running) {
        print_stderr(format_args!(
            "to set the offsets of a running group, stop it and run {resume}"
        ));
    }
    if let Some(hidden @ 1..) = plan.preview.as_ref().map(|preview| preview.hidden_groups) {
        let groups = counted(hidden, "group");
        print_stderr(format_args!(
            "you may not describe {groups}; a user who may can run {resume}"
        ));
    }
    let mut result = Ok(());
    for (group, outcome) in &plan.groups {
        if let GroupOutcome::Failed(error) = outcome {
            print_failure(format_args!(
                "group {group} has no offsets: {error}; {resume} tries again"
            ));
            result = Err(CliError::PartialFailure);
        }
    }
    result
}

/// Says whether a removal can be undone with `command`.
pub(super) fn print_undo(undo: &Undo, command: &str) {
    match undo {
        Undo::WithinMs(_) => print_stderr(format_args!("this {}: {command}", undo.predicate())),
        Undo::Impossible(_) => print_stderr(format_args!("this {}", undo.predicate())),
    }
}
