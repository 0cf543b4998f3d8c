//! `milena tier …` and `milena restore`: one file per command.

mod bucket;
pub mod restore;
mod status;
mod verify;

use std::io::Write;

use clap::Subcommand;

use super::output::CliError;

/// The subcommands for tiered storage.
#[derive(Clone, Debug, Subcommand)]
pub enum TierCommand {
    /// Show the size and upload lag of tiered topics, requests to the store, and failures.
    #[command(after_help = "Example:\n  milena tier status")]
    Status(status::Status),
    /// Check the objects in a bucket against their manifests and checksums, without a broker.
    #[command(after_help = "\
Examples:
  milena tier verify s3://backups/prod
  milena tier verify s3://backups/prod --topic orders --quick")]
    Verify(verify::Verify),
}

/// Runs a `milena tier` command.
///
/// # Errors
/// When the cluster or the store does not respond, or the bucket is damaged.
pub fn run(command: TierCommand, out: &mut impl Write) -> Result<(), CliError> {
    match command {
        TierCommand::Status(arguments) => status::run(&arguments, out),
        TierCommand::Verify(arguments) => verify::run(&arguments, out),
    }
}
