//! `milena group seek`.

use std::io::Write;

use clap::Args;
use milena_admin::groups;
use milena_admin::groups::reset::{self, ResetPlan, ResetRequest};
use milena_admin::offsets::Positions;
use milena_client::admin::Admin;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;
use serde_json::json;

use super::place::Place;
use crate::confirmation::Confirmation;
use crate::connect::Connect;
use crate::near_names;
use crate::output::{CliError, CliResult, print_stderr, write_json};
use crate::table::Table;
use crate::time::now;

/// The arguments of `milena group seek`.
#[derive(Args, Clone, Debug)]
pub struct Seek {
    /// The group id. The group must have no members.
    group: String,
    /// The topic whose offsets to reset.
    #[arg(long)]
    topic: String,
    /// Resets only this partition.
    #[arg(short, long)]
    partition: Option<i32>,
    #[command(flatten)]
    place: Place,
    /// If the group does not exist, creates it as a share group instead of a consumer group.
    #[arg(long)]
    share: bool,
    /// Shows the new offsets without committing them.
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

impl Seek {
    async fn plan(&self, admin: &Admin, positions: &Positions) -> CliResult<ResetPlan> {
        let Self { group, topic, .. } = self;
        let found = groups::find(admin, group).await?;
        if found.is_none() {
            near_names::warn_of_misspelt_group(admin.client(), group).await;
        }
        let existing = found.as_ref().map(|found| &found.group);
        let request = ResetRequest { group, existing, is_share: self.share, topic, positions };
        let plan = reset::plan(admin, request).await?;
        reset::check_permissions(admin, group, topic).await?;
        Ok(plan)
    }
}

/// The offsets alone do not show it: finished jobs run again even if a start offset stays.
fn print_effect(plan: &ResetPlan) {
    if plan.resets.iter().any(|it| it.previous.is_some()) {
        print_stderr(format_args!("after the reset, the group will {}", plan.effect()));
    }
}

pub fn run(arguments: &Seek, out: &mut impl Write) -> CliResult {
    let Seek { group, topic, .. } = arguments;
    let partition = arguments.partition.map(PartitionIndex);
    let mut positions = Positions::new(partition, arguments.place.target(now()));
    let mut confirmed = None;
    if !arguments.dry_run && arguments.confirmation.is_needed() {
        let preview =
            arguments.connect.run(async |admin| arguments.plan(&admin, &positions).await)?;
        print_effect(&preview);
        let question = format!("Overwrite the offsets of group {group} in topic {topic}");
        arguments.confirmation.confirm(&arguments.connect, &question)?;
        (positions, confirmed) = (preview.positions(), Some(preview));
    }
    let plan = arguments.connect.run(async |admin| {
        let plan = arguments.plan(&admin, &positions).await?;
        if confirmed
            .as_ref()
            .is_some_and(|it| it.topic_id != plan.topic_id || it.resets != plan.resets)
        {
            let message = "nothing was changed, because the group or the topic has changed since \
                           the question; run the command again";
            return Err(CliError::Cannot(message.to_owned()));
        }
        if !arguments.dry_run {
            plan.apply(&admin).await.map_err(|error| match error.code() {
                // The message has the advice that the general hint for this code would repeat.
                Some(ErrorCode::NON_EMPTY_GROUP) => CliError::Cannot(format!(
                    "{error}\n        `milena group describe {group}` shows them"
                )),
                _ => error.into(),
            })?;
        }
        Ok(plan)
    })?;
    if plan.check_inactive().is_err() {
        print_stderr(format_args!(
            "group {group} has members; stop its consumers before the reset"
        ));
    }
    if arguments.dry_run {
        print_effect(&plan);
    }
    if arguments.json {
        let resets = plan.resets.iter().map(|reset| {
            json!({ "topic": topic, "partition": reset.partition.0, "offset": reset.next.0 })
        });
        return Ok(write_json(&resets.collect::<Vec<_>>(), out)?);
    }
    let mut table = Table::new(&["TOPIC", ">PARTITION", ">NEXT"]);
    for reset in &plan.resets {
        table.row([topic.clone(), reset.partition.to_string(), reset.next.to_string()]);
    }
    table.write("", out)?;
    if arguments.dry_run {
        writeln!(out, "nothing was changed")?;
    }
    Ok(())
}
