//! `milena client …`: one file per subcommand.

mod describe;
mod known;
mod list;
mod metrics;

use std::io::Write;

use clap::Subcommand;

use super::output::CliResult;

/// The subcommands for clients.
#[derive(Clone, Debug, Subcommand)]
pub enum ClientCommand {
    /// List up to 2,000 connected clients, those with the longest waits first.
    #[command(after_help = "Example:\n  milena client list")]
    List(list::List),
    /// Show all metrics that clients have sent.
    #[command(after_help = "Example:\n  milena client describe orders-service")]
    Describe(describe::Describe),
    /// Manage which metrics clients send, and how often: enable, list, set, remove.
    #[command(subcommand)]
    Metrics(metrics::MetricsCommand),
}

/// Runs a `milena client` command.
pub fn run(command: ClientCommand, out: &mut impl Write) -> CliResult {
    match command {
        ClientCommand::List(arguments) => list::run(&arguments, out),
        ClientCommand::Describe(arguments) => describe::run(&arguments, out),
        ClientCommand::Metrics(command) => metrics::run(&command, out),
    }
}
