//! `milena cluster balance`: shows the balancer's plan, and has the active controller carry it out.

use std::io::Write;

use clap::{Args, Subcommand};
use milena_admin::balance::{self, BalanceCommand};
use milena_admin::reassignment::{MigrationObserver, ReassignmentWaits};
use milena_client::admin::Admin;
use milena_reports::balance::{BalanceReport, BrokerBalance, BrokerShare};
use milena_reports::format::node_ids::join_ids;
use serde_json::json;

use super::arguments::ClusterArguments;
use super::balancer_client::{self, ReportPoller, remaining};
use super::drain::ProgressReporter;
use super::elected::summarize_partitions;
use crate::confirmation::Confirmation;
use crate::near_names;
use crate::output::{CliError, CliResult, counted, format_bytes, write_json};
use crate::table::{Table, printable};

/// The number of moves that the table lists.
const LISTED_MOVES: usize = 20;

/// The arguments of `milena cluster balance`.
#[derive(Args, Clone, Debug)]
pub struct Balance {
    #[command(subcommand)]
    change: Option<Change>,
    /// Shows the plan and the balancer's state without moving anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    shared: ClusterArguments,
}

#[derive(Clone, Debug, Subcommand)]
enum Change {
    /// End a run and cancel its moves. If milena.balance.mode is on, another may start.
    #[command(after_help = "Example:\n  milena cluster balance stop")]
    Stop,
    /// Keep a topic's replicas and leaders where they are, unless their broker is drained.
    #[command(after_help = "Example:\n  milena cluster balance pin orders")]
    Pin {
        /// The topic.
        topic: String,
    },
    /// Let the balancer move a topic whose replicas were assigned by hand.
    #[command(after_help = "Example:\n  milena cluster balance unpin orders")]
    Unpin {
        /// The topic.
        topic: String,
    },
}

pub fn run(arguments: &Balance, out: &mut impl Write) -> CliResult {
    if arguments.dry_run && arguments.change.is_some() {
        return Err(CliError::Usage("--dry-run shows the plan; omit the subcommand".to_owned()));
    }
    arguments.shared.connect.run(async |admin| {
        let pin =
            |topic: &String, is_pinned| BalanceCommand::Pin { topic: topic.clone(), is_pinned };
        let (command, done) = match &arguments.change {
            None => return show_and_balance(&admin, arguments, out).await,
            Some(Change::Stop) => (BalanceCommand::Stop, "balancing is stopped".to_owned()),
            Some(Change::Pin { topic }) => (pin(topic, true), format!("{topic} is pinned")),
            Some(Change::Unpin { topic }) => (pin(topic, false), format!("{topic} is not pinned")),
        };
        if let BalanceCommand::Pin { topic, .. } = &command {
            near_names::require_topic(admin.client(), topic).await?;
        }
        balancer_client::execute(&admin, &command).await?;
        if arguments.shared.json {
            return Ok(write_json(&json!(command), out)?);
        }
        Ok(writeln!(out, "{}", printable(done))?)
    })
}

async fn show_and_balance(admin: &Admin, arguments: &Balance, out: &mut impl Write) -> CliResult {
    let (is_json, mut has_run) = (arguments.shared.json, false);
    let mut report = balance::report(admin).await?;
    if !is_json {
        write_plan(&report, out)?;
    }
    if !arguments.dry_run && (report.planned_moves > 0 || report.is_running) {
        if arguments.confirmation.is_needed() {
            confirm_moves(admin, arguments, balance::accepted_moves(&report)).await?;
        }
        balancer_client::execute(admin, &BalanceCommand::Start).await?;
        report = follow(admin, &mut ProgressReporter::new(is_json, out)).await?;
        has_run = true;
    }
    if is_json {
        return Ok(write_json(&report, out)?);
    }
    let offline = offline_partitions(admin).await?;
    if has_run {
        write_obstacles(&report, out)?;
        let is_complete = offline.is_none() && report.blocked.is_empty();
        let result = if is_complete { "is complete" } else { "has done what it can" };
        writeln!(out, "balancing {result}")?;
    }
    if let Some(offline) = offline {
        writeln!(out, "offline, and cannot be moved: {offline}; see `milena cluster health`")?;
    }
    Ok(())
}

/// Asks the user, and fails if the plan has outgrown the question by the time of the reply.
async fn confirm_moves(admin: &Admin, arguments: &Balance, limit: usize) -> CliResult {
    let question = format!("Start balancing with a plan of up to {}", counted(limit, "move"));
    arguments.confirmation.confirm(&arguments.shared.connect, &question)?;
    let planned = balance::report(admin).await?.planned_moves;
    if planned > limit {
        return Err(CliError::Cannot(format!(
            "nothing was changed, because the plan now has {}; run the command again",
            counted(planned, "move")
        )));
    }
    Ok(())
}

/// Summarizes the partitions without a leader, if there are any.
async fn offline_partitions(admin: &Admin) -> CliResult<Option<String>> {
    let mut offline = Vec::new();
    for topic in admin.list_topics().await? {
        let leaderless = topic.partitions.iter().filter(|it| it.leader.is_none());
        offline.extend(leaderless.map(|it| (topic.name.to_string(), it.index)));
    }
    Ok(summarize_partitions(&offline))
}

/// Waits until the run has ended.
async fn follow(admin: &Admin, progress: &mut ProgressReporter<'_>) -> CliResult<BalanceReport> {
    let mut poller = ReportPoller::new(admin);
    let mut waits = ReassignmentWaits::default();
    loop {
        let report = poller.next().await?;
        if !report.is_running && report.planned_moves == 0 {
            return Ok(report);
        }
        if poller.has_lasted(!report.is_running) {
            let left = counted(report.planned_moves, "move");
            return Err(CliError::Cannot(format!("the run was stopped with {left} left")));
        }
        let line = match &report.waiting_for {
            Some(cause) => format!("waiting for {cause}"),
            None => {
                let left = counted(report.planned_moves + report.moves_in_progress, "partition");
                format!("{left} to move{}", remaining(&report))
            }
        };
        if poller.is_news(&line) {
            progress.notify(&line);
        }
        if report.moves_in_progress > 0 {
            progress.explain(&waits.poll(admin, |_, _| true).await);
        }
    }
}

fn write_plan(report: &BalanceReport, out: &mut impl Write) -> CliResult {
    let titles = [">BROKER", "RACK", "STATE", ">REPLICAS", ">LEADERS", ">SIZE", ">WRITTEN/S"];
    let mut brokers = Table::new(&titles);
    report.brokers.iter().for_each(|broker| brokers.row(broker_row(broker)));
    brokers.write("", out)?;
    if !report.moves.is_empty() {
        let ids = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
        let mut moves = Table::new(&["PARTITION", "FROM", "TO", ">COPIES", "REASON"]);
        for step in report.moves.iter().take(LISTED_MOVES) {
            let name = format!("{}-{}", step.topic_name, step.partition_id);
            let bytes = format_bytes(step.bytes as i64);
            moves.row([name, ids(&step.from), ids(&step.to), bytes, step.reason.clone()]);
        }
        writeln!(out)?;
        moves.write("", out)?;
    }
    let draining = report.brokers_in("draining");
    let state = match (report.is_running, draining.is_empty()) {
        (true, _) => "running".to_owned(),
        (false, false) => format!("draining broker {}", join_ids(&draining)),
        (false, true) => "idle".to_owned(),
    };
    writeln!(out, "\nthe balancer is {state}; milena.balance.mode is {}", report.mode)?;
    match (report.planned_moves, report.moves_in_progress) {
        (0, 0) if report.blocked.is_empty() => writeln!(out, "the cluster is balanced")?,
        (0, 0) => writeln!(out, "no move can improve the balance")?,
        (planned, started) => {
            let planned = counted(planned, "move");
            writeln!(out, "{planned} planned, {started} in progress{}", remaining(report))?;
            if let Some(cause) = &report.waiting_for {
                writeln!(out, "it waits for {}", printable(cause.clone()))?;
            }
        }
    }
    write_obstacles(report, out)
}

fn write_obstacles(report: &BalanceReport, out: &mut impl Write) -> CliResult {
    for blocked in &report.blocked {
        writeln!(out, "blocked: {}", printable(blocked.to_string()))?;
    }
    if !report.pinned_topics.is_empty() {
        writeln!(out, "pinned: {}", printable(report.pinned_topics.join(", ")))?;
    }
    Ok(())
}

fn broker_row(broker: &BrokerBalance) -> [String; 7] {
    let change = |cell: fn(&BrokerShare) -> String| match (cell(&broker.now), cell(&broker.after)) {
        (now, after) if now == after => now,
        (now, after) => format!("{now} → {after}"),
    };
    [
        broker.broker_id.to_string(),
        broker.rack.clone().unwrap_or_else(|| "–".to_owned()),
        broker.state.clone(),
        change(|share| share.replicas.to_string()),
        change(|share| share.leaders.to_string()),
        change(|share| format_bytes(share.bytes as i64)),
        change(|share| format_bytes(share.bytes_per_second.map_or(-1, |rate| rate as i64))),
    ]
}
