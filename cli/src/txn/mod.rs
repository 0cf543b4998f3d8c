//! `milena txn …`: one file per subcommand.

mod abort;
mod describe;
mod list;

use std::io::Write;

use clap::Subcommand;

use super::output::CliResult;

/// The subcommands for transactions.
#[derive(Clone, Debug, Subcommand)]
pub enum TxnCommand {
    /// List transactional ids or hanging transactions.
    #[command(after_help = "Example:\n  milena txn list --hanging")]
    List(list::List),
    /// Show the producer, the state and the partitions of transactional ids.
    #[command(after_help = "Example:\n  milena txn describe payments-1")]
    Describe(describe::Describe),
    /// Abort the open transaction of an id, or a hanging one in a partition.
    #[command(after_help = "\
Examples:
  milena txn abort payments-1
  milena txn abort --topic orders --partition 3 --start-offset 1200")]
    Abort(abort::Abort),
}

/// Runs a transaction command.
pub fn run(command: TxnCommand, out: &mut impl Write) -> CliResult {
    match command {
        TxnCommand::List(arguments) => list::run(&arguments, out),
        TxnCommand::Describe(arguments) => describe::run(&arguments, out),
        TxnCommand::Abort(arguments) => abort::run(&arguments, out),
    }
}
