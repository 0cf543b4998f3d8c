//! `milena mirror pause`, `resume`, `delete` and `release`.

use std::io::Write;

use clap::Args;
use milena_admin::mirror::control::{self, LinkUpdate};
use milena_admin::mirror::read;
use milena_admin::mirror::repair::{self, PartitionRepair, Repair};
use milena_client::admin::Admin;
use serde::Serialize;

use super::arguments::{LinkTarget, TopicSelection};
use super::display::{some_names, warn, write_section, write_stops};
use crate::confirmation::Confirmation;
use crate::connect::{Connect, block_on};
use crate::outage::await_controller;
use crate::output::{CliResult, counted, write_json};

/// The arguments of `milena mirror pause`.
#[derive(Args, Clone, Debug)]
pub struct Pause {
    #[command(flatten)]
    selection: TopicSelection,
    #[command(flatten)]
    link: LinkTarget,
    /// Accepted like on `resume`. A pause needs no confirmation.
    #[arg(short, long, hide = true)]
    yes: bool,
}

/// The arguments of `milena mirror resume`.
#[derive(Args, Clone, Debug)]
pub struct Resume {
    #[command(flatten)]
    selection: TopicSelection,
    /// In partitions that have diverged, moves the records that the source does not have into
    /// quarantined files.
    #[arg(long, conflicts_with = "skip")]
    truncate: bool,
    /// Continues without the records or tombstones that the source deleted before they were copied.
    #[arg(long)]
    skip: bool,
    #[command(flatten)]
    link: LinkTarget,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// The arguments of `milena mirror delete`.
#[derive(Args, Clone, Debug)]
pub struct Delete {
    /// Also deletes the link's topics that are not promoted, with all their records.
    #[arg(long)]
    delete_mirrors: bool,
    #[command(flatten)]
    link: LinkTarget,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// The arguments of `milena mirror release`.
#[derive(Args, Clone, Debug)]
pub struct Release {
    #[command(flatten)]
    selection: TopicSelection,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct Resumption {
    #[serde(flatten)]
    update: LinkUpdate,
    repaired_partitions: Vec<PartitionRepair>,
}

pub fn pause(arguments: &Pause, out: &mut impl Write) -> CliResult {
    let Pause { selection, link, yes: _ } = arguments;
    let update = link.connect.run(async |admin| {
        await_controller(&admin, control::pause(&admin, &link.name, &selection.topics)).await
    })?;
    let subject = selection.describe(&link.name);
    Ok(match (link.json, update.is_changed) {
        (true, _) => write_json(&update, out),
        (false, true) => writeln!(out, "paused {subject}"),
        (false, false) => writeln!(out, "paused already, so there is nothing to do: {subject}"),
    }?)
}

pub fn resume(arguments: &Resume, out: &mut impl Write) -> CliResult {
    let Resume { selection, truncate, link, .. } = arguments;
    let (mut update, repaired_partitions, status) = block_on(async {
        let (admin, topics) = (link.connect.admin().await?, &selection.topics);
        let repaired = repair_stopped(&admin, arguments).await?;
        let update = await_controller(&admin, control::resume(&admin, &link.name, topics)).await?;
        Ok((update, repaired, read::link_status(&admin, &link.name, topics).await.ok()))
    })?;
    update.is_changed |= !repaired_partitions.is_empty();
    if link.json {
        return Ok(write_json(&Resumption { update, repaired_partitions }, out)?);
    }
    let subject = selection.describe(&link.name);
    match update.is_changed {
        true => writeln!(out, "resumed {subject}")?,
        false => writeln!(out, "not paused, so there is nothing to do: {subject}")?,
    }
    let title = match truncate {
        true => format!("Truncated; `milena mirror status {}` shows the files", link.name),
        false => "Skipped".to_owned(),
    };
    let line = |it: &PartitionRepair| format!("{}-{}: {}", it.topic, it.partition, it.description);
    write_section(&title, repaired_partitions.iter().map(line), out)?;
    let Some(status) = status else { return Ok(()) };
    if *truncate {
        write_section("Errors", status.errors.iter().cloned(), out)?;
    }
    Ok(write_stops(&status, out)?)
}

async fn repair_stopped(admin: &Admin, arguments: &Resume) -> CliResult<Vec<PartitionRepair>> {
    let Resume { selection, truncate, skip, link, confirmation } = arguments;
    let (repair, action) = match (truncate, skip) {
        (true, _) => (Repair::Truncate, "Quarantine the diverged records of"),
        (_, true) => (Repair::Skip, "Continue without the missing records of"),
        _ => return Ok(Vec::new()),
    };
    let plan = repair::plan(admin, &link.name, &selection.topics, repair).await?;
    if !plan.partitions.is_empty() {
        let name = |it: &PartitionRepair| format!("{}-{}", it.topic, it.partition);
        let names: Vec<String> = plan.partitions.iter().map(name).collect();
        if *truncate {
            warn("stop the consumers of these topics in this cluster first");
            warn(
                "a compacted or tiered partition can be quarantined as a whole, and is then empty \
                 until it is copied again. Do not fail over before it has caught up",
            );
        }
        confirmation.confirm(&link.connect, &format!("{action} {}", some_names(&names)))?;
    }
    await_controller(admin, repair::apply(admin, &plan)).await?;
    Ok(plan.partitions)
}

pub fn delete(arguments: &Delete, out: &mut impl Write) -> CliResult {
    let Delete { delete_mirrors, link, confirmation } = arguments;
    let name = &link.name;
    let also = if *delete_mirrors { " and its mirrors with all records" } else { "" };
    confirmation.confirm(&link.connect, &format!("Delete link {name}{also}"))?;
    let update = link.connect.run(async |admin| {
        await_controller(&admin, control::delete(&admin, name, *delete_mirrors)).await
    })?;
    Ok(match (link.json, update.is_changed, update.topics.len()) {
        (true, ..) => write_json(&update, out),
        (false, false, _) => {
            writeln!(out, "this cluster has no link {name}, so there is nothing to do")
        }
        (false, true, 0) => writeln!(out, "deleted link {name}"),
        (false, true, count) => {
            writeln!(out, "deleted link {name} and {}", counted(count, "mirror"))
        }
    }?)
}

pub fn release(arguments: &Release, out: &mut impl Write) -> CliResult {
    let Release { selection, json, connect, confirmation } = arguments;
    let topics = &selection.topics;
    let subject = if topics.is_empty() { "all topics".to_owned() } else { some_names(topics) };
    let question = format!("Let both clusters take writes, and diverge: release {subject}");
    confirmation.confirm(connect, &question)?;
    let update = connect
        .run(async |admin| await_controller(&admin, control::release(&admin, topics)).await)?;
    Ok(match (json, update.is_changed) {
        (true, _) => write_json(&update, out),
        (false, true) => writeln!(out, "writable again: {}", some_names(&update.topics)),
        (false, false) => writeln!(out, "no such topic is read-only, so there is nothing to do"),
    }?)
}
