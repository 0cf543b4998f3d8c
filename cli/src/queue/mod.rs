//! `milena queue …`.

mod create;
mod jobs;

use std::io::Write;

use clap::Subcommand;
use milena_reports::command::JobAction;

use crate::output::CliResult;

/// The subcommands for queues.
#[derive(Clone, Debug, Subcommand)]
pub enum QueueCommand {
    /// Create a topic, a share group with a backoff, and a dead-letter topic. Can be repeated.
    #[command(after_help = "\
Examples:
  milena queue create jobs
  milena queue create jobs --ordering key --max-delay 1d --attempts 10 --lock 1m")]
    Create(create::Create),
    /// Make one job due at once, instead of after its backoff or at its delivery time.
    #[command(after_help = "Example:\n  milena queue retry jobs --partition 0 --offset 17")]
    Retry(jobs::OneJob),
    /// Drop one job, without a dead letter. Its record stays in the topic.
    #[command(after_help = "Example:\n  milena queue skip jobs --partition 0 --offset 17")]
    Skip(jobs::OneJob),
    /// Drop all unfinished jobs, without dead letters. Their records stay in the topic.
    #[command(after_help = "Example:\n  milena queue purge jobs --dry-run")]
    Purge(jobs::Jobs),
}

/// Runs a queue command.
pub fn run(command: QueueCommand, out: &mut impl Write) -> CliResult {
    match command {
        QueueCommand::Create(arguments) => create::run(arguments, out),
        QueueCommand::Retry(job) => jobs::run(&job.jobs, JobAction::Retry(job.offset), out),
        QueueCommand::Skip(job) => jobs::run(&job.jobs, JobAction::Skip(job.offset), out),
        QueueCommand::Purge(arguments) => jobs::run(&arguments, JobAction::Purge, out),
    }
}
